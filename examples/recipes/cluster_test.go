package recipes

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// cluster is the part of Raft that the log recipes leave to their user: elections, log matching and a state machine.
// The state is one register. A command is "id=value", or "id=" for a read.
type cluster struct {
	*world
	lead leadFunc

	mu          sync.Mutex // guards all replicas; never held while a recipe is called
	replicas    map[string]*replica
	committed   []entry
	committedIn map[uint64]uint64 // by term, the highest index that its leader has committed
}

type replica struct {
	name    string
	applied *waitlist.WatermarkList[uint64]
	results *waitlist.WaitingList[uint64]

	term      uint64
	log       []entry // only appended to or replaced
	lastApply uint64
	value     string
	leader    *leader
}

// leader is a replica in a term that it has won. It keeps leading until it hears of a higher one.
type leader struct {
	*replica
	number uint64
	ended  bool

	acked      func(ack)
	startRound func() uint64
	stepDown   func()
	write      func(ctx context.Context, value string) error
	read       func(ctx context.Context) (string, error)
}

// leadFunc starts a recipe for a new leader, and sets the leader's functions.
type leadFunc func(c *cluster, l *leader, committed, last uint64, members config)

func startCluster(w *world, lead leadFunc) *cluster {
	c := &cluster{world: w, lead: lead, replicas: map[string]*replica{}, committedIn: map[uint64]uint64{}}
	for _, name := range five {
		c.replicas[name] = &replica{name: name, results: waitlist.New[uint64](w.options()),
			applied: waitlist.NewWatermarkList(uint64(0), w.options())}
	}
	go c.holdElections()
	return c
}

func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func configOf(log []entry) config {
	for _, e := range slices.Backward(log) {
		if e.config != nil {
			return e.config
		}
	}
	return config{1: 1, 2: 1, 3: 1}
}

func lastTerm(log []entry) uint64 {
	if len(log) == 0 {
		return 0
	}
	return log[len(log)-1].term
}

// holdElections starts one at random while faults last, and whenever the latest term has no leader.
func (c *cluster) holdElections() {
	var won bool
	ballots := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: timeout / 4, Shards: 1}})
	for number := uint64(1); c.sleep(c.upTo(timeout / 10)); number++ {
		if won && (!c.faulty() || c.intN(10) > 0) {
			continue
		}
		candidate := c.replicas[five[c.intN(5)]]
		var members config
		c.locked(func() { members = configOf(candidate.log) })
		if members[roster.ID(candidate.name)] > 0 {
			won = c.elect(ballots, candidate, number)
		}
	}
}

// elect needs no record of votes, since each term has one candidate.
func (c *cluster) elect(ballots *fanout.Group[string], candidate *replica, number uint64) bool {
	c.observe(candidate, number)
	var log []entry
	var committed uint64
	c.locked(func() { log, committed = candidate.log, candidate.lastApply })
	voters := slices.DeleteFunc(slices.Clone(five), func(name string) bool { return configOf(log)[roster.ID(name)] == 0 })
	_, err := fanout.Call(c.ctx, ballots, voters, func(ctx context.Context, name string) (struct{}, error) {
		return call(ctx, c.world, name, func() (_ struct{}, err error) {
			voter := c.replicas[name]
			c.observe(voter, number)
			c.locked(func() {
				mine, theirs := lastTerm(voter.log), lastTerm(log)
				if voter.term > number || mine > theirs || mine == theirs && len(voter.log) > len(log) {
					err = errors.New("no vote")
				}
			})
			return struct{}{}, err
		})
	}, fanout.Options[string, struct{}]{})
	if err != nil {
		return false
	}
	l := &leader{replica: candidate, number: number}
	c.lead(c, l, committed, uint64(len(log)), configOf(log))
	c.locked(func() { candidate.leader = l })
	go c.sendHeartbeats(l)
	return true
}

// observe makes a replica step down if it leads an earlier term.
func (c *cluster) observe(r *replica, number uint64) {
	var l *leader
	c.locked(func() { r.term, l = max(r.term, number), r.leader })
	if l != nil && l.number < number {
		l.stepDown()
		c.locked(func() { l.ended = true })
	}
}

