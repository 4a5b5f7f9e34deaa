//go:build unix

package main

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
	"sync/atomic"

	"github.com/waitlist-go/waitlist"
)

// A remote is one replica as the coordinator sees it.
type remote struct {
	Node
	id     waitlist.PeerID
	client *http.Client
	calls  atomic.Int64 // that are under way, for requests

	suspected chan struct{} // wakes who watches it; has room for one
}

func (r *remote) String() string { return r.Name }

// suspect has the replica probed at once.
func (r *remote) suspect() {
	select {
	case r.suspected <- struct{}{}:
	default: // that is to happen already
	}
}

// newClient makes the client that all replicas share. It has no timeout of its own:
// every call has a context that ends.
func newClient() *http.Client {
	return &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}
}

func (r *remote) get(ctx context.Context, key string) (cell Cell, err error) {
	answer, err := r.call(ctx, http.MethodGet, key, nil, http.StatusOK)
	if err == nil {
		err = json.Unmarshal(answer, &cell)
	}
	return cell, err
}

func (r *remote) put(ctx context.Context, key string, cell Cell) error {
	body, err := json.Marshal(cell)
	if err != nil {
		return err
	}
	_, err = r.call(ctx, http.MethodPut, key, body, http.StatusNoContent)
	return err
}

func (r *remote) call(ctx context.Context, method, key string, body []byte, want int) ([]byte, error) {
	query := url.Values{"replica": {r.Name}, "key": {key}}
	req, err := http.NewRequestWithContext(ctx, method, r.URL+"/?"+query.Encode(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	// A pooled connection may have died with the replica's last life. All calls can
	// be repeated, so the transport may try a new one, and what is reported as a
	// refusal is never a mere stale connection. The empty value stays off the wire.
	req.Header["Idempotency-Key"] = nil
	resp, err := r.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxBody))
	if err == nil && resp.StatusCode != want {
		err = fmt.Errorf("%s: %.200s", resp.Status, answer)
	}
	return answer, err
}

// nobodyThere says whether no connection could be made at all, which is true of the
// replica and not only of the request that found out.
func nobodyThere(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}
