package rules

import (
	"runtime"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// someEndings is for tests that collect garbage after each ending. A quick run takes an ack, a deadline and Close.
func someEndings() []kit.Ending {
	return slices.DeleteFunc(slices.Clone(kit.Endings), func(e kit.Ending) bool {
		return quick.Enabled() && e.Name != "Ack" && e.Name != "deadline" && e.Name != "Close"
	})
}

// Whatever an entry held is let go when it ends, not when its timeout would have
// come: a MiB of payload in callbacks, responses, reasons, sessions and keys.
func TestEnd_LetsGoOfEveryPayloadAtOnce(t *testing.T) {
	n := quick.FullOrShort(500, 50)
	type payload [1 << 10]byte
	type reason struct {
		error
		data *payload
	}
	for _, ending := range someEndings() {
		t.Run(ending.Name, func(t *testing.T) {
			s := kit.NewKeyedFixture(Options{})
			var weaks []weak.Pointer[payload]
			watched := func() *payload {
				p := new(payload)
				weaks = append(weaks, weak.Make(p))
				return p
			}
			func() {
				// Neighbours in the shards outlive it, so that its slot is filled by another.
				for i := range n {
					require.NoError(t, s.Add(strconv.Itoa(i), External(), kit.Ignore))
				}
				captured := watched()
				s.Park(t, "k", func(Outcome[string]) { captured[0]++ })
				s.Nack("k", 3, reason{kit.ErrTest, watched()})
				s.AckWith("k", 3, watched())
				s.Nack("k", 2, reason{kit.ErrTest, watched()})
				s.Ack("k", 2)
				require.Equal(t, n, s.Len(), "ended by 2 and 3")

				captured = watched()
				s.Park(t, "k", func(Outcome[string]) { captured[0]++ })
				ending.Run(s, "k")

				captured = watched()
				session := new(Session)
				if s.Add("session", kit.MajorityOf3, func(Outcome[string]) { captured[0]++ }, InSession(session)) == nil {
					session.End(reason{kit.ErrTest, watched()})
				}
				big := watched()
				_, _ = s.Wait(t.Context(), "wait", kit.MajorityOf3, func() error {
					big[0]++
					s.AckWith("wait", 1, big)
					s.Complete("wait", big)
					return nil
				})
				_, _ = s.Wait(t.Context(), "wait", kit.MajorityOf3, func() error { big[0]++; return reason{kit.ErrTest, big} })
			}()
			runtime.GC()
			runtime.GC() // the first moves what a sync.Pool holds to its victims
			for i, w := range weaks {
				assert.Nil(t, w.Value(), "payload %d is still held", i)
			}
			kit.CheckCounters(t, s.WaitingList)
			runtime.KeepAlive(s)
			require.NoError(t, s.Close())
		})
	}
}

func TestPayload_OfBothListsIsCollectableOnceItsEntryHasEnded(t *testing.T) {
	type payload = [1 << 10]byte
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, w bulkEnding) {
		quick.SkipAllBut(t, "deadline", "AckBatch", "Advance") // collecting garbage is slow
		s := build(Options{})
		others := 0
		if w.name != "FailFunc" && w.end != EndTruncated {
			for i := range 40 {
				require.NoError(t, s.add(2000+i, func(Outcome[int]) { others++ }, Timeout(100*time.Hour)))
			}
		}
		var held []weak.Pointer[payload]
		for _, key := range []int{30, 20, 11, 40} {
			p := new(payload)
			s.park(t, key, func(Outcome[int]) { p[0]++ })
			held = append(held, weak.Make(p))
		}
		runtime.GC()
		require.NotNil(t, held[0].Value(), "parked")
		parked := s.Len() - 4
		w.run(s)
		runtime.GC()
		for _, p := range held {
			require.Nil(t, p.Value(), "the list, its pools, the session or the clock still hold it")
		}
		require.Zero(t, s.session.Len())
		if w.end == EndFailed || w.end == EndClosed {
			require.Zero(t, s.Len())
		} else {
			require.Equal(t, parked, s.Len(), "the others stay")
		}
		require.NoError(t, s.Close())
		require.Equal(t, parked, others)
		runtime.KeepAlive(s)
	})
}

