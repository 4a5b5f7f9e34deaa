package waitlist

import (
	"cmp"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/waitlist-go/waitlist/internal/fifo"
	"github.com/waitlist-go/waitlist/internal/peermap"
	"github.com/waitlist-go/waitlist/internal/sendq"
	"github.com/waitlist-go/waitlist/internal/store"
	"github.com/waitlist-go/waitlist/internal/timer"
)

// engine is the part that both kinds of list share. A list adds only how an entry is found, and
// what decides the entry.
//
// Every operation that can end a request has the same shape:
//
//	b := batch{engine}
//	lock a shard
//	find the entry, and change it       respond, for an ack or a nack
//	if that decides it: endLocked(&b)   removes it, and queues its callbacks in b
//	unlock the shard
//	b.finish()                          wakes Waits and runs callbacks
//
// The shard's lock decides which operation ends a request, so the request ends exactly once. User
// code runs only after the unlock.
//
// Lock order: the timer, closing.mu, Session.claim or an outbox, then a shard, then a session, the
// queues or the links. On a FakeClock the timer comes after the shard instead: see expectLocked.
// Only rejectNew locks two shards, and nothing locks two sessions.
type engine[K comparable] struct {
	// Immutable.
	opts   Options // Timeout and the limits of Outbox have their defaults applied
	shards []*shard[K]
	pools  *pools[K]
	names  *peerNames // nil without Options.PeerName

	// down is read under a shard's lock. A verdict therefore either sees a change to down, or is
	// complete by the time PeerDown or PeerUp has locked that shard.
	down atomic.Pointer[peermap.Down]

	timer   timer.Timer
	closing closing
	queues  sendq.Queues // of the Outbox loops

	// holders is progress.holders on a WatermarkList, and is guarded by the lock of its one shard.
	holders func(K) holding

	inUse    atomic.Int64   // capacity in use; counted only if there is a limit
	rejected *atomic.Uint64 // allocated by itself: see seam.Life
	panics   atomic.Uint64
}

// shard is a part of a list with a lock of its own.
type shard[K comparable] struct {
	engine *engine[K]

	mu       sync.Mutex
	returned atomic.Uint64 // calls that have returned; counted without mu

	// Written under mu and read without it.
	closed  atomic.Bool  // new requests are rejected
	soonest atomic.Int64 // no entry is due before this; only a sweep raises it

	// Guarded by mu.
	entries store.Store[K, entry[K]]
	counters
	totals        peermap.Totals // with Options.TrackPeers
	newestMessage *extra[K]      // see message
}

// counters are a shard's part of Stats.
type counters struct {
	parked  int
	calls   uint64 // claimed so far; see shard.returned
	unknown uint64
	ended   [numEnds - 1]uint64 // by End, minus 1

	settling, retained                               int32
	joined, reminded, duplicates, notMembers, beyond uint64
}

func (c *counters) countState(of state, delta int32) {
	switch of {
	case settling:
		c.settling += delta
	case abandoned, retained:
		c.retained += delta
	}
}

func (eng *engine[K]) init(opts Options, shards int) {
	opts.Timeout = cmp.Or(opts.Timeout, defaultTimeout)
	opts.MaxBacklog = cmp.Or(opts.MaxBacklog, defaultBacklog)
	opts.MaxBacklogBytes = cmp.Or(opts.MaxBacklogBytes, defaultBacklogBytes)
	opts.MaxBatchBytes = cmp.Or(opts.MaxBatchBytes, defaultBatchBytes)
	eng.opts, eng.pools, eng.shards = opts, poolsFor[K](), make([]*shard[K], shards)
	eng.rejected = new(atomic.Uint64)
	if opts.PeerName != nil {
		eng.names = &peerNames{user: opts.PeerName}
	}
	for i := range eng.shards {
		eng.shards[i] = &shard[K]{engine: eng}
		eng.shards[i].entries.Pool = &eng.pools.entries
	}
	eng.closing.undrained.Store(int32(shards))
	eng.timer.Init(sourceOf(opts.Clock), opts.SweepInterval, eng.fire)
	if opts.ManualSweep {
		eng.timer.Stop()
	}
}

