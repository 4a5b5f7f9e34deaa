package waitlist_test

import (
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// Run with
//
//	go test -run '^$' -bench . -count 5 .
//
// These benchmarks show what a request costs, and how costs grow. Their names are key=value, for
// benchstat. The comparisons with other implementations are in the module bench.

var ignore = func(waitlist.Outcome[uint64]) {}

// parkedList returns a list with n parked entries, under keys that no benchmark uses.
func parkedList(b testing.TB, n int, opts waitlist.Options) *waitlist.WaitingList[uint64] {
	opts.Timeout = time.Hour
	l := waitlist.New[uint64](opts)
	for i := range n {
		if err := l.Add(uint64(i)|1<<63, kit.MajorityOf3, ignore); err != nil {
			b.Fatal(err)
		}
	}
	b.Cleanup(func() { l.Close() })
	return l
}

// A workload is one kind of request. TestRequest_StaysWithinItsAllocationLimitWithEachFeature checks that such a request allocates at
// most maxAllocs times.
type workload struct {
	name      string
	maxAllocs float64
	// start returns a function that makes one request. A wrong outcome fails the test.
	start func(testing.TB) (request func())
}

var workloads = []workload{
	{"bare", 0, addRequests(0)},
	{"OnEnd", 0, addRequests(useOnEnd)},
	{"session", 0, addRequests(useSession)},
	{"Note", 0, addRequests(useNote)},
	{"Message", 0, addRequests(useMessage)},
	{"PeerName", 0, addRequests(usePeerName)},
	{"Remind", 0, addRequests(useRemind)},
	{"OnSettled", 0, addRequests(useOnSettled)},
	{"responses", 1, addRequests(useResponses)},
	{"nack", 1, addRequests(useNack)},
	{"Executor", 2, addRequests(useExecutor)},
	{"own-quorum", 1, addRequests(useOwnQuorum)},
	{"production", 2, addRequests(useProduction)},
	{"production+TrackPeers", 2, addRequests(useProduction | useTrackPeers)},
	{"Wait", 0, waitRequests(0)},
	{"Wait+response+session+OnEnd", 1, waitRequests(useResponses | useSession | useOnEnd)},
	{"majority-of-5", 2, memberRequests(5, 5, 0)},
	{"majority-of-7", 2, memberRequests(7, 7, 0)},
	{"majority-of-9", 2, memberRequests(9, 9, 0)},
	{"majority-of-9+OnSettled", 2, memberRequests(9, 9, useOnSettled)},
	{"majority-of-9+nack", 3, memberRequests(9, 9, useNack)},
	{"two-majorities-of-3", 4, memberRequests(3, 4, 0)},
	{"two-majorities-of-5", 4, memberRequests(5, 9, useOnSettled)},
	// Each of the three go statements allocates its closure.
	{"bare+goroutines", 3, addRequests(useGoroutines)},
	{"production+goroutines", 3 + 2, addRequests(useProduction | useGoroutines)},
}

const requestsInFlight = 1000

// warmUp starts the workload and runs it until tables and free lists have their steady size.
func (w workload) warmUp(tb testing.TB) (request func()) {
	request = w.start(tb)
	for range 20 * requestsInFlight {
		request()
	}
	return request
}

type featureSet uint

const (
	useOnEnd featureSet = 1 << iota
	useSession
	useNote
	useMessage
	usePeerName
	useRemind
	useOnSettled
	useResponses
	useNack // the first peer nacks
	useExecutor
	useOwnQuorum // each request builds a majority of three out of 100 peers, as on a hash ring
	useTrackPeers
	useGoroutines // each response arrives on a new goroutine, whose stack may have to grow

	useProduction = useOnEnd | useSession | useRemind | useOnSettled | useResponses | useOwnQuorum
)

func (f featureSet) has(feature featureSet) bool { return f&feature != 0 }

func (f featureSet) newList(tb testing.TB) *waitlist.WaitingList[uint64] {
	opts := waitlist.Options{TrackPeers: f.has(useTrackPeers)}
	if f.has(useOnEnd) {
		opts.OnEnd = func(waitlist.Ended) {}
	}
	if f.has(usePeerName) {
		opts.PeerName = waitlist.NewRoster("ams", "fra", "lon").Label
	}
	if f.has(useExecutor) {
		opts.Executor = func(run func()) { run() }
	}
	return parkedList(tb, 0, opts)
}

func (f featureSet) addOptions() (opts []waitlist.AddOption) {
	if f.has(useSession) {
		opts = append(opts, waitlist.InSession(new(waitlist.Session)))
	}
	if f.has(useNote) {
		opts = append(opts, waitlist.Note(new(int)))
	}
	if f.has(useMessage) {
		opts = append(opts, waitlist.Message(new(int)))
	}
	if f.has(useOnSettled) {
		opts = append(opts, waitlist.OnSettled(time.Hour, func(waitlist.Tally) {}))
	}
	if f.has(useRemind) {
		opts = append(opts, waitlist.Remind(time.Minute, func(waitlist.Tally) time.Duration { return 0 }))
	}
	return opts
}

// peer returns member i of key's quorum.
func (f featureSet) peer(key, i uint64) waitlist.PeerID {
	if f.has(useOwnQuorum) {
		return waitlist.PeerID((key*7+i*13)%100 + 1)
	}
	return waitlist.PeerID(i + 1)
}

var benchPayload, errBenchNack = new(int), errors.New("disk full")

func (f featureSet) respond(l *waitlist.WaitingList[uint64], key, i uint64) {
	switch peer := f.peer(key, i); {
	case f.has(useNack) && i == 0:
		l.Nack(key, peer, errBenchNack)
	case f.has(useResponses):
		l.AckWith(key, peer, benchPayload)
	default:
		l.Ack(key, peer)
	}
}

// addRequests returns a workload that keeps requestsInFlight requests parked. Each step adds a
// request, and three peers respond to the oldest one.
func addRequests(f featureSet) func(testing.TB) func() {
	return func(tb testing.TB) func() {
		l, opts, responded := f.newList(tb), f.addOptions(), make(chan struct{})
		var added, reached uint64
		done := func(out waitlist.Outcome[uint64]) {
			if out.End == waitlist.EndReached {
				reached++
			}
		}
		add := func() {
			q := kit.MajorityOf3
			if f.has(useOwnQuorum) {
				q = waitlist.Majority(f.peer(added, 0), f.peer(added, 1), f.peer(added, 2))
			}
			if err := l.Add(added, q, done, opts...); err != nil {
				tb.Fatal(err)
			}
			added++
		}
		for range requestsInFlight {
			add()
		}
		tb.Cleanup(func() { assert.Equal(tb, added-requestsInFlight, reached) })
		return func() {
			oldest := added - requestsInFlight
			add()
			for i := range uint64(3) {
				if f.has(useGoroutines) {
					go func() { f.respond(l, oldest, i); responded <- struct{}{} }()
					<-responded
				} else {
					f.respond(l, oldest, i)
				}
			}
		}
	}
}

// memberRequests returns a workload whose requests have a string key and payloads. Each request
// builds its own quorum, a majority of peers[:size]. If members exceeds size, the request also
// needs a majority of peers[members-size:].
func memberRequests(size, members int, f featureSet) func(testing.TB) func() {
	return func(tb testing.TB) func() {
		l, opts, peers := waitlist.New[string](waitlist.Options{}), f.addOptions(), make([]waitlist.PeerID, members)
		tb.Cleanup(func() { l.Close() })
		for i := range peers {
			peers[i] = useOwnQuorum.peer(10, uint64(i))
		}
		return func() {
			q := waitlist.Majority(peers[:size]...)
			if members > size {
				q = waitlist.AllOf(q, waitlist.Majority(peers[members-size:]...))
			}
			// The key is reused, so Add fails if the previous request has not ended.
			if err := l.Add("key", q, func(waitlist.Outcome[string]) {}, opts...); err != nil {
				tb.Fatal(err)
			}
			for i, peer := range peers {
				// The nack comes second, after the first payload has allocated room for only a
				// majority of the responses.
				if i == 1 && f.has(useNack) {
					l.Nack("key", peer, errBenchNack)
				} else {
					l.AckWith("key", peer, benchPayload)
				}
			}
		}
	}
}

// Each of the bursts fills an empty list, and then ends all its requests. The start function
// returns a function that runs one burst.
var bursts = []struct {
	name  string
	size  uint64
	start func(tb testing.TB, size uint64) (burst func())
}{
	{"acks", 5000, ackBursts},
	{"commit", 10, commitBursts},
	{"commit", 50, commitBursts},
	{"commit", 10_000, commitBursts},
}

func ackBursts(tb testing.TB, size uint64) func() {
	l := parkedList(tb, 0, waitlist.Options{})
	return func() {
		for key := range size {
			_ = l.Add(key, kit.MajorityOf3, ignore)
		}
		for key := range size {
			if l.Ack(key, 1); l.Ack(key, 2) != waitlist.AckDecided {
				tb.Fatal("the second ack did not end key", key)
			}
			l.Ack(key, 3)
		}
	}
}

func commitBursts(tb testing.TB, size uint64) func() {
	var last uint64
	w := waitlist.NewWatermarkList(last, waitlist.Options{Timeout: time.Hour})
	tb.Cleanup(func() { w.Close() })
	return func() {
		for range size {
			last++
			_ = w.Add(last, ignore)
		}
		if n := w.Advance(last); n != int(size) {
			tb.Fatal("Advance completed the wrong number of requests:", n)
		}
	}
}

// waitRequests returns a workload that calls Wait for one peer, which responds before send returns.
func waitRequests(f featureSet) func(testing.TB) func() {
	return func(tb testing.TB) func() {
		l, opts, q, ctx := f.newList(tb), f.addOptions(), waitlist.All(1), tb.Context()
		var key uint64
		send := func() error { f.respond(l, key, 0); return nil }
		return func() {
			key++
			if _, err := l.Wait(ctx, key, q, send, opts...); err != nil {
				tb.Fatal(err)
			}
		}
	}
}

// BenchmarkAddAck times a request from its Add to its last ack. The bare request is the baseline
// for what each feature adds.
func BenchmarkAddAck(b *testing.B) {
	for _, w := range workloads {
		b.Run("request="+w.name, func(b *testing.B) {
			request := w.warmUp(b)
			b.ReportAllocs()
			for b.Loop() {
				request()
			}
		})
	}
}

func markPeersDown(peers int) {
	l := waitlist.New[uint64](waitlist.Options{})
	defer l.Close()
	for peer := range waitlist.PeerID(peers) {
		l.PeerDown(peer, nil)
	}
}

// BenchmarkPeerDown marks distinct peers down on a new list. The time should be linear in their
// number.
func BenchmarkPeerDown(b *testing.B) {
	for _, peers := range []int{1000, 10_000} {
		b.Run(fmt.Sprintf("peers=%d", peers), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				markPeersDown(peers)
			}
		})
	}
}