// hoard makes payloads, and knows which of them are still held.
type hoard map[string]weak.Pointer[[1 << 16]byte]

func (h hoard) payload(name string) *[1 << 16]byte {
	p := new([1 << 16]byte)
	h[name] = weak.Make(p)
	return p
}

// done is a callback that holds a payload.
func (h hoard) done(name string) Callback[string] {
	p := h.payload(name)
	return func(Outcome[string]) { p[0]++ }
}

// options are all those that hold something until the entry has settled.
func (h hoard) options(prefix string) []AddOption {
	settled, remind := h.payload(prefix+" settled"), h.payload(prefix+" remind")
	return []AddOption{Note(h.payload(prefix + " note")), Timeout(time.Hour), OnSettled(2*time.Hour, func(Tally) { settled[0]++ }),
		Remind(time.Minute, func(Tally) time.Duration { remind[0]++; return time.Minute })}
}

// reason is an error that holds a payload.
type reason struct {
	error
	data *[1 << 16]byte
}

// held returns the payloads that the garbage collector finds in use.
func (h hoard) held() (names []string) {
	runtime.GC()
	runtime.GC() // the first moves what a sync.Pool holds to its victims
	for name, w := range h {
		if w.Value() != nil {
			names = append(names, name)
		}
	}
	return names
}

func TestMemory_NothingIsRememberedOnceItIsOver(t *testing.T) {
	for _, ending := range someEndings() {
		for _, wait := range []bool{true, false}[:quick.FullOrShort(2, 1)] {
			h := hoard{}
			s := kit.NewKeyedFixture(Options{OnEnd: func(Ended) {}})
			other, leaver := new(Session), new(Session) // they outlive the entry
			var waits []*waitResult
			func() {
				opts := append(h.options("first"), InSession(s.Session), InSession(other))
				if wait {
					waits = append(waits, startWait(s, t.Context(), "k", kit.MajorityOf3, nil, opts...))
				} else {
					require.NoError(t, s.Add("k", kit.MajorityOf3, h.done("add"), opts...))
				}
				in := InSession(s.Session)
				require.NoError(t, s.Join("k", h.done("joined"), in, InSession(other)))
				require.NoError(t, s.Join("k", h.done("left"), InSession(leaver)))
				waits = append(waits, startWait(s, t.Context(), "k", kit.MajorityOf3, nil, append(h.options("ignored"), OrJoin(), in)...))
				s.Nack("k", 3, reason{kit.ErrTest, h.payload("reason")})
				s.AckWith("k", 3, h.payload("answer"))
				require.Equal(t, 1, leaver.End(nil))
				s.Clock.Advance(10 * time.Minute)
			}()
			require.NotContains(t, h.held(), "left", "who left early")
			ending.Run(s, "k")
			for _, w := range waits {
				<-w.returned
				w.out, w.err = Outcome[string]{}, nil
			}
			waits = nil
			held := h.held()
			for _, name := range []string{"add", "joined", "ignored settled", "ignored note", "first note"} {
				assert.NotContains(t, held, name, "%s: while it settles", ending.Name)
			}
			s.Clock.Advance(3 * time.Hour)
			require.Empty(t, h.held(), ending.Name)
			kit.CheckCounters(t, s.WaitingList)
			require.Zero(t, other.Len()+leaver.Len()+s.Session.Len())
			require.NoError(t, s.Close())
			runtime.KeepAlive(s)
		}
	}
}

