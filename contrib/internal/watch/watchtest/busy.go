// Package watchtest has what the tests of the metrics adapters share.
package watchtest

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// Roster has the peers that [Busy] uses.
var Roster = waitlist.NewRoster("ann", "bob", "eve")

func drop[K comparable](waitlist.Outcome[K]) {}

// Busy returns two lists that have seen everything which a metric counts. They are made with the options that
// instrument returns.
func Busy(t testing.TB, instrument func(waitlist.Options) waitlist.Options) (*waitlist.WaitingList[string], *waitlist.WatermarkList[int64]) {
	clock := waitlist.NewFakeClock(time.Unix(1000, 0))
	return busyWrites(t, clock, instrument), busyCommits(t, clock, instrument)
}

func busyWrites(t testing.TB, clock *waitlist.FakeClock, instrument func(waitlist.Options) waitlist.Options) *waitlist.WaitingList[string] {
	ann, bob, eve := Roster.ID("ann"), Roster.ID("bob"), Roster.ID("eve")
	quorum := waitlist.Majority(ann, bob, eve)
	writes := waitlist.New[string](instrument(waitlist.Options{Name: "writes", Clock: clock, Timeout: time.Second, Capacity: 4, TrackPeers: true}))
	add := func(key string, opts ...waitlist.AddOption) {
		require.NoError(t, writes.Add(key, quorum, drop, opts...))
	}
	add("reached")
	writes.Ack("reached", ann)
	writes.Ack("reached", ann)  // duplicate
	writes.Ack("reached", 1000) // not a member
	clock.Advance(20 * time.Millisecond)
	writes.Ack("reached", bob)
	writes.Ack("reached", eve) // unknown

	add("unreachable")
	writes.NackAs("unreachable", ann, errors.New("conflict"), 1)
	writes.NackAs("unreachable", bob, errors.New("conflict"), 1)

	add("timed out")
	writes.Ack("timed out", ann)
	clock.Advance(time.Second)

	add("completed")
	require.True(t, writes.Complete("completed", nil))
	add("settling", waitlist.OnSettled(time.Hour, func(waitlist.Tally) {}))
	writes.Ack("settling", ann)
	writes.Ack("settling", bob)
	add("parked", waitlist.Remind(400*time.Millisecond, func(waitlist.Tally) time.Duration { return 0 }))
	require.Error(t, writes.Add("parked", quorum, drop)) // refused
	require.NoError(t, writes.Join("parked", drop))
	writes.Nack("parked", ann, errors.New("disk full"))
	return writes
}

// busyCommits moves the clock by half a second.
func busyCommits(t testing.TB, clock *waitlist.FakeClock, instrument func(waitlist.Options) waitlist.Options) *waitlist.WatermarkList[int64] {
	ann := Roster.ID("ann")
	commits := waitlist.NewWatermarkList[int64](0, instrument(waitlist.Options{Name: "commits", Clock: clock, OnPanic: func(_, _ any, _ []byte) {}}))
	require.NoError(t, commits.Add(1, func(waitlist.Outcome[int64]) { panic("a bug") }))
	require.NoError(t, commits.Add(2, drop))
	commits.Advance(1)
	_, err := commits.SetQuorum(waitlist.All(ann), nil)
	require.NoError(t, err)
	commits.Appended(2)
	commits.Ack(1, ann)
	commits.Ack(9, ann) // beyond
	clock.Advance(time.Second / 2)
	return commits
}

// Hedged returns the list "reads" of a group after one call: ann hung, and bob responded to the hedge in 250 ms.
func Hedged(t *testing.T) (list *waitlist.WaitingList[uint64]) {
	synctest.Test(t, func(t *testing.T) { list = hedge(t) }) // also waits for the canceled RPC
	return list
}

func hedge(t *testing.T) *waitlist.WaitingList[uint64] {
	clock := waitlist.NewFakeClock(time.Unix(1000, 0))
	g := fanout.New[string](fanout.Config{Options: waitlist.Options{Name: "reads", Clock: clock, TrackPeers: true}})
	hedged := make(chan struct{})
	_, err := fanout.Call(t.Context(), g, []string{"ann", "bob"}, func(ctx context.Context, peer string) (int, error) {
		if peer == "bob" {
			<-hedged
			clock.Advance(250 * time.Millisecond)
			return 0, nil
		}
		clock.Advance(time.Second)
		close(hedged)
		<-ctx.Done()
		return 0, ctx.Err()
	}, fanout.Options[string, int]{Need: 1, Hedge: time.Second, CancelUnused: true})
	require.NoError(t, err)
	return g.List()
}