// BenchmarkAddPeersDown adds and completes a request while peers outside its quorum are down.
func BenchmarkAddPeersDown(b *testing.B) {
	for _, down := range []int{0, 10, 4000} {
		b.Run(fmt.Sprintf("down=%d", down), func(b *testing.B) {
			l := parkedList(b, 0, waitlist.Options{})
			for i := range down {
				l.PeerDown(waitlist.PeerID(1000+i), nil)
			}
			for b.Loop() {
				_ = l.Add(0, kit.MajorityOf3, ignore)
				l.Complete(0, nil)
			}
		})
	}
}

// BenchmarkSweepNoneDue times a Sweep that finds nothing due. It advances the clock by a
// millisecond before each sweep, and also reports the slowest sweep.
func BenchmarkSweepNoneDue(b *testing.B) {
	for _, parked := range []int{0, 1000, 1_000_000} {
		b.Run(fmt.Sprintf("parked=%d", parked), func(b *testing.B) {
			clock := waitlist.NewFakeClock(time.Unix(0, 0))
			l := waitlist.New[uint64](waitlist.Options{Clock: clock, ManualSweep: true})
			for i := range parked {
				_ = l.Add(uint64(i), kit.MajorityOf3, ignore, waitlist.Timeout(1000*time.Hour+time.Duration(i*7919%1000)*time.Second))
			}
			worst := time.Duration(0)
			for b.Loop() {
				clock.Advance(time.Millisecond)
				begin := time.Now()
				if l.Sweep() != 0 {
					b.Fatal("Sweep expired a request that was not due")
				}
				worst = max(worst, time.Since(begin))
			}
			b.ReportMetric(float64(worst.Microseconds()), "worst-µs")
			l.Close()
		})
	}
}