// When an entry has ended and settled nothing of what it held is held any more: neither functions nor answers, notes
// nor joiners, in a list and in sessions that live on.
func TestSettledEntryHoldsNothing(t *testing.T) {
	list, clock := newManualSweepList(Options{})
	var sessions [2]Session
	var held []weak.Pointer[[64]byte]
	hold := func() *[64]byte {
		p := new([64]byte)
		held = append(held, weak.Make(p))
		return p
	}
	for key := range 20 {
		done, settled, reminder, joiner, note, answer := hold(), hold(), hold(), hold(), hold(), hold()
		require.NoError(t, list.Add(key, kit.MajorityOf3, func(Outcome[int]) { done[0]++ },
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
		require.True(t, collectUntil(func() bool { return p.Value() == nil }), "what was held as number %d", i)
	}
	kit.CheckCounters(t, list)
	runtime.KeepAlive(&sessions)
}

func TestMemory_PeersThatAreUpAndMembersThatHaveLeftAreForgotten(t *testing.T) {
	h := hoard{}
	s := kit.NewKeyedFixture(Options{})
	func() {
		require.NoError(t, s.Add("k", All(1, 2, 3, 4), kit.Ignore))
		s.AckWith("k", 1, h.payload("payload"))
		_, _ = s.SetQuorum("k", AtLeast(3, 2, 3, 4, 5))
		s.PeerDown(2, reason{kit.ErrTest, h.payload("down")})
		s.PeerDown(2, reason{kit.ErrTest, h.payload("last reason")})
		require.Equal(t, []string{"last reason"}, h.held())
		s.PeerUp(2)
	}()
	require.Equal(t, 1, s.Len())
	require.Empty(t, h.held())
	runtime.KeepAlive(s)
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
		require.True(t, collectUntil(func() bool { return others[key].Value() == nil }), "the payload of key %d", key)
	}
	require.Len(t, kept, 1)
	runtime.KeepAlive(kept)
}

// Many end at once, and a callback takes long. What those before it held is free by then.
func TestMassEndHoldsNobodyWhoWasCalled(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Shards: 1})
	var last weak.Pointer[[64]byte]
	called := 0
	for key := range 20 {
		payload := new([64]byte)
		require.NoError(t, list.Add(key, kit.MajorityOf3, func(Outcome[int]) {
			if called++; called == 2 {
				require.True(t, collectUntil(func() bool { return last.Value() == nil }))
			}
			last = weak.Make(payload)
		}))
	}
	require.Equal(t, 20, list.FailAll(nil))
}

// The timer of an emptied list does not hold it for longer than a minute.
func TestIdleList_IsCollectedWithinAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lists []weak.Pointer[WaitingList[int]]
		for range quick.FullOrShort(2000, 50) {
			l := New[int](Options{Timeout: 24 * time.Hour, Shards: 1})
			require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Remind(12*time.Hour, func(Tally) time.Duration { return 0 }),
				OnSettled(time.Hour, func(Tally) {})))
			require.True(t, l.Complete(1, nil))
			require.Equal(t, AckCounted, l.Ack(1, 1))
			l.Ack(1, 2)
			l.Ack(1, 3)
			lists = append(lists, weak.Make(l))
		}
		time.Sleep(time.Minute + time.Second)
		runtime.GC()
		runtime.GC()
		for i, l := range lists {
			require.Nil(t, l.Value(), "list %d", i)
		}
	})
}

func TestIdleList_IsNotHeldByItsTimerAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, w := New[int](Options{Timeout: time.Hour}), NewWatermarkList(0, Options{Timeout: time.Hour})
		require.NoError(t, l.Add(1, All(1), kit.Ignore))
		require.NoError(t, w.Add(1, kit.Ignore))
		l.Ack(1, 1)
		w.Advance(1)
		require.NoError(t, l.Close())
		require.NoError(t, w.Close())
		list, log := weak.Make(l), weak.Make(w)
		time.Sleep(time.Second) // the runtime discards a stopped timer when it looks for the next one
		require.True(t, collectUntil(func() bool { return list.Value() == nil && log.Value() == nil }))
	})
}
