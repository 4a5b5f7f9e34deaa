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

// endingsForMemoryTests returns kit.Endings, or only three of them in a quick run, because
// collecting garbage after each ending is slow.
func endingsForMemoryTests() []kit.Ending {
	return slices.DeleteFunc(slices.Clone(kit.Endings), func(e kit.Ending) bool {
		return quick.Enabled() && e.Name != "Ack" && e.Name != "deadline" && e.Name != "Close"
	})
}

// An entry refers to user data through its callback, its payloads and its errors. The list must
// release that data when the entry ends, and not keep it until the entry's deadline.
func TestMemory_UserDataIsReleasedWhenTheEntryEnds(t *testing.T) {
	n := quick.FullOrShort(500, 50)
	type payload [1 << 10]byte
	type errorWithPayload struct {
		error
		data *payload
	}
	for _, ending := range endingsForMemoryTests() {
		t.Run(ending.Name, func(t *testing.T) {
			f := kit.NewKeyedFixture(Options{})
			var weaks []weak.Pointer[payload]
			watched := func() *payload {
				p := new(payload)
				weaks = append(weaks, weak.Make(p))
				return p
			}
			watchedCallback := func() Callback[string] {
				captured := watched()
				return func(Outcome[string]) { captured[0]++ }
			}
			func() {
				// These entries keep the shards in use after the entry "k" has ended.
				for i := range n {
					require.NoError(t, f.Add(strconv.Itoa(i), External(), kit.Ignore))
				}
				f.Park(t, "k", watchedCallback())
				f.Nack("k", 3, errorWithPayload{kit.ErrTest, watched()})
				f.AckWith("k", 3, watched())
				f.Nack("k", 2, errorWithPayload{kit.ErrTest, watched()})
				f.Ack("k", 2)
				require.Equal(t, n, f.Len(), "the acks of peers 2 and 3 must end the entry")

				f.Park(t, "k", watchedCallback())
				ending.Run(f, "k")

				session := new(Session)
				if f.Add("session", kit.MajorityOf3, watchedCallback(), InSession(session)) == nil {
					session.End(errorWithPayload{kit.ErrTest, watched()})
				}
				big := watched()
				_, _ = f.Wait(t.Context(), "wait", kit.MajorityOf3, func() error {
					big[0]++
					f.AckWith("wait", 1, big)
					f.Complete("wait", big)
					return nil
				})
				_, _ = f.Wait(t.Context(), "wait", kit.MajorityOf3, func() error { big[0]++; return errorWithPayload{kit.ErrTest, big} })
			}()
			runtime.GC()
			runtime.GC() // It takes two collections to empty a sync.Pool.
			for i, w := range weaks {
				assert.Nil(t, w.Value(), "payload %d is still held", i)
			}
			kit.CheckCounters(t, f.WaitingList)
			runtime.KeepAlive(f)
			require.NoError(t, f.Close())
		})
	}
}

func TestMemory_CallbacksAreReleasedWhenManyRequestsEnd(t *testing.T) {
	type payload = [1 << 10]byte
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, ending bulkEnding) {
		quick.SkipAllBut(t, "deadline", "AckBatch", "Advance") // Collecting garbage is slow.
		f := build(Options{})
		others := 0
		if ending.name != "FailFunc" && ending.end != EndTruncated {
			for i := range 40 {
				require.NoError(t, f.add(2000+i, func(Outcome[int]) { others++ }, Timeout(100*time.Hour)))
			}
		}
		var held []weak.Pointer[payload]
		for _, key := range []int{30, 20, 11, 40} {
			p := new(payload)
			f.park(t, key, func(Outcome[int]) { p[0]++ })
			held = append(held, weak.Make(p))
		}
		runtime.GC()
		require.NotNil(t, held[0].Value(), "the callback of a parked request must stay in memory")
		parked := f.Len() - 4
		ending.run(f)
		runtime.GC()
		for _, p := range held {
			require.Nil(t, p.Value(), "the callback of an ended request is still in memory")
		}
		require.Zero(t, f.session.Len())
		if ending.end == EndFailed || ending.end == EndClosed {
			require.Zero(t, f.Len())
		} else {
			require.Equal(t, parked, f.Len(), "the other requests must stay parked")
		}
		require.NoError(t, f.Close())
		require.Equal(t, parked, others)
		runtime.KeepAlive(f)
	})
}