// BenchmarkSweepAllDue expires all entries in one sweep, and reports the time per entry.
func BenchmarkSweepAllDue(b *testing.B) {
	for _, parked := range []int{1000, 1_000_000} {
		b.Run(fmt.Sprintf("parked=%d", parked), func(b *testing.B) {
			clock := waitlist.NewFakeClock(time.Unix(0, 0))
			l := waitlist.New[uint64](waitlist.Options{Clock: clock, ManualSweep: true})
			var spent time.Duration
			for b.Loop() {
				for i := range parked {
					_ = l.Add(uint64(i), kit.MajorityOf3, ignore, waitlist.Timeout(time.Second))
				}
				clock.Advance(time.Second)
				begin := time.Now()
				if l.Sweep() != parked {
					b.Fatal("Sweep did not expire every request")
				}
				spent += time.Since(begin)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(spent.Nanoseconds())/float64(b.N)/float64(parked), "ns/entry")
		})
	}
}

// BenchmarkDrain ends a million requests one by one, oldest first, and reports the time of the
// slowest.
func BenchmarkDrain(b *testing.B) {
	const parked = 1_000_000
	drain := func(b *testing.B, add func(key uint64) error, end func(key uint64) bool) {
		var longest time.Duration
		for first := uint64(1); b.Loop(); first += parked {
			for i := range uint64(parked) {
				_ = add(first + i)
			}
			kit.HeapInUse() // its garbage collections empty the pools, as a long peak would
			for i := range uint64(parked) {
				begin := time.Now()
				if !end(first + i) {
					b.Fatal("the request did not end:", first+i)
				}
				longest = max(longest, time.Since(begin))
			}
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(longest.Seconds()*1000, "ms/longest")
	}
	b.Run("list=one-shard", func(b *testing.B) {
		l := parkedList(b, 0, waitlist.Options{Shards: 1})
		drain(b,
			func(key uint64) error { return l.Add(key, kit.MajorityOf3, ignore) },
			func(key uint64) bool { l.Ack(key, 1); return l.Ack(key, 2) == waitlist.AckDecided })
	})
	b.Run("list=watermark", func(b *testing.B) {
		w := waitlist.NewWatermarkList(uint64(0), waitlist.Options{Timeout: time.Hour})
		defer w.Close()
		drain(b,
			func(index uint64) error { return w.Add(index, ignore) },
			func(index uint64) bool { return w.Advance(index) == 1 })
	})
}

// BenchmarkEndAll ends all requests of a WatermarkList in one call. Advance is the baseline for
// FailAll and Truncate, which keep the same order.
func BenchmarkEndAll(b *testing.B) {
	type list = waitlist.WatermarkList[int]
	run := func(name string, indexes []int, endAll func(*list)) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				w := waitlist.NewWatermarkList(-1, waitlist.Options{Timeout: waitlist.Forever})
				kit.ParkAt(b, w, kit.Ignore, indexes...)
				runtime.GC()
				b.StartTimer()
				endAll(w)
				if w.Len() > 0 {
					b.Fatal("some requests are still parked")
				}
			}
		})
	}
	for _, parked := range []int{100_000, 1_000_000} {
		for _, order := range []string{"ascending", "random"} {
			indexes := rand.New(rand.NewPCG(1, 2)).Perm(parked)
			if order == "ascending" {
				slices.Sort(indexes)
			}
			prefix := fmt.Sprintf("parked=%d/order=%s/by=", parked, order)
			run(prefix+"Advance", indexes, func(w *list) { w.Advance(parked) })
			run(prefix+"FailAll", indexes, func(w *list) { w.FailAll(nil) })
			run(prefix+"Truncate", indexes, func(w *list) { _, _ = w.Truncate(0, nil) })
		}
	}
}

