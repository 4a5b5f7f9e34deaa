package recipes

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

var seeds = flag.Int("seeds", 0, "how many seeds each simulation runs (default 20, or 200 with WAITLIST_FULL=1)")

// TestMain uses one processor under the race detector. Each dial of bufconn creates timers that are
// already due, and Go 1.26.8 can crash there if two processors run such timers in one bubble.
func TestMain(m *testing.M) {
	if quick.UnderRace() {
		runtime.GOMAXPROCS(1)
	}
	m.Run()
}

// All times are virtual.
const (
	timeout    = time.Second     // of a request
	faultsLast = 6 * time.Second // from the start of a run
	recovery   = 5 * time.Second // outlasts every late message, lease and backoff
)

var (
	five   = []string{"a", "b", "c", "d", "e"}
	three  = five[:3]
	roster = waitlist.NewRoster(five...)
	quiet  = slog.New(slog.DiscardHandler)
)

// world is one run of a simulation: faults for a while, and then none. Its seed decides the faults, but not the order of
// goroutines that wake at the same instant, so a failure may need -count to repeat.
type world struct {
	*testing.T
	ctx       context.Context // ends with the scenario
	start     time.Time
	faultRate float64
	pauses    map[string][]pause        // by peer
	servers   map[string]*finite.Server // by peer
	buffered  int                       // how many frames a connection holds for its peer
	lastID    atomic.Uint64

	mu  sync.Mutex
	rng *rand.Rand
}

type pause struct{ from, to time.Duration }

// simulate runs a scenario once for each seed. A goroutine that it leaves blocked fails the test.
func simulate(t *testing.T, scenario func(*world)) { simulateSeeds(t, quick.Sized(200, 20), scenario) }

func simulateSeeds(t *testing.T, byDefault int, scenario func(*world)) {
	t.Parallel()
	for seed := 0; seed < cmp.Or(*seeds, byDefault) && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { runWorld(t, uint64(seed), scenario) })
	}
}

func runWorld(t *testing.T, seed uint64, scenario func(*world)) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer time.Sleep(time.Hour) // for the messages in flight
		defer cancel()
		scenario(newWorld(ctx, t, seed))
	})
}

func newWorld(ctx context.Context, t *testing.T, seed uint64) *world {
	w := &world{T: t, ctx: ctx, start: time.Now(), rng: rand.New(rand.NewPCG(seed, 0)), pauses: map[string][]pause{}}
	w.faultRate = 0.2 * w.rng.Float64()
	w.servers, w.buffered = map[string]*finite.Server{}, []int{shallowBuffer, deepBuffer}[w.intN(2)]
	for _, peer := range five {
		w.servers[peer] = finite.NewServer(1 / w.upTo(10*time.Millisecond).Seconds())
		for range w.intN(3) {
			from := w.upTo(faultsLast)
			w.pauses[peer] = append(w.pauses[peer], pause{from, min(from+w.upTo(4*timeout), faultsLast)})
		}
	}
	return w
}

func (w *world) now() time.Duration { return time.Since(w.start) }
func (w *world) faulty() bool       { return w.now() < faultsLast }

func (w *world) intN(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rng.IntN(n)
}

// upTo returns a positive duration.
func (w *world) upTo(d time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return 1 + time.Duration(w.rng.Int64N(int64(d)))
}

// fault reports whether something goes wrong now.
func (w *world) fault() bool { return w.faulty() && float64(w.intN(1000)) < 1000*w.faultRate }

// sleep reports whether the scenario is still running.
func (w *world) sleep(d time.Duration) bool {
	time.Sleep(d)
	return w.ctx.Err() == nil
}

// options are those of a list that is sometimes full.
func (w *world) options() waitlist.Options {
	return waitlist.Options{Timeout: timeout, Capacity: 2 + w.intN(8), MaxBacklog: 1 + w.intN(4), Shards: 2}
}

func (w *world) group() *fanout.Group[string] {
	return fanout.New[string](fanout.Config{Options: w.options(), MaxStragglers: 2 + w.intN(20), MaxInFlight: w.intN(8), PreferOutage: true})
}

// newRow returns a row with a value and a version of its own.
func (w *world) newRow() row {
	version := w.lastID.Add(1)
	return row{"k", fmt.Sprint("v", version), version}
}

// clients calls op from four clients while faults last, with contexts that often end early. op checks safety. After the
// faults, it checks progress: each client in turn calls op, which must succeed.
func (w *world) clients(op func(ctx context.Context, client int) error) {
	const clients = 4
	var wg sync.WaitGroup
	for client := range clients {
		wg.Go(func() {
			for w.sleep(w.upTo(timeout/4)) && w.faulty() {
				ctx, cancel := context.WithTimeout(w.ctx, w.upTo(2*timeout))
				if w.fault() {
					time.AfterFunc(w.upTo(10*time.Millisecond), cancel)
				}
				_ = op(ctx, client) // any request may fail
				cancel()
			}
		})
	}
	wg.Wait()
	time.Sleep(faultsLast + recovery - w.now())
	for client := range clients {
		ctx, cancel := context.WithTimeout(w.ctx, timeout)
		assert.NoError(w, op(ctx, client), "no progress after the faults")
		cancel()
		time.Sleep(timeout / 10)
	}
}

// locked is a value that goroutines share.
type locked[T any] struct {
	mu sync.Mutex
	v  T
}

func (l *locked[T]) with(f func(*T)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(&l.v)
}

// set is safe for concurrent use.
type set[T comparable] struct{ m sync.Map }

// add reports whether v is new.
func (s *set[T]) add(v T) bool {
	_, had := s.m.Swap(v, nil)
	return !had
}

func (s *set[T]) remove(v T) { s.m.Delete(v) }

func (s *set[T]) has(v T) bool {
	_, ok := s.m.Load(v)
	return ok
}

// at is something that is true of a peer.
type at[T comparable] struct {
	peer string
	what T
}

// count returns at how many peers it is true.
func count[T comparable](s *set[at[T]], what T) (peers int) {
	for _, peer := range five {
		if s.has(at[T]{peer, what}) {
			peers++
		}
	}
	return peers
}
