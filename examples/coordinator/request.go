//go:build unix

package main

import (
	"context"
	"errors"
	"maps"
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

type (
	reply   = fanout.Reply[*remote, Cell]
	options = fanout.Options[*remote, Cell]
)

// An outcome is the state of a request when it ended.
type outcome struct {
	End     waitlist.End // 0 if nothing was sent
	err     *fanout.Error
	replies []reply           // after a success, those that make the quorum
	heard   map[*remote]error // every replica that had responded or was down; nil for an ack
}

// refused returns why each replica failed, by name.
func (o outcome) refused() map[string]string {
	reasons := make(map[string]string)
	for r, err := range o.heard {
		if err != nil {
			reasons[r.Name] = err.Error()
		}
	}
	return reasons
}

var errDown = errors.New("replica is known to be down")

// ask makes one quorum call at level.
//
// A successful Call returns only its quorum. The client's report and the hints that
// precede it also need the other responses so far, so ask records them.
func (c *coordinator) ask(ctx context.Context, level Level, rpc func(context.Context, *remote) (Cell, error), opts options) outcome {
	var mu sync.Mutex
	heard := c.down()
	for r := range heard {
		heard[r] = errDown
	}
	record := func(ctx context.Context, r *remote) (Cell, error) {
		r.calls.Add(1)
		defer r.calls.Add(-1)
		cell, err := rpc(ctx, r)
		if nobodyThere(err) {
			r.suspect()
		}
		if ctx.Err() == nil { // a replica that ran out of time has not responded
			mu.Lock()
			heard[r] = err
			mu.Unlock()
		}
		return cell, err
	}
	opts.Quorum = c.rules[level]
	replies, err := fanout.Call(ctx, c.group, c.order[level], record, opts)

	out := outcome{End: waitlist.EndReached, replies: replies, heard: c.down()}
	if errors.As(err, &out.err) {
		out.End = out.err.End
	}
	if out.End != 0 {
		for _, r := range replies {
			out.heard[r.Peer] = r.Err
		}
		mu.Lock()
		defer mu.Unlock()
		maps.Copy(out.heard, heard)
	}
	return out
}
