package watch

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// requestErrorSink counts only requestErrors.
type requestErrorSink struct {
	discard
	n *int
}

func (s requestErrorSink) Counter(m *Metric, _ ...string) func() {
	return func() {
		if m == requestErrors {
			*s.n++
		}
	}
}

func TestRequestErrors_ExcludeFailuresCausedByAnOutage(t *testing.T) {
	errOutage, errConflict := errors.New("outage"), errors.New("conflict")
	classify := func(err error) waitlist.Class { return map[error]waitlist.Class{errConflict: 1}[err] }
	peers := []int{0, 1, 2}
	replicas := func(int) ([]int, int, error) { return peers, 0, nil }
	kinds := map[string]func(opts waitlist.Options, errs []error) error{
		"list": func(opts waitlist.Options, errs []error) (err error) {
			l := waitlist.New[int](opts)
			require.NoError(t, l.Add(0, waitlist.Majority(0, 1, 2), func(out waitlist.Outcome[int]) { err = out.Err }))
			for peer, failure := range errs {
				if failure == nil {
					l.Ack(0, waitlist.PeerID(peer))
				} else {
					l.NackAs(0, waitlist.PeerID(peer), failure, classify(failure))
				}
			}
			return err
		},
		"Call": func(opts waitlist.Options, errs []error) error {
			_, err := fanout.Call(t.Context(), fanout.New[int](fanout.Config{Options: opts}), peers,
				func(_ context.Context, peer int) (int, error) { return peer, errs[peer] },
				fanout.Options[int, int]{Classify: classify})
			return err
		},
		"Batch": func(opts waitlist.Options, errs []error) error {
			return fanout.Batch(t.Context(), fanout.New[int](fanout.Config{Options: opts}), 1, replicas,
				func(_ context.Context, peer int, _ []int) error { return errs[peer] },
				fanout.BatchOptions[int]{Classify: classify})
		},
		"Gather": func(opts waitlist.Options, errs []error) error {
			_, err := fanout.Gather(t.Context(), fanout.New[int](fanout.Config{Options: opts}), 1, replicas,
				func(_ context.Context, peer int, _ []int) ([]fanout.Result[int], error) {
					return []fanout.Result[int]{{Err: errs[peer]}}, nil
				}, fanout.GatherOptions[int, int]{Classify: classify})
			return err
		},
	}
	counted := func(request func(waitlist.Options) error) (n int) {
		c := NewCollector(Config{MaxLists: 1, MaxPeers: 3, NewSink: func(string) Sink { return requestErrorSink{n: &n} }})
		require.ErrorIs(t, request(c.Instrument(waitlist.Options{})), waitlist.ErrUnreachable)
		return n
	}
	for kind, request := range kinds {
		for _, c := range []struct {
			errs []error
			want int
		}{
			{[]error{nil, errConflict, errConflict}, 1},
			{[]error{errOutage, errConflict, errConflict}, 1},
			{[]error{nil, errOutage, errConflict}, 0},
			{[]error{errConflict, errOutage, errOutage}, 0},
		} {
			assert.Equal(t, c.want, counted(func(opts waitlist.Options) error { return request(opts, c.errs) }), "%s: %v", kind, c.errs)
		}
	}
	assert.Equal(t, 1, counted(func(opts waitlist.Options) error {
		_, err := fanout.Call(t.Context(), fanout.New[int](fanout.Config{Options: opts}), peers,
			func(_ context.Context, peer int) (int, error) { return peer, nil },
			fanout.Options[int, int]{Equal: func(a, b int) bool { return a == b }})
		return err
	}), "disagreement")
}
