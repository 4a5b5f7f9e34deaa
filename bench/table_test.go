package bench

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/bench/baselines"
)

const (
	timeout = time.Hour
	million = 1_000_000
)

var majority = waitlist.Majority(1, 2, 3)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// A table parks bare requests. Every implementation pays for one indirect call per operation.
type table struct {
	add   func(key uint64) <-chan any // returns nil if the outcome goes to the callback
	ack   func(key, peer uint64)
	sweep func()
	close func()
}

// A tableImpl opens a table on the given clock, or on the system clock if that is nil.
type tableImpl struct {
	name string
	open func(*manualClock, baselines.Done) table
}

var (
	expiringTables = []tableImpl{{"waitlist", openWaitlist}, {"Minimal", openMinimal}, {"xsync", openXsync}}
	tables         = append(expiringTables, tableImpl{"etcd", openEtcd})

	// A server has to know where to reply, so in these tables each request has a closure or a
	// channel of its own. In the other tables, only etcd pays for that.
	closureTables = []tableImpl{{"waitlist", openWaitlistWithClosures}, {"etcd", openEtcd}}
)

// manualClock stands in for waitlist.FakeClock, which takes a lock to tell the time.
type manualClock struct{ elapsed time.Duration }

func (c *manualClock) Now() time.Time { return time.Unix(0, int64(c.elapsed)) }

func (c *manualClock) AfterFunc(time.Duration, func()) waitlist.Timer {
	panic("a list with ManualSweep sets no timer")
}

func (c *manualClock) forBaseline() baselines.Clock {
	if c == nil {
		return baselines.SystemClock
	}
	return func() time.Duration { return c.elapsed }
}

func (c *manualClock) options() waitlist.Options {
	if c == nil {
		return waitlist.Options{Timeout: timeout}
	}
	return waitlist.Options{Timeout: timeout, Clock: c, ManualSweep: true}
}

func openWaitlist(clock *manualClock, done baselines.Done) table {
	l := waitlist.New[uint64](clock.options())
	callback := func(out waitlist.Outcome[uint64]) { done(out.Key, out.Err == nil) }
	return tableOf(l, func(key uint64) <-chan any { must(l.Add(key, majority, callback)); return nil })
}

func openWaitlistWithClosures(clock *manualClock, done baselines.Done) table {
	l := waitlist.New[uint64](clock.options())
	return tableOf(l, func(key uint64) <-chan any {
		must(l.Add(key, majority, func(out waitlist.Outcome[uint64]) { done(key, out.Err == nil) }))
		return nil
	})
}

func tableOf(l *waitlist.WaitingList[uint64], add func(key uint64) <-chan any) table {
	return table{
		add:   add,
		ack:   func(key, peer uint64) { l.Ack(key, waitlist.PeerID(peer)) },
		sweep: func() { l.Sweep() },
		close: func() { must(l.Close()) },
	}
}

func openMinimal(clock *manualClock, done baselines.Done) table {
	m := baselines.NewMinimal(clock.forBaseline(), timeout)
	return table{func(key uint64) <-chan any { m.Add(key, done); return nil }, m.Ack, m.Sweep, func() {}}
}

func openXsync(clock *manualClock, done baselines.Done) table {
	x := baselines.NewXsync(clock.forBaseline(), timeout)
	return table{func(key uint64) <-chan any { x.Add(key, done); return nil }, x.Ack, x.Sweep, func() {}}
}

func openEtcd(*manualClock, baselines.Done) table {
	e := baselines.NewEtcd()
	return table{add: e.Add, ack: e.Ack, close: func() {}}
}

// ackAll sends the two acks that make the quorum, and a late third.
func ackAll(ack func(key, peer uint64), key uint64) {
	ack(key, 1)
	ack(key, 2)
	ack(key, 3)
}

// Random adds, acks and sweeps end the same requests at the same steps as in the library.
func TestTablesAgree(t *testing.T) {
	type end struct {
		step int
		ok   bool
	}
	replay := func(impl tableImpl) map[uint64]end {
		ends, step, counts := map[uint64]end{}, 0, map[bool]int{}
		clock, random := new(manualClock), rand.New(rand.NewPCG(1, 2))
		tab := impl.open(clock, func(key uint64, ok bool) {
			require.Zero(t, ends[key], "%s ended %d twice", impl.name, key)
			ends[key] = end{step, ok}
			counts[ok]++
		})
		defer tab.close()
		for step = 1; step <= 2000; step++ {
			tab.add(uint64(step))
			for range 3 {
				tab.ack(uint64(step-random.IntN(200)), 1+random.Uint64N(3))
			}
			clock.elapsed += timeout / 150
			tab.sweep()
		}
		clock.elapsed += timeout
		tab.sweep()
		require.Len(t, ends, 2000)
		require.Greater(t, min(counts[true], counts[false]), 500)
		return ends
	}
	want := replay(expiringTables[0])
	for _, impl := range expiringTables[1:] {
		require.Equal(t, want, replay(impl), impl.name)
	}
}