// A payloadTracker allocates named payloads, and reports which of them are still in memory.
type payloadTracker map[string]weak.Pointer[[1 << 16]byte]

func (tracker payloadTracker) payload(name string) *[1 << 16]byte {
	p := new([1 << 16]byte)
	tracker[name] = weak.Make(p)
	return p
}

// done returns a callback that captures a new payload.
func (tracker payloadTracker) done(name string) Callback[string] {
	p := tracker.payload(name)
	return func(Outcome[string]) { p[0]++ }
}

// options returns a Timeout, and a Note, OnSettled and Remind that each refer to a new payload.
func (tracker payloadTracker) options(prefix string) []AddOption {
	settled, remind := tracker.payload(prefix+" settled"), tracker.payload(prefix+" remind")
	return []AddOption{Note(tracker.payload(prefix + " note")), Timeout(time.Hour), OnSettled(2*time.Hour, func(Tally) { settled[0]++ }),
		Remind(time.Minute, func(Tally) time.Duration { remind[0]++; return time.Minute })}
}

// An errorWithPayload keeps a payload in memory for as long as the error is reachable.
type errorWithPayload struct {
	error
	data *[1 << 16]byte
}

// held collects garbage, and returns the names of the payloads that are still in memory.
func (tracker payloadTracker) held() (names []string) {
	runtime.GC()
	runtime.GC() // It takes two collections to empty a sync.Pool.
	for name, w := range tracker {
		if w.Value() != nil {
			names = append(names, name)
		}
	}
	return names
}

func TestMemory_EntryReleasesCallbacksWhenItEndsAndPayloadsWhenItSettles(t *testing.T) {
	for _, ending := range endingsForMemoryTests() {
		for _, wait := range []bool{true, false}[:quick.FullOrShort(2, 1)] {
			tracker := payloadTracker{}
			f := kit.NewKeyedFixture(Options{OnEnd: func(Ended) {}})
			other, endsEarly := new(Session), new(Session) // These sessions outlive the entry.
			var waits []*waitResult
			func() {
				opts := append(tracker.options("first"), InSession(f.Session), InSession(other))
				if wait {
					waits = append(waits, startWait(f, t.Context(), "k", kit.MajorityOf3, nil, opts...))
				} else {
					require.NoError(t, f.Add("k", kit.MajorityOf3, tracker.done("add"), opts...))
				}
				in := InSession(f.Session)
				require.NoError(t, f.Join("k", tracker.done("joined"), in, InSession(other)))
				require.NoError(t, f.Join("k", tracker.done("left"), InSession(endsEarly)))
				waits = append(waits, startWait(f, t.Context(), "k", kit.MajorityOf3, nil, append(tracker.options("ignored"), OrJoin(), in)...))
				f.Nack("k", 3, errorWithPayload{kit.ErrTest, tracker.payload("reason")})
				f.AckWith("k", 3, tracker.payload("response"))
				require.Equal(t, 1, endsEarly.End(nil))
				f.Clock.Advance(10 * time.Minute)
			}()
			require.NotContains(t, tracker.held(), "left", "the callback of a request that left early must be released")
			ending.Run(f, "k")
			for _, w := range waits {
				<-w.returned
				w.out, w.err = Outcome[string]{}, nil
			}
			waits = nil
			held := tracker.held()
			for _, name := range []string{"add", "joined", "ignored settled", "ignored note", "first note"} {
				assert.NotContains(t, held, name, "%s: a settling entry must not keep this payload", ending.Name)
			}
			f.Clock.Advance(3 * time.Hour)
			require.Empty(t, tracker.held(), ending.Name)
			kit.CheckCounters(t, f.WaitingList)
			require.Zero(t, other.Len()+endsEarly.Len()+f.Session.Len())
			require.NoError(t, f.Close())
			runtime.KeepAlive(f)
		}
	}
}

