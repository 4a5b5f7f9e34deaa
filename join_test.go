package waitlist_test

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// These two hold what the recipes of Join promise. The functions that they test are those that the recipes show.

func TestRecipe_WhoeverAddsOrJoinsWhileTheEntryEndsIsAnswered(t *testing.T) {
	var l *WaitingList[int]
	var answered atomic.Int32
	wait := func() {
		_, err := addOrJoin(l, 1, External(), func(Outcome[int]) { answered.Add(1) }, nil)
		if err != nil {
			t.Error(err)
		}
	}
	Collide(Rounds(100_000), func() {
		l = New[int](Options{Shards: 1, ManualSweep: true})
		answered.Store(0)
		wait()
	}, func() {
		l.Complete(1, nil)
		require.EqualValues(t, 2, answered.Load())
	}, wait, func() { l.Complete(1, nil) })
}

func TestRecipe_ARequestIsSentOnceAndEachAttemptIsAnswered(t *testing.T) {
	var r *receiver
	var sent, reached atomic.Int32
	attempt := func() {
		r.receive("r1", new(Session), func(result string) {
			if result == "reached" {
				reached.Add(1)
			}
		})
	}
	Collide(Rounds(100_000), func() {
		r = &receiver{requests: New[string](Options{Shards: 1, ManualSweep: true}), clients: New[string](Options{Shards: 1, ManualSweep: true})}
		r.send = func(string) {
			sent.Add(1)
			r.requests.Ack("r1", 1)
			r.requests.Ack("r1", 2)
		}
		sent.Store(0)
		reached.Store(0)
	}, func() {
		require.EqualValues(t, 1, sent.Load())
		require.EqualValues(t, 3, reached.Load())
	}, attempt, attempt, attempt)
}
