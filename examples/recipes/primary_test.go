package recipes

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

func TestPrimary_KeepsAcknowledgedWritesThroughRestartsAndDiskErrors(t *testing.T) {
	simulate(t, func(w *world) {
		c := newLogCluster(w, 1+w.intN(12))
		var leader atomic.Pointer[primary]
		leader.Store(c.startLeader(c.disks["a"]))
		var restarts sync.WaitGroup
		for _, name := range three {
			restarts.Go(func() {
				for again := true; again; {
					time.Sleep(w.upTo(faultsLast / 3))
					again = w.faulty() // the last restart clears any failure of the disk
					c.restart(name, &leader)
				}
			})
		}

		var acknowledged locked[map[uint64]row]
		var rejected set[row]
		acknowledged.v = map[uint64]row{}
		w.clients(func(ctx context.Context, _ int) error {
			r := w.newRow()
			if w.fault() {
				r.value += strings.Repeat(" ", maxRow)
			}
			index, err := leader.Load().write(ctx, r)
			if err == nil {
				acknowledged.with(func(rows *map[uint64]row) {
					assert.NotContains(w, *rows, index, "an index was acknowledged twice")
					(*rows)[index] = r
				})
				assert.GreaterOrEqual(w, c.holders(index, r), 2, "succeeded without a majority")
			} else if errors.Is(err, waitlist.ErrNotParked) {
				rejected.add(r)
			}
			c.checkLogs()
			return err
		})
		restarts.Wait()
		assert.NoError(w, leader.Load().ready())
		assert.NoError(w, stopWithin(leader.Load(), recovery))

		log := c.disks["a"].durable()
		assert.Equal(w, log, c.disks["b"].durable())
		assert.Equal(w, log, c.disks["c"].durable())
		assert.False(w, slices.ContainsFunc(log, rejected.has), "a rejected write is in the log")
		for index, r := range acknowledged.v {
			assert.Equal(w, 3, c.holders(index, r), "entry %d is lost", index)
		}
	})
}

// restart stops a node, perhaps with a loss of power, and starts it with a disk that may fail.
func (c *logCluster) restart(name string, leader *atomic.Pointer[primary]) {
	disk, host := c.disks[name], c.hosts[name]
	if host == nil {
		_ = stopWithin(leader.Load(), c.upTo(timeout/10)) // often too short
	} else {
		host.kill()
	}
	if c.intN(2) == 0 {
		disk.losePower()
	}
	time.Sleep(c.upTo(timeout / 4))
	disk.fails = func(string) bool { return c.fault() && c.intN(4) == 0 }
	if host != nil {
		host.start(disk)
		return
	}
	p, err := newPrimary(disk, c.config)
	for errors.Is(err, errDisk) {
		p, err = newPrimary(disk, c.config)
	}
	if assert.NoError(c, err) {
		c.connect(p)
		leader.Store(p)
	}
}

// holders returns how many nodes have synced r at index.
func (c *logCluster) holders(index uint64, r row) (n int) {
	for _, disk := range c.disks {
		if log := disk.durable(); index <= uint64(len(log)) && log[index-1] == r {
			n++
		}
	}
	return n
}

// checkLogs reads each log before the one that must not be shorter, since all of them are growing.
func (c *logCluster) checkLogs() {
	appended := len(c.disks["a"].durable())
	committed := 0
	for name := range c.hosts {
		log := c.disks[name].durable()
		assert.True(c, isPrefix(log, c.disks["a"].durable()), "%s has what the leader has not synced", name)
		committed = max(committed, len(log))
	}
	assert.LessOrEqual(c, appended-committed, c.config.limit, "uncommitted entries")
}

// withLog runs a scenario without faults on a cluster whose leader has started.
func withLog(t *testing.T, limit int, scenario func(c *logCluster, p *primary)) {
	withoutFaults(t, func(w *world) {
		c := newLogCluster(w, limit)
		scenario(c, c.startLeader(c.disks["a"]))
	})
}

func (c *logCluster) killFollowers() {
	for _, host := range c.hosts {
		host.kill()
	}
}

func TestPrimary_RowInTheLogIsNotReportedAsRejected(t *testing.T) {
	withLog(t, 1, func(c *logCluster, p *primary) {
		c.killFollowers()
		ctx, cancel := context.WithCancelCause(c.ctx)
		time.AfterFunc(time.Millisecond, func() { cancel(writeInTime(p, c.newRow())) }) // as an errgroup does
		r := c.newRow()
		_, err := p.write(ctx, r)
		require.ErrorIs(c, context.Cause(ctx), waitlist.ErrNotParked)
		require.Equal(c, []row{r}, c.disks["a"].durable())
		assert.ErrorIs(c, err, context.Canceled)
		assert.NotErrorIs(c, err, waitlist.ErrNotParked)
	})
}