// BenchmarkOldest searches a million requests on a WatermarkList. The list has been partly drained
// and refilled, so the requests are no longer stored in order of age.
func BenchmarkOldest(b *testing.B) {
	const parked, refill = 1_000_000, 400_000
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	w := waitlist.NewWatermarkList(uint64(0), waitlist.Options{Timeout: time.Hour, Clock: clock, ManualSweep: true})
	defer w.Close()
	var watermark uint64
	for last := range uint64(parked + 2*refill) {
		if last == watermark+parked {
			watermark += refill
			w.Advance(watermark)
		}
		clock.Advance(time.Microsecond)
		_ = w.Add(last+1, ignore)
	}
	for _, n := range []int{1, 50} {
		b.Run(fmt.Sprintf("n=%d", n), func(b *testing.B) {
			for b.Loop() {
				if key := w.Oldest(n)[n-1].Key; key != watermark+uint64(n) {
					b.Fatal("Oldest returned the wrong index:", key)
				}
			}
		})
	}
}

// BenchmarkOutstanding iterates over the messages of all parked requests. The baseline is All,
// which also visits each entry, but does not sort.
func BenchmarkOutstanding(b *testing.B) {
	for _, n := range []int{10_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprintf("parked=%d", n), func(b *testing.B) {
			l := parkedList(b, 0, waitlist.Options{})
			for key := range uint64(n) {
				assert.NoError(b, l.Add(key, kit.MajorityOf3, ignore, waitlist.Message(l)))
			}
			b.Run("method=Outstanding", func(b *testing.B) {
				for b.Loop() {
					for range l.Outstanding(1) {
					}
				}
			})
			b.Run("method=All", func(b *testing.B) {
				for b.Loop() {
					for range l.All() {
					}
				}
			})
		})
	}
}

