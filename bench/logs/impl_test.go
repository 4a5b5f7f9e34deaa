package logs

import (
	"slices"
	"sync"

	"go.etcd.io/etcd/pkg/v3/wait"
	"go.etcd.io/raft/v3/tracker"

	"github.com/waitlist-go/waitlist"
)

// leader is the requests and acks of one log in one term, under a majority.
type leader interface {
	park(index int64)                            // appends an entry, and parks its request
	ack(first, last int64, peer waitlist.PeerID) // for the entries from first to last
	parked() int
	close()
}

// An impl begins a term. If it has a list, it takes the options from h, and has h watch the list.
type impl func(h *host, members []waitlist.PeerID) leader

var impls = map[string]impl{"watermark": newWatermark, "keyed": newKeyed, "etcd": newEtcd, "slice": newSlice}

func drop(waitlist.Outcome[int64]) {}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

type watermark struct {
	list *waitlist.WatermarkList[int64]
}

func newWatermark(h *host, members []waitlist.PeerID) leader {
	list := waitlist.NewWatermarkList[int64](0, h.options(waitlist.Options{}))
	list.Appended(0)
	_, err := list.SetQuorum(waitlist.Majority(members...), nil)
	must(err)
	h.watch(list)
	return watermark{list}
}

func (w watermark) park(index int64) {
	must(w.list.Add(index, drop))
	w.list.Appended(index)
}

func (w watermark) ack(_, last int64, peer waitlist.PeerID) { w.list.Ack(last, peer) }
func (w watermark) parked() int                             { return w.list.Len() }
func (w watermark) close()                                  { must(w.list.Close()) }

// keyed gives each log a WaitingList that tracks its peers.
type keyed struct {
	list   *waitlist.WaitingList[int64]
	quorum waitlist.Quorum
}

func newKeyed(h *host, members []waitlist.PeerID) leader {
	list := waitlist.New[int64](h.options(waitlist.Options{Shards: 1, TrackPeers: true}))
	h.watch(list)
	return &keyed{list, waitlist.Majority(members...)}
}

func (k *keyed) park(index int64) { must(k.list.Add(index, k.quorum, drop)) }
func (k *keyed) parked() int      { return k.list.Len() }
func (k *keyed) close()           { must(k.list.Close()) }

func (k *keyed) ack(first, last int64, peer waitlist.PeerID) {
	for index := first; index <= last; index++ {
		k.list.Ack(index, peer)
	}
}

// etcd counts acks with raft's tracker, and parks requests in etcd's WaitTime.
type etcd struct {
	mu        sync.Mutex
	progress  tracker.ProgressTracker
	waits     wait.WaitTime
	last      int64
	committed uint64
}

func newEtcd(_ *host, members []waitlist.PeerID) leader {
	e := &etcd{progress: tracker.MakeProgressTracker(256, 0), waits: wait.NewTimeList()}
	for _, peer := range members {
		e.progress.Voters[0][uint64(peer)] = struct{}{}
		e.progress.Progress[uint64(peer)] = &tracker.Progress{Next: 1, Inflights: tracker.NewInflights(256, 0)}
	}
	return e
}

func (e *etcd) park(index int64) { e.waits.Wait(uint64(index)); e.last = index }
func (e *etcd) parked() int      { return int(e.last) - int(e.committed) }
func (e *etcd) close()           { e.waits.Trigger(uint64(e.last)) }

func (e *etcd) ack(_, last int64, peer waitlist.PeerID) {
	e.mu.Lock()
	e.progress.Progress[uint64(peer)].MaybeUpdate(uint64(last))
	committed := e.progress.Committed()
	e.committed = committed
	e.mu.Unlock()
	e.waits.Trigger(committed)
}

// slice is written by hand: a match for each member, and the requests in the order of the log.
type slice struct {
	mu       sync.Mutex
	members  []waitlist.PeerID
	match    []int64
	requests []request
}

type request struct {
	index int64
	done  func(error)
}

func newSlice(_ *host, members []waitlist.PeerID) leader {
	return &slice{members: slices.Clone(members), match: make([]int64, len(members))}
}

func (s *slice) park(index int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, request{index, func(error) {}})
}

func (s *slice) ack(_, last int64, peer waitlist.PeerID) {
	s.mu.Lock()
	s.match[slices.Index(s.members, peer)] = last
	sorted := append(make([]int64, 0, 8), s.match...)
	slices.Sort(sorted)
	s.mu.Unlock()
	s.end(sorted[(len(sorted)-1)/2], nil)
}

// end ends the requests up to an index.
func (s *slice) end(upTo int64, err error) {
	s.mu.Lock()
	n := 0
	for n < len(s.requests) && s.requests[n].index <= upTo {
		n++
	}
	ended := slices.Clone(s.requests[:n])
	s.requests = slices.Delete(s.requests, 0, n)
	s.mu.Unlock()
	for _, r := range ended {
		r.done(err)
	}
}

func (s *slice) parked() int { return len(s.requests) }
func (s *slice) close()      { s.end(1<<62, waitlist.ErrClosed) }