func TestPrimary_InheritedEntriesCountAgainstTheLimit(t *testing.T) {
	withLog(t, 10, func(c *logCluster, p *primary) {
		c.mustWrite(p, 25)
		c.killFollowers()
		for range 5 {
			for range 10 {
				require.Error(c, writeInTime(p, c.newRow()))
			}
			require.Error(c, stopWithin(p, timeout))
			p = c.startLeader(c.disks["a"])
		}
		assert.EqualValues(c, 35, c.disks["a"].Last())
		assert.ErrorIs(c, writeInTime(p, c.newRow()), waitlist.ErrFull)

		c.hosts["b"].start(c.disks["b"])
		time.Sleep(recovery)
		assert.EqualValues(c, 35, p.commits.Watermark(), "inherited entries commit without a new write")
		c.mustWrite(p, 20)
	})
}

func TestPrimary_ConcurrentWritesShareSyncs(t *testing.T) {
	withLog(t, 300, func(c *logCluster, p *primary) {
		var writers sync.WaitGroup
		for range 100 {
			writers.Go(func() { assert.NoError(c, writeInTime(p, c.newRow())) })
		}
		writers.Wait()
		require.NoError(c, stopWithin(p, recovery))
		assert.LessOrEqual(c, c.disks["a"].syncs, 3, "one at the start, and two groups")
		assert.LessOrEqual(c, c.disks["b"].syncs, 5, "one on connecting, and two for each group")
	})
}

// failOnce returns a logDisk.fails under which the nth call of a method fails.
func failOnce(method string, nth int) func(string) bool {
	return func(call string) bool {
		if call != method {
			return false
		}
		nth--
		return nth == 0
	}
}

func TestPrimary_AcknowledgesNothingAfterItsDiskHasFailed(t *testing.T) {
	for _, method := range []string{"Append", "Sync"} {
		withLog(t, 2, func(c *logCluster, p *primary) {
			written := c.mustWrite(p, 3)
			c.disks["a"].fails = failOnce(method, 1)
			err := writeInTime(p, c.newRow())
			assert.ErrorIs(c, err, errDisk)
			assert.NotErrorIs(c, err, waitlist.ErrNotParked)
			for range 5 {
				err := writeInTime(p, c.newRow())
				assert.ErrorIs(c, err, errDisk)
				assert.ErrorIs(c, err, waitlist.ErrNotParked)
			}
			assert.ErrorIs(c, p.ready(), errDisk)
			assert.NoError(c, stopWithin(p, recovery))
			assert.Equal(c, written, c.disks["b"].durable())
		})
	}
}

func TestPrimary_IsReadyWhileItHasAQuorum(t *testing.T) {
	withLog(t, 10, func(c *logCluster, p *primary) {
		readyLater := func() error {
			time.Sleep(recovery)
			return p.ready()
		}
		assert.NoError(c, readyLater())
		c.hosts["b"].kill()
		assert.NoError(c, readyLater())
		c.hosts["c"].kill()
		assert.ErrorIs(c, readyLater(), errOutage)
		c.hosts["b"].start(c.disks["b"])
		assert.NoError(c, readyLater())

		c.freeze("b", time.Minute)
		require.Error(c, writeInTime(p, c.newRow()))
		assert.Error(c, readyLater(), "the follower's disk hangs")
		require.Error(c, stopWithin(p, timeout))
		assert.ErrorIs(c, p.ready(), waitlist.ErrClosed)
	})
}

func TestPrimary_RestoresAFollowerThatNeedsASnapshot(t *testing.T) {
	withoutFaults(t, func(w *world) {
		c, attempts := newLogCluster(w, 10), 0
		c.disks["a"].replace([]row{w.newRow(), w.newRow(), w.newRow()})
		c.disks["b"].replace(c.disks["a"].durable())
		c.disks["a"].compacted = 2
		c.restore = func(peer string) {
			attempts++
			if attempts == 3 { // the first two fail
				c.disks[peer].replace(c.disks["a"].durable()[:2])
			}
		}
		p := c.startLeader(c.disks["a"])
		c.mustWrite(p, 5)
		time.Sleep(recovery)
		require.NoError(c, stopWithin(p, recovery))
		assert.Equal(c, 3, attempts)
		assert.Equal(c, c.disks["a"].durable(), c.disks["c"].durable())
	})
}

func TestPrimary_RefillsAFollowerThatHasLostItsDisk(t *testing.T) {
	withLog(t, 10, func(c *logCluster, p *primary) {
		c.restore = func(string) {}
		written := c.mustWrite(p, 20)
		c.hosts["c"].kill()
		c.disks["c"].replace(nil)
		c.hosts["c"].start(c.disks["c"])
		time.Sleep(recovery)
		assert.Equal(c, written, c.disks["c"].durable())
	})
}

