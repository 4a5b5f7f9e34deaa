package waitlistprom_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/internal/watch/watchtest"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
)

// hostScenes are the faults of a host that leads many logs.
func hostScenes() []scene {
	const (
		allLag   = "PeerLagging:2 PeerLagging:3 PeerLagging:4 PeerLagging:5 QuorumAtRisk"
		allMiss  = " RequestsTimeOut PeerMissing:2? PeerMissing:3? PeerMissing:4? PeerMissing:5?"
		oneStall = "PeerLagging:2 PeerLagging:3 QuorumAtRisk" // the followers of the first log
		lastLags = "PeerLagging:4 PeerLagging:5 QuorumAtRisk" // those of every sixth log
		mayLag   = "PeerLagging:2? PeerLagging:3? QuorumAtRisk?"
		forever  = waitlist.Forever
	)
	page := func(others string) alerts { return pages("RequestsCannotCommit", 135, others) }
	return []scene{
		{"stalls of 20 s overlap", host{logs: 300, fault: stallsInTurn(20)}, warns(allLag + allMiss)},
		{"stalls of 55 s overlap", host{logs: 300, fault: stallsInTurn(55)}, warns(allLag + allMiss)},
		{"brokers restart in turn under All", host{logs: 60, fault: (*partition).restartBrokers}, warns("RequestsTimeOut")},
		{"Advance trails by 10 s", host{logs: 6, timeout: time.Minute, fault: (*partition).advanceLate}, warns(allLag)},
		{"commits take 15 s", host{logs: 6, timeout: time.Minute, fault: commitsAfter(15)}, warns(allLag)},
		{"a deposed leader closes its list", host{logs: 200, fault: first(deposed((*partition).close))}, quiet},
		{"a deposed leader sets External", host{logs: 6, fault: first(deposed((*partition).dropMembers))}, quiet},
		{"a deposed leader follows by Advance", host{logs: 6, fault: first(deposed((*partition).follow))}, quiet},
		{"an idle term has older entries", host{logs: 6, fault: first(idleTerm(0))}, quiet},
		{"long polls wait at the end of a log", host{logs: 6, timeout: forever, fault: (*partition).poll}, quiet},
		{"the host pauses for 5 minutes", host{logs: 6, timeout: forever, pause: 5 * time.Minute, fault: commitsAfter(5)}, quiet},

		{"one of 2,000 logs stalls", host{logs: 2000, timeout: time.Second, fault: first((*partition).stall)}, page(oneStall)},
		{"one of 2,000 logs stalls after a single write", host{logs: 2000, fault: first((*partition).stallOnce)}, page(oneStall)},
		{"one of 2,000 logs stalls beyond MaxLists", host{logs: 2000, maxLists: 2, fault: only(1997, (*partition).stall)}, page(lastLags)},
		{"a sixth of 600 logs stall", host{logs: 600, fault: (*partition).loseTwoHosts}, page(lastLags + " RequestsTimeOut PeerMissing:4 PeerMissing:5")},
		{"a log stalls under Forever", host{logs: 200, timeout: forever, fault: first((*partition).stall)}, page(oneStall)},
		{"a log stalls and is full", host{logs: 200, timeout: forever, capacity: 5, fault: first((*partition).stall)}, page(oneStall)},
		{"nobody acks the first entry of a term", host{logs: 6, fault: first(idleTerm(1))}, page("")},
		{"the commits of a log creep", host{logs: 200, fault: first((*partition).creep)}, pages("RequestsCannotCommit", 150, oneStall)},
		{"the commits of a log take 4 minutes", host{logs: 200, fault: first(commitsAfter(240))}, page(oneStall)},

		// The limits that the docs state.
		{"a deposed leader keeps its list", host{logs: 6, fault: first(deposed(func(*partition) {}))}, page("PeerLagging:1 " + oneStall)},
		{"stalls of 75 s overlap", host{logs: 280, fault: stallsInTurn(75)}, alerts{critical: "RequestsCannotCommit", others: allLag + allMiss}},
		{"a deposed leader advances below its tail", host{logs: 6, fault: first(deposed((*partition).advanceBelowTail))}, page("PeerLagging:1 " + oneStall)},
		{"a stalled term begins every 30 s", host{logs: 200, fault: first(stallsEachTerm(30))}, warns(mayLag)},
		{"a stalled term begins every 2 minutes", host{logs: 6, fault: first(stallsEachTerm(120))}, warns(mayLag + allMiss)},
		{"a stalled term begins every 200 s", host{logs: 6, fault: first(stallsEachTerm(200))}, alerts{critical: "RequestsCannotCommit", others: mayLag + allMiss}},
	}
}

// A host is the peer 1. It leads logs that each have two of the followers 2 to 5.
type host struct {
	logs, capacity int
	timeout        time.Duration
	maxLists       int              // if set, the metrics have no ListName
	pause          time.Duration    // begins a minute into the fault
	fault          func(*partition) // what each log does in each second of the fault
}

// partition is one log of a host.
type partition struct {
	t         *testing.T
	list      *watchtest.Log
	id        int
	followers []waitlist.PeerID
	second    int   // of the fault
	last      int   // the end of the log
	ends      []int // the end of the log before each second of the fault
}

func (h host) options() waitlistprom.Options {
	if h.maxLists > 0 {
		return waitlistprom.Options{MaxLists: h.maxLists}
	}
	return waitlistprom.Options{ListName: watchtest.Role}
}

