package primary

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/recipes/internal/sim"
)

// Besides the faults of the network and the disks, each seed has an operator. A careful one
// restarts nodes and may mix up addresses for a while, after which the cluster must recover by
// itself. A careless one also promotes any node, runs two leaders and may roll disks back, and
// finally follows the docs to fail over.
func TestPrimary_KeepsAcknowledgedWritesThroughFaultsAndFailovers(t *testing.T) {
	sim.Simulate(t, func(w *sim.World) {
		sizes := []int{1, 2, 3, 3, 3, 4, 4, 5, 5, 5}
		o := newOperator(w, sim.Five[:sizes[w.IntN(len(sizes))]])
		steps, careless := []func(node string){o.restart}, w.IntN(4) > 0
		if w.IntN(2) == 0 {
			steps = append(steps, o.misroute)
		}
		if careless {
			w.FaultRate /= 8 // or little would commit between the operator's steps
			o.restore = o.sendSnapshot
			steps = append(steps, o.crash, o.follow, o.rival, o.promote, o.compact, o.compact, o.empty)
			if w.IntN(3) == 0 {
				steps = append(steps, o.backUp, o.rollBack)
			}
			if w.IntN(2) == 0 {
				w.Pauses = nil
			}
		}
		o.lead("a")
		var clients sync.WaitGroup
		for w.Faulty() {
			for _, node := range o.leading() {
				for p, n := o.leaders[node], 0; n < 8; n++ {
					clients.Go(func() { o.writeCarelessly(p) })
				}
			}
			time.Sleep(w.UpTo(sim.Timeout / 4))
			o.audit.checkLogs(o.leaders)
			steps[w.IntN(len(steps))](o.anyMember())
			if len(o.leaders) == 0 {
				o.lead(o.anyMember())
			}
		}
		clients.Wait()
		o.routes.Clear()

		leader := "a"
		if careless {
			leader = o.failOver()
		} else {
			o.restartFailedNodes()
		}
		time.Sleep(2 * sim.Recovery)
		assert.NoError(o, o.leaders[leader].ready())
		assert.NoError(o, o.write(o.leaders[leader], newRow(o.World), sim.Timeout), "no progress after the faults")
		time.Sleep(sim.Recovery)
		o.audit.checkEnd(o.disks[leader].durable())
	})
}

// logOperator starts and stops the nodes of a cluster, one step at a time.
type logOperator struct {
	*logCluster
	audit   *logAudit
	leaders map[string]*primary
	backups map[string]diskImage
}

func newOperator(w *sim.World, members []string) *logOperator {
	c := newLogCluster(w, members, 1+w.IntN(20))
	for _, disk := range c.disks {
		disk.fails = func(string) bool { return w.Fault() && w.IntN(4) == 0 }
	}
	return &logOperator{c, &logAudit{logCluster: c}, map[string]*primary{}, map[string]diskImage{}}
}

func (o *logOperator) anyMember() string { return o.members[o.IntN(len(o.members))] }
func (o *logOperator) leading() []string { return slices.Sorted(maps.Keys(o.leaders)) }

func (o *logOperator) writeCarelessly(p *primary) {
	time.Sleep(o.UpTo(sim.Timeout / 4))
	r := newRow(o.World)
	if o.Fault() {
		r.value += strings.Repeat(" ", maxRow)
	}
	_ = o.write(p, r, o.UpTo(sim.Timeout)) // any write may fail
}

func (o *logOperator) write(p *primary, r row, within time.Duration) error {
	ctx, cancel := context.WithTimeout(o.Ctx, within)
	defer cancel()
	index, err := p.write(ctx, r)
	if errors.Is(err, waitlist.ErrNotParked) {
		o.audit.rejected.Add(r)
		return err
	}
	log := p.storage.(*logDisk).durable()
	o.audit.checkAdmission(p, log)
	if err == nil {
		assert.Equal(o, r, log[index-1].row)
		o.audit.acknowledge(log[:index])
	}
	return err
}

// crash stops a node, perhaps with a loss of power.
func (o *logOperator) crash(node string) {
	if p := o.leaders[node]; p != nil {
		delete(o.leaders, node)
		_ = stopWithin(p, o.UpTo(o.UpTo(sim.Timeout/50))) // often too short
	}
	o.hosts[node].kill()
	time.Sleep(o.UpTo(sim.Timeout / 50)) // meanwhile the last writes are checked against this disk
	if o.IntN(2) == 0 {
		o.disks[node].losePower()
	}
}

func (o *logOperator) follow(node string) {
	o.crash(node)
	o.hosts[node].start(o.disks[node])
}

// lead starts a node as a leader, beside any others.
func (o *logOperator) lead(node string) {
	o.crash(node)
	o.leaders[node] = o.startLeader(o.disks[node])
}

