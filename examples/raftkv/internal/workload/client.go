package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// An Outcome is the result of an operation, as far as its client knows.
type Outcome uint8

const (
	OutcomeDone Outcome = 1 + iota
	OutcomeNone
	OutcomeUnknown
)

// Operation is one write or read, from the first attempt to the reply.
type Operation struct {
	Client  int
	Put     bool
	Key     string
	Value   string // written or read; a read of an absent key gives ""
	Outcome Outcome
	Call    time.Duration // since the workload began
	End     time.Duration
	Slowest time.Duration // of its attempts
}

// A Client follows redirects. It retries a write only if it was certainly not executed.
type Client struct {
	Http   *http.Client
	Addrs  []string
	target int // index of the last node that replied
	Limit  time.Duration
}

// NewHTTPClient returns an HTTP client that leaves redirects to its caller.
func NewHTTPClient(clients int) *http.Client {
	return &http.Client{
		Transport:     &http.Transport{MaxIdleConnsPerHost: clients},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// Do runs op and records its outcome. It fails on an unexpected reply or when ctx ends.
func (c *Client) Do(ctx context.Context, began time.Time, op *Operation) error {
	op.Call = time.Since(began)
	for {
		start := time.Now()
		a, err := c.attempt(ctx, op)
		op.Slowest = max(op.Slowest, time.Since(start))
		if err != nil {
			return err
		}
		op.Outcome, op.End = a.outcome, time.Since(began)
		switch {
		case op.Put && a.outcome != OutcomeNone:
			return nil
		case a.outcome == OutcomeDone:
			op.Value = a.value
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("gave up on %s: %w", op.Key, context.Cause(ctx))
		}
		if i := slices.Index(c.Addrs, a.leader); i >= 0 && i != c.target {
			c.target = i
		} else {
			// Nobody leads, or that node is down. An election takes a while.
			c.target = (c.target + 1) % len(c.Addrs)
			retry.Sleep(ctx, 5*time.Millisecond)
		}
	}
}

type attemptResult struct {
	outcome Outcome
	value   string
	leader  string
}

func (c *Client) attempt(ctx context.Context, op *Operation) (attemptResult, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Limit)
	defer cancel()
	method, body := http.MethodGet, io.Reader(nil)
	if op.Put {
		method, body = http.MethodPut, strings.NewReader(op.Value)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.Addrs[c.target]+"/kv/"+op.Key, body)
	if err != nil {
		return attemptResult{}, err
	}
	resp, err := c.Http.Do(req)
	if err != nil {
		if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
			return attemptResult{outcome: OutcomeNone}, nil
		}
		return attemptResult{outcome: OutcomeUnknown}, nil
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return attemptResult{outcome: OutcomeUnknown}, nil
	case resp.StatusCode == http.StatusOK:
		return attemptResult{outcome: OutcomeDone, value: string(got)}, nil
	case resp.StatusCode == http.StatusNotFound && !op.Put:
		return attemptResult{outcome: OutcomeDone}, nil
	}
	switch leader := resp.Header.Get("Kv-Leader"); resp.Header.Get("Kv-Outcome") {
	case "none":
		return attemptResult{outcome: OutcomeNone, leader: leader}, nil
	case "unknown":
		return attemptResult{outcome: OutcomeUnknown, leader: leader}, nil
	}
	return attemptResult{}, fmt.Errorf("%s of %s: %s: %s", method, op.Key, resp.Status, got)
}