func (h host) start(t *testing.T, m *waitlistprom.Metrics) (stop func()) {
	pairs := [][]waitlist.PeerID{{2, 3}, {2, 4}, {2, 5}, {3, 4}, {3, 5}, {4, 5}}
	clock := waitlist.NewFakeClock(time.Now())
	logs := make([]*partition, h.logs)
	for id := range logs {
		opts := waitlist.Options{Name: fmt.Sprint("commits/", id), Clock: clock, Timeout: h.timeout, Capacity: h.capacity}
		logs[id] = &partition{t: t, list: waitlist.NewWatermarkList(0, m.Instrument(opts)), id: id, followers: pairs[id%len(pairs)]}
		waitlistprom.Watch(m, logs[id].list)
		logs[id].lead()
	}
	var running sync.WaitGroup
	running.Go(func() {
		began := time.Now()
		time.Sleep(7 * ms) // so that no write coincides with a scrape
		for at := time.Duration(0); at < sceneEnds; at = time.Since(began).Truncate(time.Second) {
			clock.Advance(time.Since(clock.Now()))
			for _, p := range logs {
				p.step(at, h.fault)
			}
			if at == faultStarts+time.Minute && h.pause > 0 {
				time.Sleep(h.pause)
			}
			time.Sleep(time.Second)
		}
	})
	return running.Wait
}

func (p *partition) step(at time.Duration, fault func(*partition)) {
	if at == faultEnds {
		p.lead()
	}
	if !faulty(at) {
		p.commit()
		return
	}
	p.second, p.ends = len(p.ends), append(p.ends, p.last)
	fault(p)
}

func (p *partition) members() []waitlist.PeerID { return append(ids(1), p.followers...) }

func (p *partition) setQuorum(q waitlist.Quorum) {
	_, err := p.list.SetQuorum(q, nil)
	assert.NoError(p.t, err)
}

func (p *partition) lead() {
	p.list.Appended(p.last)
	p.setQuorum(waitlist.Majority(p.members()...))
}

// write appends an entry and stores it on the leader, unless the list rejects the request.
func (p *partition) write() {
	if p.list.Add(p.last+1, drop) == nil {
		p.last++
		p.list.Appended(p.last)
		p.list.Ack(p.last, 1)
	}
}

// replicate has the followers ack an index, except those that are dead.
func (p *partition) replicate(index int, dead ...waitlist.PeerID) {
	for _, peer := range p.followers {
		if !slices.Contains(dead, peer) {
			p.list.Ack(index, peer)
		}
	}
}

// endAgo returns where the log ended some seconds ago, but not before the fault.
func (p *partition) endAgo(seconds int) int { return p.ends[max(p.second-seconds, 0)] }

func (p *partition) commit()       { p.write(); p.replicate(p.last) }
func (p *partition) stall()        { p.write() }
func (p *partition) loseTwoHosts() { p.write(); p.replicate(p.last, 4, 5) }
func (p *partition) creep()        { p.write(); p.replicate(p.ends[p.second/10]) }
func (p *partition) advanceLate()  { p.write(); p.list.Advance(p.endAgo(10)) }

func (p *partition) stallOnce() {
	if p.second == 0 {
		p.write()
	}
}

func stallsEachTerm(seconds int) func(*partition) {
	return func(p *partition) {
		if p.second%seconds == 0 {
			p.list.BeginTerm(p.last + 1)
			p.lead()
		}
		p.write()
	}
}

// poll parks a read for an entry that comes a few minutes later.
func (p *partition) poll() {
	switch p.second % 200 {
	case 0:
		assert.NoError(p.t, p.list.Add(p.last+1, drop))
	case 199:
		p.commit()
	}
}

// restartBrokers takes one follower away for 90 seconds, every two minutes.
func (p *partition) restartBrokers() {
	restarting := waitlist.PeerID(2 + p.second/120)
	switch p.second % 120 {
	case 0, 90:
		p.setQuorum(waitlist.All(p.members()...))
	case 30:
		p.setQuorum(waitlist.All(slices.DeleteFunc(p.members(), func(peer waitlist.PeerID) bool { return peer == restarting })...))
	}
	p.write()
	if p.second%120 < 90 {
		p.replicate(p.last, restarting)
	} else {
		p.replicate(p.last)
	}
}

func commitsAfter(seconds int) func(*partition) {
	return func(p *partition) { p.write(); p.replicate(p.endAgo(seconds)) }
}

// stallsInTurn begins the stall of another log every two seconds.
func stallsInTurn(seconds int) func(*partition) {
	return func(p *partition) {
		if since := p.second - 2*p.id; since >= 0 && since < seconds {
			p.stall()
		} else {
			p.commit()
		}
	}
}

// deposed leaves an entry that no member acks, and then calls then in each second.
func deposed(then func(*partition)) func(*partition) {
	return func(p *partition) {
		if p.second == 0 {
			p.appendUnacked(1)
		}
		then(p)
	}
}

func (p *partition) appendUnacked(entries int) {
	p.last += entries
	p.list.Appended(p.last)
}

func (p *partition) close()       { assert.NoError(p.t, p.list.Close()) }
func (p *partition) dropMembers() { p.setQuorum(waitlist.External()) }
func (p *partition) follow()      { p.list.Advance(p.last); p.appendUnacked(1) }

func (p *partition) advanceBelowTail() { p.list.Advance(p.last - 1) }

// idleTerm begins a term with five uncommitted entries of earlier terms, and some of its own.
func idleTerm(entries int) func(*partition) {
	return func(p *partition) {
		if p.second == 0 {
			p.list.BeginTerm(p.last + 6)
			p.appendUnacked(5 + entries)
		}
	}
}

// only gives the fault to one log.
func only(id int, fault func(*partition)) func(*partition) {
	return func(p *partition) {
		if p.id == id {
			fault(p)
		} else {
			p.commit()
		}
	}
}

func first(fault func(*partition)) func(*partition) { return only(0, fault) }