// rival starts another leader in a quiet moment, so that a quorum may accept both. All leaders
// then get a burst of writes, and race for the followers.
func (o *logOperator) rival(node string) {
	time.Sleep(sim.Timeout / 4)
	o.lead(node)
	time.Sleep(time.Millisecond) // for the first reports
	var burst sync.WaitGroup
	for _, leader := range o.leading() {
		for p, n := o.leaders[leader], 1+o.IntN(8); n > 0; n-- {
			burst.Go(func() { _ = o.write(p, newRow(o.World), sim.Timeout/10) })
		}
	}
	burst.Wait()
}

// promote makes a node the only leader.
func (o *logOperator) promote(node string) {
	for _, old := range o.leading() {
		o.follow(old)
	}
	o.lead(node)
}

func (o *logOperator) restart(node string) {
	if o.leaders[node] != nil {
		o.lead(node)
	} else {
		o.follow(node)
	}
}

func (o *logOperator) restartFailedNodes() {
	for _, node := range o.members {
		var err error
		if p := o.leaders[node]; p != nil {
			err = p.ready()
		} else {
			_, err = o.hosts[node].follower.store(o.Ctx, nil)
		}
		if errors.Is(err, errDisk) {
			o.restart(node)
		}
	}
}

func (o *logOperator) compact(string) {
	for node, p := range o.leaders {
		o.disks[node].compact(p.commits.Watermark())
	}
}

// sendSnapshot sends a snapshot that may arrive after the next one.
func (o *logOperator) sendSnapshot(_ context.Context, leader logStorage, peer string) error {
	snapshot := leader.(*logDisk).snapshot()
	time.AfterFunc(o.UpTo(o.UpTo(3*sim.Timeout)), func() {
		node := o.route(peer)
		_ = o.hosts[node].install(nameOf(peer), snapshot, func(image diskImage) { // the leader retries
			assert.Equal(o, peer, node, "installed the snapshot of another node")
			o.audit.overwrite(node, image, image.entries)
		})
	})
	return nil
}

func (o *logOperator) misroute(node string) {
	o.routes.Store(node, []string{o.anyMember(), node, foreignNode}[o.IntN(3)])
	o.restart(node)
}

func (o *logOperator) backUp(node string) { o.backups[node] = o.disks[node].backup() }

// rollBack starts a node from its backup, or on an empty disk.
func (o *logOperator) rollBack(node string) {
	o.crash(node)
	o.audit.rollBack(node, o.backups[node])
	[]func(string){o.follow, o.lead}[o.IntN(2)](node)
}

// empty rebuilds a node as the docs say, which is only once a write has succeeded without it.
func (o *logOperator) empty(node string) {
	o.crash(node)
	for _, leader := range o.leading() {
		p := o.leaders[leader]
		o.remove[sim.At[*primary]{Peer: node, What: p}]()
		if o.write(p, newRow(o.World), sim.Timeout/2) == nil {
			committed := p.commits.Watermark()
			o.audit.overwrite(node, diskImage{}, o.disks[leader].durable()[:committed])
		}
		o.connect(p, node)
	}
	o.follow(node)
}

// failOver takes the steps of README.md, and returns the new leader.
func (o *logOperator) failOver() (leader string) {
	for _, node := range o.members {
		o.follow(node)
	}
	time.Sleep(sim.Recovery)
	accepted := func(node string) bool {
		o.promote(node)
		time.Sleep(time.Millisecond) // for the first reports
		o.audit.checkLogs(o.leaders)
		time.Sleep(2 * sim.Recovery)
		canFollow := func(peer string) bool { return isPrefix(o.disks[peer].durable(), o.disks[node].durable()) }
		err := o.leaders[node].ready()
		assert.Equal(o, o.isMajority(canFollow), err == nil, "whether %s is accepted: %v", node, err)
		return err == nil
	}
	longestFirst := slices.SortedStableFunc(slices.Values(o.members), func(a, b string) int {
		return cmp.Compare(o.disks[b].Last(), o.disks[a].Last())
	})
	if !slices.ContainsFunc(longestFirst, accepted) {
		require.True(o, accepted(o.copyBestLog()))
	}
	leader = o.leading()[0]
	for _, node := range o.members {
		if hasDiverged(o.leaders[leader], node) {
			o.empty(node)
		}
	}
	return leader
}

// copyBestLog gives all nodes the log that shares the most with a majority, and returns its node.
func (o *logOperator) copyBestLog() (best string) {
	for _, node := range o.members {
		o.crash(node)
	}
	shared := func(node string) (n int) {
		for log := o.disks[node].durable(); n < len(log) && o.audit.onMajority(log[:n+1], nil); {
			n++
		}
		return n
	}
	best = slices.MaxFunc(o.members, func(a, b string) int { return shared(a) - shared(b) })
	for _, node := range o.members {
		o.audit.overwrite(node, o.disks[best].backup(), nil)
		o.follow(node)
	}
	return best
}

