package rules

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// The key is used again while references to its first use are still about.
func TestSlots_TheSecondUseOfAKeyIsUntouched(t *testing.T) {
	for _, ending := range Endings {
		if ending.All && ending.End != EndTimedOut && ending.End != EndSession {
			continue // these end the second one too, rightly
		}
		var outs Outcomes[string]
		s := NewStage(Options{})
		s.Park(t, "k", outs.Note)
		for p := range s.All() { // somebody has seen the first and goes on later
			ending.Run(s, p.Key)
			require.Equal(t, ending.End, outs.One(t).End)
			require.NoError(t, s.Add("k", OfThree, outs.Note, Timeout(2*time.Hour)))
		}
		s.Session.End(ErrTest)
		s.Sweep()
		s.Clock.Advance(time.Hour)
		s.Session.End(ErrTest)
		require.Empty(t, outs.Take(), ending.Name)
		p, ok := s.Get("k")
		require.True(t, ok)
		require.Empty(t, slices.Collect(p.Tally.Acked()), "a new entry begins without answers")
		require.Zero(t, s.Session.Len())
		s.Clock.Advance(time.Hour)
		require.Equal(t, EndTimedOut, outs.One(t).End)
	}
}

// What is added while a shard that was large shrinks is found, and no memory is left behind.
func TestSlots_OfALargeShardComeAndGo(t *testing.T) {
	l := New[int](Options{ManualSweep: true, Shards: 1})
	const n = 200
	for key := range n {
		require.NoError(t, l.Add(key, OfThree, Ignore))
	}
	for key := range n {
		require.True(t, l.Fail(key, nil))
		if key%20 == 0 {
			require.NoError(t, l.Add(n+key, OfThree, Ignore))
			Audit(t, l)
		}
	}
	require.Equal(t, n/20, l.FailAll(nil))
}

// A model of the slots: whatever is added and ended in whatever order, each entry
// keeps its own answers, deadline and session.
func TestSlots_EntriesKeepTheirOwnWhileOthersComeAndGo(t *testing.T) {
	type want struct {
		acked    int
		deadline time.Time
		session  int
	}
	dice := rand.New(rand.NewPCG(Seed(t), 0))
	clock := NewFakeClock(FakeStart)
	l := New[int](Options{Clock: clock, ManualSweep: true, Shards: 1})
	var sessions [3]Session
	model := map[int]want{}
	rule := AtLeast(4, 1, 2, 3, 4)
	for range Sized(20_000, 50) {
		key := dice.IntN(200)
		w, parked := model[key]
		switch op := dice.IntN(10); {
		case op < 5 && !parked:
			timeout := time.Duration(1 + dice.IntN(1000))
			w = want{deadline: clock.Now().Add(timeout), session: dice.IntN(4)}
			opts := []AddOption{Timeout(timeout)}
			if w.session < 3 {
				opts = append(opts, InSession(&sessions[w.session]))
			}
			require.NoError(t, l.Add(key, rule, Ignore, opts...))
			model[key] = w
		case op < 5:
			require.ErrorIs(t, l.Add(key, rule, Ignore), ErrDuplicateKey)
		case op < 8 && parked:
			w.acked++
			model[key] = w
			got := l.AckWith(key, PeerID(w.acked), w.acked)
			if w.acked < 4 {
				require.Equal(t, AckCounted, got)
				break
			}
			require.Equal(t, AckDecided, got)
			delete(model, key)
		case op < 9:
			require.Equal(t, parked, l.Fail(key, nil))
			delete(model, key)
		default:
			clock.Advance(time.Duration(dice.IntN(50)))
			due := 0
			for key, w := range model {
				if !w.deadline.After(clock.Now()) {
					due++
					delete(model, key)
				}
			}
			require.Equal(t, due, l.Sweep())
		}
	}
	held := [4]int{}
	for p := range l.All() {
		w := model[p.Key]
		require.True(t, p.Deadline.Equal(w.deadline))
		require.Len(t, slices.Collect(p.Tally.Acked()), w.acked)
		held[w.session]++
	}
	require.Equal(t, len(model), l.Len())
	for i := range sessions {
		require.Equal(t, held[i], sessions[i].Len())
		require.Equal(t, held[i], sessions[i].End(nil))
	}
	require.Equal(t, held[3], l.Len())
	Audit(t, l)
}

// One goroutine ends an entry, whose slot is filled by a second entry, whose old
// slot a third one takes, while others hold references to each of them.
func TestSlots_AnOlderReferenceToARecycledOneReachesNobody(t *testing.T) {
	l := New[int](Options{ManualSweep: true, Shards: 1})
	const a, b, c, d = 0, 1, 2, 3
	var ends [4]atomic.Uint32
	note := func(i int) Callback[int] {
		return func(out Outcome[int]) {
			if !ends[i].CompareAndSwap(0, uint32(out.End)) {
				t.Error("called twice")
			}
			if out.Key != i {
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

func TestWaiters_FollowTheirEntryWhenTheShardIsCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const last = 500
		l := New[int](Options{Shards: 1})
		for key := range last + 1 {
			require.NoError(t, l.Add(key, OfThree, Ignore))
		}
		var outs Outcomes[int]
		var session Session
		require.NoError(t, l.Join(last, outs.Note, InSession(&session)))
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			out, _ := l.Wait(ctx, last, OfThree, nil, OrJoin())
			outs.Note(out)
		}()
		synctest.Wait()
		require.Equal(t, last, l.FailFunc(func(key int) bool { return key < last }, nil))

		cancel()
		synctest.Wait()
		require.Equal(t, 1, session.End(nil))
		require.Equal(t, []int{last, last}, outs.Keys())
		require.Equal(t, 1, l.FailAll(nil))
		Audit(t, l)
	})
}