const uninitialized = "waitlist: this list was not made by New or NewWatermarkList"

// checked returns eng, and panics if the list is a zero value.
func (eng *engine[K]) checked() *engine[K] {
	if eng.shards == nil {
		panic(uninitialized)
	}
	return eng
}

// compactAndUnlock unlocks a shard from which entries may have been removed. Entries move only here
// and in detachLocked, so a store.Ref is valid until the shard is unlocked or detachLocked runs.
// To find an entry again after that, keep its waiter, its extra or its store.ID.
func (s *shard[K]) compactAndUnlock() {
	if s.entries.Sparse() {
		s.entries.Compact((*entry[K]).moved)
	}
	s.mu.Unlock()
}

// eachShard calls visit with each shard locked in turn.
func (eng *engine[K]) eachShard(visit func(*shard[K])) {
	for _, s := range eng.shards {
		s.mu.Lock()
		visit(s)
		s.compactAndUnlock()
	}
}

// reserve takes one unit of capacity, and reports false if none is left. It never raises inUse
// above the limit, even briefly, because that could reject other requests while there is room.
func (eng *engine[K]) reserve() bool {
	if eng.opts.Capacity == 0 {
		return true
	}
	for {
		n := eng.inUse.Load()
		if n >= int64(eng.opts.Capacity) {
			return false
		}
		if eng.inUse.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (eng *engine[K]) unreserve(n int) {
	if eng.opts.Capacity > 0 && n > 0 {
		eng.inUse.Add(-int64(n))
	}
}

// reject counts a rejected request, and returns err.
func (eng *engine[K]) reject(err error) error {
	eng.rejected.Add(1)
	return err
}

// pools recycle per-request state. All lists of one key type share them, since a broker may have
// thousands of lists.
type pools[K comparable] struct {
	entries     store.Pool[K, entry[K]]
	calls       fifo.Pool[call[K]]
	backlogs    fifo.Pool[queuedCall[K]]
	extras      pool[extra[K]]
	handoffs    pool[handoff[K]]
	settlements pool[settlement]
	waiters     pool[waiter[K]]
	callers     pool[blockedCaller[K]]
}

var poolsByKeyType sync.Map

func poolsFor[K comparable]() *pools[K] {
	p, ok := poolsByKeyType.Load(reflect.TypeFor[K]())
	if !ok {
		p, _ = poolsByKeyType.LoadOrStore(reflect.TypeFor[K](), new(pools[K]))
	}
	return p.(*pools[K])
}

// pool is a typed sync.Pool. Clear a value before putting it back. The exception is a handoff,
// which must keep its ticket numbers, or an old ticket would become valid again.
type pool[T any] struct{ values sync.Pool }

func (p *pool[T]) get() *T {
	if v, ok := p.values.Get().(*T); ok {
		return v
	}
	return new(T)
}

func (p *pool[T]) put(v *T) { p.values.Put(v) }

// endAll ends every parked entry. With EndClosed, settling entries settle too.
func (eng *engine[K]) endAll(end End, err error) int {
	b := batch[K]{engine: eng, err: err}
	eng.eachShard(func(s *shard[K]) {
		if s.entries.Ordered() { // a WatermarkList promises the order, and has only parked entries
			s.entries.From(0, func(ref store.Ref) { s.endLocked(&b, ref, verdict{end: end}) })
			return
		}
		for ref, e := range s.entries.All() {
			v := s.verdictLocked(end)
			if e.parked() {
				s.endLocked(&b, ref, v)
			} else if end == EndClosed {
				s.settleLocked(&b, ref, v.down)
			}
		}
	})
	return b.finish()
}