func TestPrimary_DoesNotCountADivergedFollowerUntilItIsRebuilt(t *testing.T) {
	withoutFaults(t, func(w *world) {
		c := newLogCluster(w, 10)
		c.hosts["b"].kill()
		c.disks["c"].replace([]row{w.newRow()})
		p := c.startLeader(c.disks["a"])
		time.Sleep(recovery)
		for range 3 {
			assert.Error(c, writeInTime(p, c.newRow()))
		}
		assert.ErrorIs(c, p.ready(), pipeline.ErrDiverged)

		c.disks["c"].replace(nil)
		remove := p.addFollower(roster.ID("c"), c.hosts["c"].dial, func(context.Context) {})
		c.mustWrite(p, 1)
		assert.Equal(c, c.disks["a"].durable(), c.disks["c"].durable())

		remove()
		time.Sleep(recovery)
		assert.ErrorContains(c, pipeline.LogConnErr(p.commits, roster.ID("c")), "it has no RunLog")
	})
}

func TestPrimary_RemovedFollowerDoesNotEraseTheErrorOfItsSuccessor(t *testing.T) {
	withoutFaults(t, func(w *world) {
		c, peer := newLogCluster(w, 10), roster.ID("c")
		c.disks["a"].replace([]row{w.newRow(), w.newRow()})
		c.disks["a"].compacted = 2
		p, err := newPrimary(c.disks["a"], c.config)
		require.NoError(c, err)
		defer stopWithin(p, recovery)
		remove := p.addFollower(peer, c.hosts["c"].dial, func(ctx context.Context) { <-ctx.Done() })
		time.Sleep(recovery)
		require.ErrorIs(c, pipeline.LogConnErr(p.commits, peer), pipeline.ErrMissingEntries)
		remove() // during restore

		c.disks["c"].replace([]row{w.newRow(), w.newRow(), w.newRow()})
		p.addFollower(peer, c.hosts["c"].dial, func(context.Context) {})
		time.Sleep(recovery)
		assert.ErrorIs(c, pipeline.LogConnErr(p.commits, peer), pipeline.ErrDiverged)
	})
}

func TestPrimary_BadConfigIsRejected(t *testing.T) {
	for want, spoil := range map[string]func(*primaryConfig){
		"limit":   func(c *primaryConfig) { c.limit = 0 },
		"maxWait": func(c *primaryConfig) { c.maxWait = 0 },
		"maxSize": func(c *primaryConfig) { c.maxSize = 0 },
		"member":  func(c *primaryConfig) { c.self = 9 },
		"quorum":  func(c *primaryConfig) { c.quorum = waitlist.Majority() },
	} {
		c := primaryConfig{self: 1, quorum: waitlist.All(1), limit: 1, maxWait: timeout, maxSize: 1}
		spoil(&c)
		_, err := newPrimary(new(logDisk), c)
		assert.ErrorContains(t, err, want)
	}
}

func TestLogFollower_SkipsWhatItHasAndLeavesNoGap(t *testing.T) {
	withoutFaults(t, func(w *world) {
		disk := &logDisk{w: w, name: "b"}
		f, rows := newLogFollower(disk), []row{w.newRow(), w.newRow(), w.newRow()}
		stored, err := f.store(w.ctx, []logBatch{{0, rows[:2]}, {0, rows[:1]}, {1, rows[1:]}})
		require.NoError(w, err)
		assert.EqualValues(w, 3, stored)
		_, err = f.store(w.ctx, []logBatch{{4, rows}})
		assert.ErrorContains(w, err, "gap")
		assert.Equal(w, rows, disk.durable())
	})
}

func TestLogFollower_ReportsNothingAfterItsDiskHasFailed(t *testing.T) {
	withoutFaults(t, func(w *world) {
		f := newLogFollower(&logDisk{w: w, name: "b", fails: failOnce("Sync", 1)})
		for range 2 {
			_, err := f.store(w.ctx, []logBatch{{0, []row{w.newRow()}}})
			assert.ErrorIs(w, err, errDisk)
		}
	})
}

// startPrimary starts a cluster with the limit that the recipe advises, and returns a write.
func startPrimary(w *world) func(context.Context) error {
	c := newLogCluster(w, advisedLimit/2)
	p := c.startLeader(c.disks["a"])
	return func(ctx context.Context) error {
		_, err := p.write(ctx, row{})
		return err
	}
}

func TestPrimary_OverloadDoesNotFillTheLogForCallersThatHaveLeft(t *testing.T) {
	checkOverload(t, speed, nearlyAll, startPrimary)
}

func TestPrimary_CommitsResumeOnceALaggingFollowerHasCaughtUp(t *testing.T) {
	withoutFaults(t, func(w *world) { checkCatchUp(&load{world: w, request: startPrimary(w)}) })
}