// BenchmarkCatchUp overflows the backlog of an Outbox loop, and lets the loop catch up. The time
// must not grow with the number of older messages that are still parked.
func BenchmarkCatchUp(b *testing.B) {
	const backlog = 1000
	for _, older := range []uint64{0, 100_000, 1_000_000} {
		b.Run(fmt.Sprintf("older=%d", older), func(b *testing.B) {
			l, key := parkedList(b, 0, waitlist.Options{MaxBacklog: backlog}), uint64(0)
			next, stop := iter.Pull(waitlist.Outbox[string](b.Context(), l, 3))
			defer stop()
			send := func(n uint64) {
				for range n {
					key++
					assert.NoError(b, l.Add(key, kit.MajorityOf3, ignore, waitlist.Message("m")))
				}
				for n > 0 {
					batch, _ := next()
					n -= uint64(len(batch))
				}
			}
			send(older)
			for b.Loop() {
				send(2 * backlog)
				for i := range uint64(2 * backlog) {
					l.Complete(key-i, nil)
				}
			}
		})
	}
}

func TestRequest_StaysWithinItsAllocationLimitWithEachFeature(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("the race detector changes allocation counts")
	}
	for _, w := range workloads {
		t.Run(w.name, func(t *testing.T) {
			request := w.warmUp(t)
			// AllocsPerRun rounds its average down, so measure many requests in one run, and
			// divide.
			const requests = 10_000
			allocs := testing.AllocsPerRun(1, func() {
				for range requests {
					request()
				}
			})
			// The margin is for shards that grow and shrink as their share of the keys varies.
			assert.LessOrEqual(t, allocs/requests, w.maxAllocs+0.1)
		})
	}
}

func TestAdd_RepeatedBurstsAllocateNothing(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("the race detector changes allocation counts")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a sync.Pool allocates after each collection
	// Each processor has its own part of a pool, so warm up on one processor, as AllocsPerRun does.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for _, shape := range bursts {
		burst := shape.start(t, shape.size)
		for range 5 {
			burst()
		}
		assert.Zero(t, testing.AllocsPerRun(10, burst), "%s of %d", shape.name, shape.size)
	}
}

// Copying the set of down peers on each call would allocate in proportion to its size.
func TestPeerDown_AllocationsDoNotGrowWithTheNumberOfDownPeers(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("the race detector changes allocation counts")
	}
	perPeer := func(peers int) (allocs, bytes float64) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		markPeersDown(peers)
		runtime.ReadMemStats(&after)
		n := float64(peers)
		return float64(after.Mallocs-before.Mallocs) / n, float64(after.TotalAlloc-before.TotalAlloc) / n
	}
	fewAllocs, fewBytes := perPeer(1000)
	manyAllocs, manyBytes := perPeer(10_000)
	assert.Less(t, manyAllocs, 2*fewAllocs)
	assert.Less(t, manyBytes, 2*fewBytes)
}
