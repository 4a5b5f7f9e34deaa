package waitlistprom_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/raftwait"
)

// raftScenes are the faults that one node of a Raft store sees through package raftwait.
func raftScenes() []scene {
	const (
		second = time.Second
		// These depend on the share of the requests that fail. They do not page.
		mayWarn = "RefusesRequests? RequestsTimeOut? RequestsFail?"
	)
	page := func(alsoCritical string) alerts {
		return pages("RequestsFindLogUnavailable "+alsoCritical, 135, mayWarn)
	}
	oneLog := func(fault func(*condition)) raftNode {
		return raftNode{fault: func(c *condition) {
			if c.log == 0 {
				fault(c)
			}
		}}
	}
	hungDisksCalledEvery := func(gap time.Duration) func(*condition) {
		return func(c *condition) { c.noQuorum, c.idle = true, c.since%gap >= second }
	}
	// busy has one log, whose disks store four writes in each tick. Its callers wait for a second.
	busy := func(writesPerTick int, stall time.Duration) raftNode {
		return raftNode{logs: 1, fault: func(c *condition) {
			c.storesPerTick, c.noQuorum, c.deadline = 4, c.since < stall, second
			c.moreWrites = writesPerTick
		}}
	}
	return []scene{
		{"Raft: a rolling restart", raftNode{fault: func(c *condition) {
			restarting := int(c.since/time.Minute) % 5 // this node is the last of five
			c.closed = restarting == 4 && c.since%time.Minute < 20*second
			c.leaderless = c.log%5 == restarting && c.since%time.Minute < 10*second
		}}, warns(mayWarn)},
		{"Raft: constant transfers, splits, moves and deletes", raftNode{fault: func(c *condition) {
			// The logs take turns, so that some log is always without a leader.
			age := (c.since + time.Duration(c.log)*2*second) % (40 * second)
			c.leaderless, c.closed, c.leader = age < 3*second || age > 35*second, age > 37*second, 1+uint64(age/(7*second))
		}}, warns(mayWarn)},
		{"Raft: one dead host of five", raftNode{fault: func(c *condition) { c.leaderless = c.log%5 == 0 && c.since < 10*second }}, quiet},
		{"Raft: a node has not been added yet", raftNode{fault: func(c *condition) { c.deleted, c.leaderless, c.idle = c.since < second, true, true }}, quiet},
		{"Raft: a learner waits for its snapshot", raftNode{fault: func(c *condition) { c.closed, c.applyHangs, c.idle = c.since < second, true, true }}, quiet},
		{"Raft: the disks stall for 10 s at half load", busy(2, 10*second), quiet},
		{"Raft: hedged reads", raftNode{fault: func(c *condition) { c.hedged = true }}, quiet},
		{"Raft: a shutdown", raftNode{fault: func(c *condition) { c.leaderless, c.shutDown, c.idle = true, c.since > 5*second, c.since > 10*second }}, quiet},

		{"Raft: two dead hosts of five", raftNode{fault: func(c *condition) { c.leaderless = c.log%10 < 3 }}, page("")},
		{"Raft: one log has no quorum", oneLog(func(c *condition) { c.noQuorum = true }), page("")},
		{"Raft: one idle log has no leader", oneLog(func(c *condition) { c.leaderless, c.idle = true, true }), page("")},
		{"Raft: an idle log reopens, and finds no leader", oneLog(func(c *condition) { c.closed, c.leaderless, c.idle = c.since < second, true, true }), page("")},
		{"Raft: a quiet log with hung disks gets a write every 20 s", oneLog(hungDisksCalledEvery(20 * second)), page("")},
		{"Raft: a stalled term begins every 30 s", oneLog(func(c *condition) { c.noQuorum, c.leader = true, 1+uint64(c.since/(30*second)) }), page("")},
		{"Raft: 200 logs stall on a limit of 50", raftNode{logs: 200, limit: 50, fault: func(c *condition) { c.noQuorum = true }},
			pages("RequestsFindLogUnavailable RefusesMostRequests RequestsTimeOut", 135, mayWarn)},
		{"Raft: an apply hangs", oneLog(func(c *condition) { c.applyHangs = true }), page("")},
		{"Raft: an apply hangs after a single write", oneLog(func(c *condition) { c.applyHangs, c.idle = true, c.since >= second }), page("")},
		{"Raft: an apply takes longer than the timeout", oneLog(func(c *condition) { c.applyTakes = 3 * second }), page("")},
		{"Raft: a log is slower than its callers' deadlines", oneLog(func(c *condition) { c.applyTakes, c.deadline = 800*ms, 500*ms }), page("")},
		{"Raft: a lasting overload", busy(6, 0), page("")},
		{"Raft: MaxUncommittedEntriesSize is reached", oneLog(func(c *condition) { c.drops = true }), page("")},

		// The limits that the docs state.
		{"Raft: a quiet log with hung disks gets a write a minute", oneLog(hungDisksCalledEvery(time.Minute)), warns(mayWarn)},
		{"Raft: this node is cut off", raftNode{fault: func(c *condition) { c.leaderless = true }}, page("RefusesMostRequests")},
		{"Raft: a log gets a request before it has been added", oneLog(func(c *condition) {
			c.deleted, c.leaderless, c.idle = c.since < second, true, c.since >= 2*second
		}), page("")},
	}
}

