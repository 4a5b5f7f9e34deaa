package waitlist_test

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// An ack ends a request that End has just taken out of its session. Its waiter must not serve the next request.
func TestSession_EndSparesARequestThatReusesAWaiter(t *testing.T) {
	l := New[int](Options{ManualSweep: true, Shards: 1})
	var ending *Session
	var other Session
	Collide(Rounds(20_000), func() {
		ending = new(Session)
		require.NoError(t, l.Add(1, All(1), Ignore, InSession(ending)))
	}, func() {
		require.Equal(t, 1, other.Len())
		require.True(t, l.Complete(2, nil))
	},
		func() { ending.End(nil) },
		func() { l.Ack(1, 1); assert.NoError(t, l.Add(2, All(1), Ignore, InSession(&other))) },
	)
	Audit(t, l)
}

// One goroutine ends an entry, whose slot is filled by a second entry, whose old
// slot a third one takes, while others hold references to each of them.
func TestSlots_AnOlderReferenceToARecycledOneReachesNobody(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	keys := sameShard(l, 4)
	a, b, c, d := keys[0], keys[1], keys[2], keys[3]
	var ends [4]atomic.Uint32
	note := func(i int) Callback[int] {
		return func(out Outcome[int]) {
			if !ends[i].CompareAndSwap(0, uint32(out.End)) {
				t.Error("called twice")
			}
			if out.Key != keys[i] {
				t.Error("called for another entry's key")
			}
		}
	}
	var sessionA, sessionB *Session
	Collide(Rounds(50_000), func() {
		for i := range ends {
			ends[i].Store(0)
		}
		sessionA, sessionB = new(Session), new(Session)
		require.NoError(t, l.Add(a, Majority(1), note(0), InSession(sessionA)))
		require.NoError(t, l.Add(b, Majority(1), note(1), InSession(sessionB)))
		require.NoError(t, l.Add(c, OfThree, note(2)))
	}, func() {
		require.Contains(t, []End{EndReached, EndSession}, End(ends[0].Load()))
		require.Contains(t, []End{EndReached, EndSession}, End(ends[1].Load()))
		require.Zero(t, ends[2].Load(), "c is a bystander")
		require.Zero(t, ends[3].Load(), "d too")
		require.Equal(t, AckCounted, l.Ack(c, 1), "nobody has answered it by mistake")
		require.Equal(t, AckCounted, l.Ack(d, 1))
		require.Equal(t, 2, l.FailAll(nil))
	},
		func() { l.Ack(a, 1); l.Ack(b, 1) },
		func() { sessionA.End(nil) },
		func() { sessionB.End(nil); assert.NoError(t, l.Add(d, OfThree, note(3))) },
	)
	Audit(t, l)
}