// logAudit checks the guarantee of primary. Every row is unique, so no check relies on stamps.
type logAudit struct {
	*logCluster
	rejected sim.Set[row]

	mu           sync.Mutex
	acknowledged [][]logEntry // the leader's log up to each write that succeeded
	erasures     []erasure
	excused      sim.Set[logEntry] // a rollback may have cost these entries their majority
}

// erasure is a log that was overwritten, on the grounds that another log had committed.
type erasure struct {
	node           string
	had, committed []logEntry
}

func (c *logCluster) isMajority(counts func(node string) bool) bool {
	others := slices.DeleteFunc(slices.Clone(c.members), counts)
	return 2*len(others) < len(c.members)
}

// holds reports whether a node has synced a log, or had synced it before one of those erasures.
func (a *logAudit) holds(node string, log []logEntry, erasures []erasure) bool {
	had := func(e erasure) bool { return e.node == node && isPrefix(log, e.had) }
	return isPrefix(log, a.disks[node].durable()) || slices.ContainsFunc(erasures, had)
}

func (a *logAudit) onMajority(log []logEntry, erasures []erasure) bool {
	return a.isMajority(func(node string) bool { return a.holds(node, log, erasures) })
}

// checkLogs checks that no log is spliced from two others, and that no leader counts an entry for
// a node that never had it.
func (a *logAudit) checkLogs(leaders map[string]*primary) {
	a.mu.Lock()
	defer a.mu.Unlock()
	predecessors := map[uint64]uint64{} // by the versions of the rows
	for _, node := range a.members {
		var previous uint64
		for i, e := range a.disks[node].durable() {
			if other, seen := predecessors[e.row.version]; seen && other != previous {
				a.Errorf("entry %d follows different entries in two logs", i+1)
			}
			predecessors[e.row.version], previous = previous, e.row.version
		}
		for leader, p := range leaders {
			match, _ := p.commits.Match(sim.Roster.ID(node))
			assert.True(a, a.holds(node, a.disks[leader].durable()[:match], a.erasures), "%s counts entry %d for %s", leader, match, node)
		}
	}
}

// checkAdmission checks that a leader has appended only after its inherited log has committed, and
// no more than limit uncommitted entries.
func (a *logAudit) checkAdmission(p *primary, log []logEntry) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if inherited := int(p.inherited); len(log) > inherited {
		due := max(inherited, len(log)-p.limit)
		assert.True(a, a.onMajority(log[:due], a.erasures), "entry %d was admitted before entry %d had a majority", len(log), due)
	}
}

func (a *logAudit) acknowledge(log []logEntry) {
	a.mu.Lock()
	defer a.mu.Unlock()
	assert.True(a, a.onMajority(log, a.erasures), "entry %d succeeded without a majority", len(log))
	a.acknowledged = append(a.acknowledged, log)
}

func (a *logAudit) overwrite(node string, with diskImage, committed []logEntry) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.erasures = append(a.erasures, erasure{node, a.disks[node].durable(), committed})
	a.disks[node].load(with)
	a.checkAcknowledgedLocked()
}

func (a *logAudit) rollBack(node string, to diskImage) {
	a.excuse(a.disks[node].durable(), to.entries)
	a.overwrite(node, to, nil)
}

// excuse allows the loss of the entries that are not kept, and reports whether that is news.
func (a *logAudit) excuse(entries, kept []logEntry) (news bool) {
	for _, e := range entries {
		if !slices.Contains(kept, e) && a.excused.Add(e) {
			news = true
		}
	}
	return news
}

// checkAcknowledgedLocked checks that each acknowledged write is still on a majority, which also
// means that no index was acknowledged twice.
//
// A rollback excuses the entries that the disk had synced and has lost. Two conflicting logs may
// then both commit. So an entry is also excused if it was erased in favor of an excused entry.
func (a *logAudit) checkAcknowledgedLocked() {
	isExcused := func(log []logEntry) bool { return len(log) > 0 && a.excused.Has(log[len(log)-1]) }
	for again := true; again; {
		again = slices.ContainsFunc(a.erasures, func(e erasure) bool {
			return isExcused(e.committed) && a.excuse(e.had, e.committed)
		})
	}
	for _, log := range a.acknowledged {
		if !isExcused(log) && !a.onMajority(log, nil) {
			a.Errorf("acknowledged entry %d is no longer on a majority", len(log))
			return
		}
	}
}

// checkEnd checks that all members have ended up with the leader's log.
func (a *logAudit) checkEnd(log []logEntry) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.checkAcknowledgedLocked()
	for _, node := range a.members {
		assert.True(a, slices.Equal(log, a.disks[node].durable()), "the log of %s differs from the leader's", node)
	}
	assert.False(a, slices.ContainsFunc(log, func(e logEntry) bool { return a.rejected.Has(e.row) }), "a rejected write is in the log")
	assert.Zero(a, a.disks[foreignNode].Last(), "another cluster was written to")
	a.Logf("%d nodes, %d acknowledged writes, %d erasures", len(a.members), len(a.acknowledged), len(a.erasures))
}
