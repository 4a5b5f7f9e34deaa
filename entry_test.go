package waitlist_test

import (
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// sameShard returns n keys that share a shard.
func sameShard(l *WaitingList[int], n int) (keys []int) {
	for key := 0; len(keys) < n; key++ {
		if ShardOf(l, key) == ShardOf(l, 0) {
			keys = append(keys, key)
		}
	}
	return keys
}

// heapOf returns what the heap holds for each of n lists, with its timer.
func heapOf[L io.Closer](t *testing.T, n int, made func() L) int64 {
	lists := make([]L, 0, n)
	before := HeapInUse()
	for range n {
		lists = append(lists, made())
	}
	after := HeapInUse()
	t.Cleanup(func() { // or these would be freed during the next measurement
		for _, l := range lists {
			_ = l.Close()
		}
	})
	return (after - before) / int64(n)
}

// All structures counted. Lists that were used hold nothing any more.
func TestClaim_HeapOfAnIdleList(t *testing.T) {
	if UnderRace() || strconv.IntSize != 64 {
		t.Skip("said of 64 bits, without the race detector")
	}
	if os.Getenv("WAITLIST_ALONE") == "" { // the timers of other tests free their lists at any time
		alone := exec.Command(os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		alone.Env = append(os.Environ(), "WAITLIST_ALONE=1")
		out, err := alone.CombinedOutput()
		require.NoError(t, err, "%s", out)
		t.Logf("%s", out)
		return
	}
	list := func(opts Options, use func(l *WaitingList[uint64])) func() *WaitingList[uint64] {
		return func() *WaitingList[uint64] {
			l := New[uint64](opts)
			use(l)
			return l
		}
	}
	unused := func(*WaitingList[uint64]) {}
	oneAtATime := func(l *WaitingList[uint64]) {
		for key := range uint64(2000) {
			require.NoError(t, l.Add(key, OfThree, Ignore))
			l.Ack(key, 1)
			l.Ack(key, 2)
			l.Ack(key, 3)
		}
	}
	manyAtOnce := func(l *WaitingList[uint64]) { // at a size at which the tables are none too full
		for key := range uint64(100_000) {
			require.NoError(t, l.Add(key, OfThree, Ignore, Timeout(time.Hour+time.Duration(uint32(key)*2654435761))))
		}
		for key := range uint64(100_000) {
			l.Fail(key, nil)
		}
	}
	one := Options{Shards: 1}
	for _, claim := range []struct {
		name string
		most int64
		heap int64
	}{
		{"128 shards", 52 << 10, heapOf(t, 8, list(Options{}, unused))},
		{"1 shard", 1 << 10, heapOf(t, 1000, list(one, unused))},
		{"1 shard, after 2,000 one at a time", 2 << 10, heapOf(t, 300, list(one, oneAtATime))},
		{"watermark", 1 << 10, heapOf(t, 1000, func() *WatermarkList[uint64] { return NewWatermarkList[uint64](0, Options{}) })},
		{"128 shards, after 100,000 at once", 256 << 10, heapOf(t, 8, list(Options{}, manyAtOnce))},
	} {
		t.Logf("%d bytes: %s", claim.heap, claim.name)
		assert.LessOrEqual(t, claim.heap, claim.most, claim.name)
		assert.Positive(t, claim.heap, claim.name)
	}
}

func TestClaim_HeapPerParkedEntry(t *testing.T) {
	if UnderRace() {
		t.Skip("measured without the race detector")
	}
	const n = 200_000
	for name, timeout := range map[string]func(i int) time.Duration{
		"equal timeouts":   func(int) time.Duration { return time.Hour },
		"falling timeouts": func(i int) time.Duration { return time.Hour - time.Duration(i) },
		"random timeouts":  func(i int) time.Duration { return time.Hour + time.Duration(uint32(i)*2654435761) },
		"a long one first": func(i int) time.Duration { return time.Hour + 24*time.Hour*time.Duration(max(1-i, 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			l := New[uint64](Options{})
			done := Callback[uint64](Ignore[uint64])
			before := HeapInUse()
			for i := range n {
				if l.Add(uint64(i), OfThree, done, Timeout(timeout(i))) != nil {
					t.Fatal("refused")
				}
			}
			per := float64(HeapInUse()-before) / n
			t.Logf("%.1f bytes", per)
			assert.LessOrEqual(t, per, 112.0)
			require.Equal(t, n, l.FailAll(nil))
			assert.Less(t, HeapInUse()-before, int64(1<<20), "and it is given back")
			runtime.KeepAlive(l)
		})
	}
}

// Three members, of which one is dead: a million requests complete on the others.
func TestGrowth_MemoryFollowsWhatIsParked(t *testing.T) {
	for name, request := range map[string]func(l *WaitingList[int], s *Session, key int){
		"acks": func(l *WaitingList[int], _ *Session, key int) {
			_ = l.Add(key, OfThree, Ignore, Timeout(time.Hour))
			l.Ack(key-50, 1)
			l.Ack(key-100, 2)
		},
		"responses, reasons and a session": func(l *WaitingList[int], s *Session, key int) {
			_ = l.Add(key, OfThree, Ignore, InSession(s))
			l.AckWith(key-50, 1, key)
			l.Nack(key-60, 3, ErrTest)
			l.AckWith(key-100, 2, key)
		},
		"random timeouts": func(l *WaitingList[int], _ *Session, key int) {
			_ = l.Add(key, OfThree, Ignore, Timeout(time.Hour+time.Duration(rand.Int64N(1e12))))
			l.Ack(key-50, 1)
			l.Ack(key-100, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			l, s := New[int](Options{}), new(Session)
			before := HeapInUse()
			for key := range Rounds(1_000_000) {
				request(l, s, key)
			}
			require.Equal(t, 100, l.Len())
			assert.Less(t, HeapInUse()-before, int64(256<<10))
			Audit(t, l)
			require.NoError(t, l.Close())
			runtime.KeepAlive(s)
		})
	}
}

func TestGrowth_MemoryIsGivenBackAsTheListDrains(t *testing.T) {
	if UnderRace() {
		t.Skip("measured without the race detector")
	}
	const n = 30_000
	for name, survives := range map[string]func(i int) bool{
		"none":                 func(int) bool { return false },
		"one of ten, random":   func(int) bool { return rand.IntN(10) == 0 },
		"the first tenth":      func(i int) bool { return i < n/10 },
		"the last tenth":       func(i int) bool { return i >= n-n/10 },
		"one of a thousand":    func(i int) bool { return i%1000 == 0 },
		"every other":          func(i int) bool { return i%2 == 0 },
		"all but one of seven": func(i int) bool { return i%7 != 0 },
	} {
		for _, random := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				l := New[uint64](Options{})
				before := HeapInUse()
				for i := range n {
					timeout := time.Hour
					if random {
						timeout += time.Duration(rand.Int64N(1e12))
					}
					require.NoError(t, l.Add(uint64(i), OfThree, Ignore, Timeout(timeout)))
				}
				left := int64(0)
				for i := range n {
					if survives(i) {
						left++
					} else {
						l.Fail(uint64(i), nil)
					}
				}
				assert.Less(t, HeapInUse()-before, 200*left+256<<10, "for %d of %d", left, n)
				Audit(t, l)
				require.NoError(t, l.Close())
			})
		}
	}
}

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
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	dice := rand.New(rand.NewPCG(seed, 0))
	clock := NewFakeClock(FakeStart)
	l := New[int](Options{Clock: clock, ManualSweep: true})
	var sessions [3]Session
	model := map[int]want{}
	keys := sameShard(l, 200)
	rule := AtLeast(4, 1, 2, 3, 4)
	for range Rounds(20_000) {
		key := keys[dice.IntN(len(keys))]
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
