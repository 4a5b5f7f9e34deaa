package rules

import (
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// collected waits for a collection that frees what nobody refers to.
func collected(freed func() bool) bool {
	for tries := 0; tries < 100 && !freed(); tries++ { // a collection may be in progress
		runtime.GC()
	}
	return freed()
}

// someEndings is for tests that collect garbage after each ending. A quick run takes an ack, a deadline and Close.
func someEndings() []Ending {
	return slices.DeleteFunc(slices.Clone(Endings), func(e Ending) bool {
		return Quick() && e.Name != "Ack" && e.Name != "deadline" && e.Name != "Close"
	})
}

// The function of OnSettled may take long: it writes hints. What the callback has captured is free by then.
func TestOnSettled_KeepsNoCallbackThatIsOver(t *testing.T) {
	list := New[int](Options{Timeout: time.Hour})
	captured := new([1 << 16]byte)
	held, settled := weak.Make(captured), false
	require.NoError(t, list.Add(1, All(1), func(Outcome[int]) { captured[0]++ },
		OnSettled(time.Hour, func(Tally) {
			settled = true
			require.True(t, collected(func() bool { return held.Value() == nil }))
		})))
	list.Ack(1, 1)
	require.True(t, settled)
}

// An outcome that is kept must not keep alive what else was in its session.
func TestKeptTallyHoldsNothingOfItsSession(t *testing.T) {
	list := New[int](Options{ManualSweep: true})
	var session Session
	var kept []Tally
	var others []weak.Pointer[[64]byte]
	for key := range 3 {
		require.NoError(t, list.Add(key, All(1, 2), func(out Outcome[int]) {
			if out.Key == 1 {
				kept = append(kept, out.Tally)
			}
		}, InSession(&session)))
		payload := new([64]byte)
		others = append(others, weak.Make(payload))
		require.Equal(t, AckCounted, list.AckWith(key, 1, payload))
	}
	for _, key := range []int{1, 0, 2} {
		require.True(t, list.Fail(key, nil))
	}
	for _, key := range []int{0, 2} {
		require.True(t, collected(func() bool { return others[key].Value() == nil }), "the payload of key %d", key)
	}
	require.Len(t, kept, 1)
	runtime.KeepAlive(kept)
}

// When an entry has ended and settled nothing of what it held is held any more: neither functions nor answers, notes
// nor joiners, in a list and in sessions that live on.
func TestSettledEntryHoldsNothing(t *testing.T) {
	list, clock := manual(Options{})
	var sessions [2]Session
	var held []weak.Pointer[[64]byte]
	hold := func() *[64]byte {
		p := new([64]byte)
		held = append(held, weak.Make(p))
		return p
	}
	for key := range 20 {
		done, settled, reminder, joiner, note, answer := hold(), hold(), hold(), hold(), hold(), hold()
		require.NoError(t, list.Add(key, OfThree, func(Outcome[int]) { done[0]++ },
			InSession(&sessions[0]), InSession(&sessions[1]), Note(note),
			OnSettled(time.Minute, func(Tally) { settled[0]++ }),
			Remind(time.Second, func(Tally) time.Duration { reminder[0]++; return time.Second })))
		require.NoError(t, list.Join(key, func(Outcome[int]) { joiner[0]++ }, InSession(&sessions[0])))
		list.AckWith(key, 1, answer)
	}
	clock.Advance(time.Second)
	list.Sweep()
	for key := range 20 {
		if key%2 == 0 {
			list.Fail(key, nil)
		} else {
			list.Ack(key, 2)
		}
	}
	require.Equal(t, 20, list.Stats().Settling)
	clock.Advance(time.Minute)
	list.Sweep()
	require.Zero(t, list.Stats().Settling)
	require.Zero(t, sessions[0].Len()+sessions[1].Len())
	for i, p := range held {
		require.True(t, collected(func() bool { return p.Value() == nil }), "what was held as number %d", i)
	}
	Audit(t, list)
	runtime.KeepAlive(&sessions)
}

// Many end at once, and a callback takes long. What those before it held is free by then.
func TestMassEndHoldsNobodyWhoWasCalled(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Shards: 1})
	var last weak.Pointer[[64]byte]
	called := 0
	for key := range 20 {
		payload := new([64]byte)
		require.NoError(t, list.Add(key, OfThree, func(Outcome[int]) {
			if called++; called == 2 {
				require.True(t, collected(func() bool { return last.Value() == nil }))
			}
			last = weak.Make(payload)
		}))
	}
	require.Equal(t, 20, list.FailAll(nil))
}

// A loop over All may take long. What has ended meanwhile is free, though its snapshot is still to come.
func TestAll_HoldsNoCallbackOfWhatHasEnded(t *testing.T) {
	onBothLists(t, func(t *testing.T, _ *FakeClock, list List[int], park parker) {
		var held []weak.Pointer[[64]byte]
		for key := range 20 {
			payload := new([64]byte)
			held = append(held, weak.Make(payload))
			require.NoError(t, park(key+1, func(Outcome[int]) { payload[0]++ }))
		}
		for range list.All() {
			if list.FailAll(nil) == 0 {
				break
			}
			for i, p := range held {
				require.True(t, collected(func() bool { return p.Value() == nil }), "callback %d", i)
			}
		}
	})
}
