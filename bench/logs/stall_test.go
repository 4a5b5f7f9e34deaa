package logs

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/pkg/v3/wait"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/raftwait"
)

// stall is a scene in which the disk of one log stops for a while, in virtual time. Writes arrive
// at random times, and each caller tries three times.
type stall struct {
	name           string
	rate, capacity float64 // writes a second
	roundTrip      time.Duration
	lasts          time.Duration
}

const (
	stallBegins = 2 * time.Second
	sceneEnds   = 40 * time.Second
	deadline    = time.Second // of each try
)

// damage is what a stall has cost.
type damage struct {
	failed      int           // callers whose tries have all failed
	lastFailure time.Duration // when the last of those callers began, counted from the stall's start
}

func (d damage) recovered() bool { return d.lastFailure < sceneEnds-stallBegins-time.Second }

func (s stall) play(log replica) (d damage) {
	start := time.Now()
	var mu sync.Mutex // guards d and the disk
	var diskFree time.Time
	var running sync.WaitGroup
	raft := &raftLog{replica: log}
	raft.Observe(raftwait.State{Term: 1, Leader: 1})
	submit := func(_ context.Context, id uint64) error {
		mu.Lock()
		defer mu.Unlock()
		diskFree = time.Now().Add(max(time.Until(diskFree), 0) + time.Duration(float64(time.Second)/s.capacity))
		applied := diskFree.Add(s.roundTrip)
		running.Go(func() {
			time.Sleep(time.Until(applied))
			raft.apply(id)
		})
		return nil
	}
	time.AfterFunc(stallBegins, func() {
		mu.Lock()
		defer mu.Unlock()
		diskFree = time.Now().Add(max(time.Until(diskFree), 0) + s.lasts)
	})

	rng := rand.New(rand.NewPCG(1, 0))
	for time.Since(start) < sceneEnds {
		began := time.Since(start)
		running.Go(func() {
			if !writeWithRetries(log, submit) {
				mu.Lock()
				defer mu.Unlock()
				d.failed++
				d.lastFailure = max(d.lastFailure, began-stallBegins)
			}
		})
		time.Sleep(time.Duration(rng.ExpFloat64() / s.rate * float64(time.Second)))
	}
	running.Wait()
	return d
}

func writeWithRetries(log replica, submit func(context.Context, uint64) error) (ok bool) {
	for range 3 {
		ctx, cancel := context.WithTimeout(context.Background(), deadline)
		_, err := log.Propose(ctx, submit)
		cancel()
		if err == nil {
			return true
		}
		time.Sleep(50 * time.Millisecond)
	}
	return false
}

// TestRaftwait_RecoversFromAStall prints the table of RESULTS.md if it runs with -v.
func TestRaftwait_RecoversFromAStall(t *testing.T) {
	const ms = time.Millisecond
	for _, s := range []stall{
		{"half load, 2 s", 100, 200, 2 * ms, 2 * time.Second},
		{"half load, 10 s", 100, 200, 2 * ms, 10 * time.Second},
		{"a tenth of the capacity, 2 s", 100, 1000, 2 * ms, 2 * time.Second},
		{"a distant log, 2 s", 2000, 100_000, 150 * ms, 2 * time.Second},
	} {
		peak := 2 * s.rate // the R of the formula of MaxWrites
		limit := max(peak*deadline.Seconds()/4, 1.5*peak*s.roundTrip.Seconds()+10)
		for _, impl := range []struct {
			name string
			opts raftwait.Options
		}{
			{name: "etcd"},
			{name: "raftwait"},
			{"MaxWrites", raftwait.Options{Timeout: 2 * deadline, MaxWrites: int(limit)}},
		} {
			synctest.Test(t, func(t *testing.T) {
				host := raftwait.NewHost[uint64](impl.opts)
				defer host.Close()
				var log replica = host.Open("shard", 1, 0)
				if impl.name == "etcd" {
					log = (&etcdHost{byID: wait.New()}).open()
				}
				d := s.play(log)
				t.Logf("%s, %s: %d callers failed, the last began after %.1f s, recovered: %t",
					s.name, impl.name, d.failed, d.lastFailure.Seconds(), d.recovered())
				assert.True(t, d.recovered() || impl.name == "etcd", "%s, %s", s.name, impl.name)
			})
		}
	}
}

// BenchmarkRaftJam parks many writes at once, and then ends them all. It reports the time of one
// write. Without a jam, Raft gets each write at once, and applies none until all are parked.
func BenchmarkRaftJam(b *testing.B) {
	for _, size := range []struct{ writes, logs int }{{1000, 200}, {10_000, 2000}, {100_000, 20_000}, {100_000, 1}} {
		for _, scene := range []string{"noJam", "released", "callersLeave"} {
			b.Run(fmt.Sprintf("writes=%d/logs=%d/%s", size.writes, size.logs, scene), func(b *testing.B) {
				for range b.N {
					parkAndEnd(b, size.writes, size.logs, scene)
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*size.writes), "ns/write")
			})
		}
	}
}

func parkAndEnd(b *testing.B, writes, logs int, scene string) {
	b.StopTimer()
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	host := raftwait.NewHost[uint64](raftwait.Options{Clock: clock})
	defer host.Close()
	n := &node{queue: make(chan message, writes), open: func() replica { return host.Open("shard", 1, firstIndex) }}
	n.makeLogs(logs)
	n.openAll()
	if scene != "noJam" {
		n.jam(clock)
	}
	list := host.Lists()[0]
	lost := list.Len()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	b.StartTimer()

	var callers sync.WaitGroup
	for i := range writes {
		callers.Go(func() {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			c := newCaller(n.queue, 0)
			c.log = &n.logs[i%logs]
			_, _ = c.log.Propose(ctx, c.submit)
		})
	}
	for list.Len() < lost+writes {
		runtime.Gosched()
	}
	clock.Advance(5 * time.Second) // for the probes
	require.Equal(b, scene != "noJam", len(n.queue) < writes/10, "whether the writes are held")
	if scene == "callersLeave" {
		cancel()
	} else {
		for range writes {
			m := <-n.queue
			m.log.apply(m.value)
		}
	}
	callers.Wait()
}

// jam has callers leave writes that Raft has lost, until every log has missed in a jam.
func (n *node) jam(clock *waitlist.FakeClock) {
	misses := max(len(n.logs), 100)
	for i := range misses {
		ctx, cancel := context.WithCancel(context.Background())
		_, _ = n.logs[i%len(n.logs)].Propose(ctx, func(context.Context, uint64) error {
			if i == misses-1 { // only misses that go on for some time begin a jam
				clock.Advance(time.Second)
			}
			cancel()
			return nil
		})
	}
}
