package rules

import (
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// The ack that ends a lone Wait takes a way of its own. Whatever else there is to do for the entry must be done
// all the same.
func TestAck_ToAWaitDoesAllThatAnAckToAnAddDoes(t *testing.T) {
	var joined int
	for name, c := range map[string]struct {
		opts   []AddOption
		quorum []PeerID                            // also these
		first  func(l *WaitingList[int]) AckResult // peer 1 answers
	}{
		"alone":     {},
		"session":   {opts: []AddOption{InSession(new(Session))}},
		"settling":  {opts: []AddOption{OnSettled(time.Hour, func(Tally) {})}},
		"two rules": {quorum: []PeerID{1, 2}},
		"response":  {first: func(l *WaitingList[int]) AckResult { return l.AckWith(1, 1, "one") }},
		"joined": {first: func(l *WaitingList[int]) AckResult {
			joined = 0
			require.NoError(t, l.Join(1, func(Outcome[int]) { joined++ }))
			return l.Ack(1, 1)
		}},
		"closing": {first: func(l *WaitingList[int]) AckResult {
			go func() { _ = l.Shutdown(context.Background()) }()
			synctest.Wait()
			return l.Ack(1, 1)
		}},
	} {
		for _, told := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var s Session
					var ends []Ended
					opts := Options{}
					if told {
						opts.OnEnd = func(e Ended) { ends = append(ends, e) }
					}
					l, quorum, first := New[int](opts), OfThree, c.first
					if c.quorum != nil {
						quorum = AllOf(quorum, All(c.quorum...))
					}
					if first == nil {
						first = func(l *WaitingList[int]) AckResult { return l.Ack(1, 1) }
					}
					if name == "session" {
						c.opts = []AddOption{InSession(&s)}
					}
					out, err := l.Wait(t.Context(), 1, quorum, func() error {
						require.Equal(t, AckNotMember, l.Ack(1, 9))
						require.Equal(t, AckCounted, first(l))
						require.Equal(t, AckDuplicate, l.Ack(1, 1))
						require.Equal(t, AckDecided, l.Ack(1, 2))
						return nil
					}, c.opts...)
					require.NoError(t, err)
					require.Equal(t, EndReached, out.End)
					decider, decided := out.Tally.Decider()
					require.True(t, decided)
					require.Equal(t, PeerID(2), decider)
					require.Equal(t, []PeerID{1, 2}, slices.Collect(out.Tally.Acked()))
					require.Zero(t, s.Len())
					st := l.Stats()
					require.EqualValues(t, 1, st.AcksNotMember)
					require.EqualValues(t, 1, st.AcksDuplicate)
					require.Zero(t, st.Parked+st.Running)
					switch name {
					case "response":
						require.Equal(t, map[PeerID]any{1: "one"}, maps.Collect(out.Tally.Responses()))
					case "joined":
						require.Equal(t, 1, joined)
					case "settling":
						require.Equal(t, 1, st.Settling)
					}
					if told {
						require.NotEmpty(t, ends)
						require.Equal(t, out.Tally, ends[0].Tally)
					}
					if name != "closing" {
						require.NoError(t, l.Close())
					}
					synctest.Wait()
					require.True(t, IsClosed(l.Done()))
				})
			})
		}
	}
}

// Another entry has moved to the slot of the one that has ended.
func TestWait_WhoseSendFailsAfterTheQuorumEndsNobodyElse(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Shards: 1})
	out, err := l.Wait(t.Context(), 1, OfThree, func() error {
		require.NoError(t, l.Add(2, OfThree, Ignore))
		l.Ack(1, 1)
		l.Ack(1, 2)
		return context.Canceled
	})
	require.NoError(t, err)
	require.Equal(t, EndReached, out.End)
	require.True(t, l.Has(2))
	require.NoError(t, l.Close())
}

func TestWait_ForAWatermarkEndsExactlyAtItsDeadline(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	w := NewWatermarkList[int](0, Options{Clock: clock})
	waited := make(chan Outcome[int])
	go func() {
		out, _ := w.Wait(t.Context(), 1, Timeout(time.Second))
		waited <- out
	}()
	require.NoError(t, clock.WaitArmed(t.Context(), 1))
	next, armed := clock.Next()
	require.True(t, armed)
	require.Equal(t, time.Second, next)
	clock.Advance(time.Second)
	require.Equal(t, EndTimedOut, (<-waited).End)
	require.NoError(t, w.Close())
}