// A raftNode runs a model of Raft for each of its logs. Each gets a write and a read a second.
type raftNode struct {
	logs  int // by default 20
	limit int // of writes, and of reads
	fault func(*condition)
}

// A condition is how one log fares for a moment. It is healthy unless a fault changes it.
type condition struct {
	log   int
	since time.Duration // the fault began

	leader               uint64
	leaderless, noQuorum bool
	drops                bool   // Raft refuses proposals
	storesPerTick        uint64 // of entries; 0 means any number
	applyHangs           bool
	applyTakes           time.Duration
	closed               bool // the replica is not on this node
	deleted              bool // nor is its data, so it will open at index 0
	shutDown             bool // no replica is on this node, for good

	idle       bool
	moreWrites int  // in each tick
	hedged     bool // another node responds first to each read
	deadline   time.Duration
}

const raftTick = 100 * ms

func (n raftNode) start(t *testing.T, m *waitlistprom.Metrics) (stop func()) {
	host := raftwait.NewHost[bool](raftwait.Options{Timeout: 2 * time.Second, MaxWrites: n.limit, MaxReads: n.limit, Instrument: m.Instrument})
	for _, list := range host.Lists() {
		waitlistprom.Watch(m, list)
	}
	replicas := make([]replica, cmp.Or(n.logs, 20))
	var running sync.WaitGroup
	running.Go(func() {
		time.Sleep(7 * ms) // so that no request coincides with a scrape
		for at := time.Duration(0); at < sceneEnds; at += raftTick {
			var requests []func()
			for i := range replicas {
				r, c := &replicas[i], condition{log: i, since: at - faultStarts, leader: 1}
				if faulty(at) {
					n.fault(&c)
				}
				if c.shutDown {
					host.Close()
					if c.idle {
						return
					}
				}
				r.step(host, c)
				for range c.moreWrites {
					log := r.log
					requests = append(requests, func() { r.write(t.Context(), log, c) })
				}
				// The logs get their requests at different times of each second.
				if log := r.log; log != nil && !c.idle && int(at/raftTick)%10 == i%10 {
					requests = append(requests, func() { r.write(t.Context(), log, c) }, func() { r.read(t.Context(), log, c) })
				}
			}
			time.Sleep(raftTick / 2) // so that no request races with a step
			for _, request := range requests {
				running.Go(request)
			}
			time.Sleep(raftTick / 2)
		}
	})
	return func() {
		running.Wait()
		host.Close()
	}
}

// A replica is the model of one Raft group on this node.
type replica struct {
	log *raftwait.Log[bool] // nil while it is closed

	mu                   sync.Mutex
	state                raftwait.State
	appliedTerm, applied uint64
	unapplied            []raftEntry
	applying             time.Duration // for how long the first of those has been worked on
	question             uint64        // the newest that has no response
}

type raftEntry struct{ term, id uint64 }

// step does what a node does with one Ready.
func (r *replica) step(host *raftwait.Host[bool], c condition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.deleted {
		r.appliedTerm, r.applied, r.state.Commit, r.unapplied = 0, 0, 0, nil
	}
	if c.closed || c.deleted {
		if r.log != nil {
			r.log.Close()
		}
		r.log, r.state.Leader = nil, 0
		return
	}
	if r.log == nil {
		r.log = host.Open(fmt.Sprint("shard-", c.log), r.appliedTerm, r.applied)
	}
	if c.leaderless {
		r.state.Leader = 0
	} else if c.leader != r.state.Leader { // a term begins with an empty entry
		r.state.Term, r.state.Leader = r.state.Term+1, c.leader
		r.unapplied = append(r.unapplied, raftEntry{term: r.state.Term})
	}
	commits := !c.leaderless && !c.noQuorum
	if commits {
		last := r.applied + uint64(len(r.unapplied))
		r.state.Commit = min(last, r.state.Commit+cmp.Or(c.storesPerTick, last))
	}
	r.log.Observe(r.state)
	if commits && r.question != 0 {
		r.log.ReadIndex(r.question, r.state.Commit)
		r.question = 0
	}
	for !c.applyHangs && r.applied < r.state.Commit {
		if r.applying += raftTick; r.applying < c.applyTakes {
			return
		}
		entry := r.unapplied[0]
		r.unapplied, r.applying = r.unapplied[1:], 0
		r.appliedTerm, r.applied = entry.term, r.applied+1
		r.log.Complete(entry.id, true)
		r.log.Applied(r.appliedTerm, r.applied)
	}
}

func (r *replica) write(ctx context.Context, log *raftwait.Log[bool], c condition) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.deadline, time.Minute))
	defer cancel()
	_, _ = log.Propose(ctx, func(_ context.Context, id uint64) error {
		if c.drops {
			log.Drop(id, errors.New("raft proposal dropped"))
			return nil
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.unapplied = append(r.unapplied, raftEntry{r.state.Term, id})
		return nil
	})
}

func (r *replica) read(ctx context.Context, log *raftwait.Log[bool], c condition) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.deadline, time.Minute))
	defer cancel()
	if c.hedged {
		time.AfterFunc(10*ms, cancel)
	}
	_ = log.Read(ctx, func(id uint64) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.question = id
	})
}
