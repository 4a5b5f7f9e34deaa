//go:build unix

// Package rpc is the HTTP protocol between the coordinator and its replicas.
package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
)

// A Client calls one replica.
type Client struct {
	Node
	HTTP *http.Client
}

func (c *Client) String() string { return c.Name }

// Timeout is the longest that the coordinator waits for a replica.
const Timeout = 2 * time.Second

// NewHTTPClient makes the client for one replica. Each call needs a context that ends.
// If you add TLS, start from newPeerClient in examples/recipes, and keep this dial timeout.
func NewHTTPClient() *http.Client {
	// A dial ignores the end of its call, so hung dials would pile up without a timeout of their
	// own. That timeout outlasts the call. Otherwise the call would fail with an error that
	// IsDialError matches, and a replica that has not responded would be reported as refusing.
	dialer := &net.Dialer{Timeout: Timeout + Timeout/4}
	return &http.Client{
		Transport: &http.Transport{DialContext: dialer.DialContext, MaxIdleConnsPerHost: 64},
		// After a redirect, another server could ack a write.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// Get returns the replica's version of key. An absent key is the zero Cell, not an error.
func (c *Client) Get(ctx context.Context, key string) (cell storage.Cell, err error) {
	data, err := c.call(ctx, http.MethodGet, key, nil, http.StatusOK)
	if err == nil {
		err = json.Unmarshal(data, &cell)
	}
	return cell, err
}

// Put stores cell, unless the replica has a newer version.
func (c *Client) Put(ctx context.Context, key string, cell storage.Cell) error {
	body, err := json.Marshal(cell)
	if err != nil {
		return err
	}
	_, err = c.call(ctx, http.MethodPut, key, body, http.StatusNoContent)
	return err
}

func (c *Client) call(ctx context.Context, method, key string, body []byte, want int) ([]byte, error) {
	query := url.Values{"replica": {c.Name}, "key": {key}}
	req, err := http.NewRequestWithContext(ctx, method, c.URL+"/?"+query.Encode(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	// This lets net/http retry on a stale pooled connection, so that a restart is not reported as a failure. A nil
	// value is not sent.
	req.Header["Idempotency-Key"] = nil
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, storage.MaxBody))
	if err == nil && resp.StatusCode != want {
		err = fmt.Errorf("%s: %.200s", resp.Status, data)
	}
	return data, err
}

// IsDialError reports whether err is a failure to connect, which suggests that the replica is down.
func IsDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// A Node is the name and location of a replica.
type Node struct {
	Name       string
	Datacenter string
	URL        string // http://host:port
}