// The list and the sessions outlive the entries, and must not keep their callbacks, notes or
// payloads in memory.
func TestMemory_SettledEntryKeepsNoUserData(t *testing.T) {
	list, clock := newManualSweepList(Options{})
	var sessions [2]Session
	var held []weak.Pointer[[64]byte]
	hold := func() *[64]byte {
		p := new([64]byte)
		held = append(held, weak.Make(p))
		return p
	}
	for key := range 20 {
		done, settled, reminder, joiner, note, payload := hold(), hold(), hold(), hold(), hold(), hold()
		require.NoError(t, list.Add(key, kit.MajorityOf3, func(Outcome[int]) { done[0]++ },
			InSession(&sessions[0]), InSession(&sessions[1]), Note(note),
			OnSettled(time.Minute, func(Tally) { settled[0]++ }),
			Remind(time.Second, func(Tally) time.Duration { reminder[0]++; return time.Second })))
		require.NoError(t, list.Join(key, func(Outcome[int]) { joiner[0]++ }, InSession(&sessions[0])))
		list.AckWith(key, 1, payload)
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
		require.True(t, collectUntil(func() bool { return p.Value() == nil }), "payload %d is still in memory", i)
	}
	kit.CheckCounters(t, list)
	runtime.KeepAlive(&sessions)
}

func TestMemory_PeerUpAndSetQuorumReleaseThePeersData(t *testing.T) {
	tracker := payloadTracker{}
	f := kit.NewKeyedFixture(Options{})
	func() {
		require.NoError(t, f.Add("k", All(1, 2, 3, 4), kit.Ignore))
		f.AckWith("k", 1, tracker.payload("payload"))
		_, _ = f.SetQuorum("k", AtLeast(3, 2, 3, 4, 5))
		f.PeerDown(2, errorWithPayload{kit.ErrTest, tracker.payload("down")})
		f.PeerDown(2, errorWithPayload{kit.ErrTest, tracker.payload("last reason")})
		require.Equal(t, []string{"last reason"}, tracker.held())
		f.PeerUp(2)
	}()
	require.Equal(t, 1, f.Len())
	require.Empty(t, tracker.held())
	runtime.KeepAlive(f)
}

func TestMemory_TallyDoesNotKeepOtherEntriesOfItsSessionAlive(t *testing.T) {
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
		require.True(t, collectUntil(func() bool { return others[key].Value() == nil }),
			"the payload of key %d is still in memory", key)
	}
	require.Len(t, kept, 1)
	runtime.KeepAlive(kept)
}

// A slow callback must not keep the data of the earlier callbacks in memory.
func TestMemory_FailAllReleasesACallbackBeforeRunningTheNext(t *testing.T) {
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

// The pending timer of an empty list keeps the list in memory, but for no more than a minute.
func TestMemory_IdleListIsCollectedWithinAMinute(t *testing.T) {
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
			require.Nil(t, l.Value(), "list %d is still in memory", i)
		}
	})
}

func TestMemory_ClosedListIsNotKeptAliveByItsTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, w := New[int](Options{Timeout: time.Hour}), NewWatermarkList(0, Options{Timeout: time.Hour})
		require.NoError(t, l.Add(1, All(1), kit.Ignore))
		require.NoError(t, w.Add(1, kit.Ignore))
		l.Ack(1, 1)
		w.Advance(1)
		require.NoError(t, l.Close())
		require.NoError(t, w.Close())
		list, log := weak.Make(l), weak.Make(w)
		// The runtime discards a stopped timer only when it looks for the next timer to run.
		time.Sleep(time.Second)
		require.True(t, collectUntil(func() bool { return list.Value() == nil && log.Value() == nil }))
	})
}