func (c *cluster) enqueue(l *leader, e entry) {
	c.locked(func() {
		assert.False(c, l.ended, "enqueued after the step down")
		assert.EqualValues(c, len(l.log)+1, e.index)
		l.log = append(slices.Clip(l.log), e)
	})
}

// sendHeartbeats sends each member, the leader included, the whole log or a prefix.
func (c *cluster) sendHeartbeats(l *leader) {
	defer l.stepDown()
	for ended := false; !ended && c.sleep(timeout/20+c.upTo(timeout/10)); {
		c.travel(l.name) // a paused leader starts no round, and may be deposed with its last one acked
		round := l.startRound()
		c.locked(func() {
			if ended = l.term > l.number; ended {
				return
			}
			for _, name := range five {
				if _, member := configOf(l.log)[roster.ID(name)]; member {
					log := l.log
					if c.fault() {
						log = log[:c.intN(len(log)+1)]
					}
					committed := min(l.lastApply, uint64(len(log)))
					c.send(func() { c.follow(c.replicas[name], l, log, committed, round) }, l.name, name)
					if stale := (ack{roster.ID(name), l.number - 1, uint64(len(log)), round}); c.fault() {
						go l.acked(stale) // as if it had been in flight since an earlier term
					}
				}
			}
		})
	}
}

// follow handles a heartbeat.
func (c *cluster) follow(r *replica, from *leader, log []entry, committed, round uint64) {
	c.observe(r, from.number)
	var current bool
	c.locked(func() {
		if current = r.term == from.number; current && (len(r.log) < len(log) || lastTerm(r.log[:len(log)]) != lastTerm(log)) {
			r.log = log
		}
	})
	if !current {
		return
	}
	c.apply(r, committed)
	a := ack{roster.ID(r.name), from.number, uint64(len(log)), round}
	if c.fault() {
		a.index, a.round = a.index+1000, a.round+1000 // a faulty peer
	}
	c.send(func() {
		var l *leader
		c.locked(func() { l = from.replica.leader }) // by now it may lead a later term
		l.acked(a)
	}, r.name, from.name)
}

// commit checks and applies what a leader says has committed.
func (c *cluster) commit(l *leader, index uint64) {
	valid := true
	c.locked(func() {
		if index > uint64(len(c.committed)) {
			valid = assert.LessOrEqual(c, index, uint64(len(l.log)), "committed beyond the log") &&
				assert.Equal(c, l.number, l.log[index-1].term, "committed an earlier term's entry by counting") &&
				assert.GreaterOrEqual(c, c.holdersLocked(l.log[index-1]), 2, "committed on one replica")
			if valid {
				c.committed = append(c.committed, l.log[len(c.committed):index]...)
			}
		}
		c.committedIn[l.number] = max(c.committedIn[l.number], index)
	})
	if valid {
		c.apply(l.replica, index)
	}
}

func (c *cluster) holdersLocked(e entry) (holders int) {
	for _, r := range c.replicas {
		if uint64(len(r.log)) >= e.index && r.log[e.index-1].term == e.term {
			holders++
		}
	}
	return holders
}

func (c *cluster) apply(r *replica, upTo uint64) {
	results := map[uint64]string{}
	c.locked(func() {
		for ; r.lastApply < upTo && assert.Less(c, r.lastApply, uint64(len(r.log)), "a committed entry is lost"); r.lastApply++ {
			e := r.log[r.lastApply]
			assert.Equal(c, c.committed[r.lastApply].term, e.term, "replicas disagree at %d", e.index)
			if id, value, ok := strings.Cut(e.command, "="); ok {
				if value != "" {
					r.value = value
				}
				n, _ := strconv.ParseUint(id, 10, 64) // always a number
				results[n] = r.value
			}
		}
	})
	r.applied.Advance(upTo)
	for id, result := range results {
		r.results.Complete(id, result)
	}
}

// anyLeader returns a replica that believes that it leads, or nil.
func (c *cluster) anyLeader() *leader {
	var leaders []*leader
	c.locked(func() {
		for _, name := range five {
			if l := c.replicas[name].leader; l != nil && !l.ended {
				leaders = append(leaders, l)
			}
		}
	})
	if len(leaders) == 0 {
		return nil
	}
	return leaders[c.intN(len(leaders))]
}
