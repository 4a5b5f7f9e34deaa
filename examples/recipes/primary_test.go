package recipes

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/pipeline"
)

// withLog runs a scenario without faults on a cluster whose leader has started.
func withLog(t *testing.T, limit int, scenario func(c *logCluster, p *primary)) {
	withoutFaults(t, func(w *world) {
		c := newLogCluster(w, three, limit)
		p := c.startLeader(c.disks["a"])
		synctest.Wait() // for the first reports
		scenario(c, p)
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
		require.Equal(c, []logEntry{{p.stamp, r}}, c.disks["a"].durable())
		assert.Equal(c, context.Canceled, err, "must match nothing of the other write's rejection")
	})
}

func TestPrimary_RestartsWithoutAQuorumDoNotGrowTheLog(t *testing.T) {
	withLog(t, 10, func(c *logCluster, p *primary) {
		c.mustWrite(p, 25)
		c.killFollowers()
		for range 5 {
			for range 12 {
				require.Error(c, writeInTime(p, c.newRow()))
			}
			require.NoError(c, stopWithin(p, timeout), "no caller is waiting")
			p = c.startLeader(c.disks["a"])
		}
		assert.EqualValues(c, 35, c.disks["a"].Last())
		assert.ErrorIs(c, writeInTime(p, c.newRow()), errNotAccepted)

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
		require.NoError(c, stopWithin(p, timeout), "no caller is waiting")
		assert.ErrorIs(c, p.ready(), waitlist.ErrClosed)
	})
}

func TestPrimary_RetriesARestoreThatFailsOrHangs(t *testing.T) {
	withoutFaults(t, func(w *world) {
		c, attempts := newLogCluster(w, three, 10), 0
		c.disks["a"].replace(w.newEntries(3))
		c.disks["b"].replace(c.disks["a"].durable())
		c.disks["a"].compacted = 2
		c.restore = func(ctx context.Context, _ logStorage, peer string) error {
			attempts++
			switch attempts {
			case 1:
				return errOutage
			case 2:
				<-ctx.Done()
				return ctx.Err()
			}
			return c.hosts[peer].install(nameOf(peer), c.disks["a"].snapshot(), c.disks[peer].load)
		}
		p := c.startLeader(c.disks["a"])
		c.mustWrite(p, 5)
		time.Sleep(c.config.maxRestore + recovery)
		require.NoError(c, stopWithin(p, recovery))
		assert.Equal(c, 3, attempts)
		assert.Equal(c, c.disks["a"].durable(), c.disks["c"].durable())
	})
}

func TestPrimary_RefillsAFollowerThatHasLostItsDiskEvenIfRestoreIsNil(t *testing.T) {
	withLog(t, 10, func(c *logCluster, p *primary) {
		p.addFollower(roster.ID("c"), c.hosts["c"].dial, nil)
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
		c := newLogCluster(w, three, 10)
		c.hosts["b"].kill()
		c.disks["c"].replace(w.newEntries(1))
		p := c.startLeader(c.disks["a"])
		time.Sleep(recovery)
		for range 3 {
			assert.Error(c, writeInTime(p, c.newRow()))
		}
		assert.ErrorIs(c, p.ready(), pipeline.ErrDiverged)

		c.disks["c"].replace(nil)
		remove := p.addFollower(roster.ID("c"), c.hosts["c"].dial, nil)
		c.mustWrite(p, 1)
		assert.Equal(c, c.disks["a"].durable(), c.disks["c"].durable())

		remove()
		time.Sleep(recovery)
		assert.ErrorContains(c, pipeline.LogConnErr(p.commits, roster.ID("c")), "it has no RunLog")
	})
}

func TestPrimary_RemovedFollowerDoesNotEraseTheErrorOfItsSuccessor(t *testing.T) {
	withoutFaults(t, func(w *world) {
		c, peer := newLogCluster(w, three, 10), roster.ID("c")
		c.disks["a"].replace(w.newEntries(2))
		c.disks["a"].compacted = 2
		p, err := newPrimary(c.disks["a"], c.config)
		require.NoError(c, err)
		defer stopWithin(p, recovery)
		remove := p.addFollower(peer, c.hosts["c"].dial, hangingRestore)
		time.Sleep(recovery)
		require.ErrorIs(c, pipeline.LogConnErr(p.commits, peer), pipeline.ErrMissingEntries)
		remove() // during restore

		c.disks["c"].replace(w.newEntries(3))
		p.addFollower(peer, c.hosts["c"].dial, nil)
		time.Sleep(recovery)
		assert.ErrorIs(c, pipeline.LogConnErr(p.commits, peer), pipeline.ErrDiverged)
	})
}

func TestPrimary_BadConfigIsRejected(t *testing.T) {
	for want, spoil := range map[string]func(*primaryConfig){
		"limit":      func(c *primaryConfig) { c.limit = 0 },
		"maxWait":    func(c *primaryConfig) { c.maxWait = 0 },
		"maxSize":    func(c *primaryConfig) { c.maxSize = 0 },
		"maxRestore": func(c *primaryConfig) { c.maxRestore = 0 },
		"member":     func(c *primaryConfig) { c.quorum = waitlist.All(9) },
		"quorum":     func(c *primaryConfig) { c.quorum = waitlist.Majority() },
	} {
		c := primaryConfig{quorum: waitlist.All(1), limit: 1, maxWait: timeout, maxSize: 1, maxRestore: timeout}
		spoil(&c)
		_, err := newPrimary(&logDisk{name: logName{peer: 1}}, c)
		assert.ErrorContains(t, err, want)
	}
}

func hangingRestore(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestPrimary_StopInterruptsARestoreAndLetsAdmittedWritesCommit(t *testing.T) {
	withLog(t, 100, func(c *logCluster, p *primary) {
		c.mustWrite(p, 1)
		time.Sleep(recovery)
		c.disks["a"].compact(1)
		c.addNode("d", newLogDisk(c.world, "d"))
		p.addFollower(roster.ID("d"), c.hosts["d"].dial, hangingRestore)
		time.Sleep(recovery)

		var writers sync.WaitGroup
		for i := range 50 {
			if i == 25 {
				synctest.Wait() // the first half is admitted, and the second races with stop
			}
			writers.Go(func() {
				if err := writeInTime(p, c.newRow()); err != nil {
					assert.ErrorIs(c, err, waitlist.ErrNotParked)
				}
			})
		}
		began := time.Now()
		assert.NoError(c, stopWithin(p, time.Hour))
		assert.Less(c, time.Since(began), timeout)
		writers.Wait()
	})
}

// lineWriter passes on each line of a logger.
type lineWriter chan string

func (w lineWriter) Write(line []byte) (int, error) {
	w <- string(line)
	return len(line), nil
}

func TestPrimary_DiskThatHangsOrFailsIsLoggedAndNotReady(t *testing.T) {
	withoutFaults(t, func(w *world) {
		c, lines := newLogCluster(w, three[:1], 10), make(lineWriter, 10)
		c.config.streams.Logger = slog.New(slog.NewTextHandler(lines, nil))
		c.disks["a"].fails = failOnce("Sync", 3)
		p := c.startLeader(c.disks["a"])
		c.freeze("a", time.Minute)
		require.ErrorIs(c, writeInTime(p, c.newRow()), context.DeadlineExceeded)
		time.Sleep(maxSync)
		assert.ErrorContains(c, p.ready(), "disk has hung for 11s")
		time.Sleep(time.Minute)
		assert.NoError(c, p.ready())

		require.ErrorIs(c, writeInTime(p, c.newRow()), errDisk)
		synctest.Wait()
		require.Len(c, lines, 2)
		assert.Regexp(c, "WARN.*the disk hangs", <-lines)
		assert.Regexp(c, "ERROR.*the disk has failed.*input/output error", <-lines)
	})
}

func TestPrimary_WrongPromotionDoesNotBlockTheRightOne(t *testing.T) {
	for _, shorter := range []int{0, 2} {
		withoutFaults(t, func(w *world) {
			c, log := newLogCluster(w, three, 10), w.newEntries(3)
			c.hosts["a"].kill()
			c.disks["b"].replace(log)
			c.disks["c"].replace(log[:shorter])
			wrong := c.startLeader(c.disks["c"])
			assert.ErrorIs(c, writeInTime(wrong, c.newRow()), errNotAccepted)
			assert.ErrorIs(c, wrong.ready(), pipeline.ErrDiverged)
			require.NoError(c, stopWithin(wrong, recovery))

			c.hosts["c"].start(c.disks["c"])
			written := c.mustWrite(c.startLeader(c.disks["b"]), 1)
			assert.Equal(c, slices.Concat(log, written), c.disks["c"].durable())
		})
	}
}

// An earlier failover has left a with the longest log, which has diverged. Now the leader b has
// died, and the next leader needs e, which lags so far that it could follow either log.
func TestPrimary_WrongPromotionDoesNotMakeALaggingFollowerDiverge(t *testing.T) {
	withoutFaults(t, func(w *world) {
		c, common := newLogCluster(w, five, 10), w.newEntries(2)
		committed := slices.Concat(common, w.newEntries(1))
		c.disks["a"].replace(slices.Concat(common, w.newEntries(3)))
		c.hosts["b"].kill()
		c.disks["c"].replace(committed)
		c.disks["d"].replace(committed)
		c.disks["e"].replace(common)
		wrong := c.startLeader(c.disks["a"])
		time.Sleep(recovery)
		assert.ErrorIs(c, wrong.ready(), pipeline.ErrDiverged)
		require.NoError(c, stopWithin(wrong, recovery))

		c.hosts["a"].start(c.disks["a"])
		written := c.mustWrite(c.startLeader(c.disks["c"]), 1)
		assert.Equal(c, slices.Concat(committed, written), c.disks["e"].durable())
	})
}

func TestPrimary_StartsOnAFullyCompactedLogWithFollowersThatNeedSnapshots(t *testing.T) {
	for _, size := range []int{1, 2, 5} {
		withoutFaults(t, func(w *world) {
			c, log := newLogCluster(w, five[:size], 1), w.newEntries(3)
			c.restore = func(ctx context.Context, _ logStorage, peer string) error {
				return clusterTransport{c}.sendSnapshot(ctx, nameOf(peer))
			}
			c.disks["a"].load(diskImage{log, 3})
			p := c.startLeader(c.disks["a"])
			time.Sleep(recovery)
			log = append(log, c.mustWrite(p, 2)...)
			require.NoError(c, stopWithin(p, recovery))
			for _, node := range c.members {
				assert.Equal(c, log, c.disks[node].durable())
			}
		})
	}
}

func TestPrimary_WrongAddressDoesNotCountAndIsDialedAgain(t *testing.T) {
	for _, wrong := range []string{"c", foreignNode} {
		withoutFaults(t, func(w *world) {
			c := newLogCluster(w, three, 10)
			c.config.quorum = waitlist.All(roster.IDs(three...)...)
			c.routes.Store("b", wrong)
			p := c.startLeader(c.disks["a"])
			assert.ErrorIs(c, writeInTime(p, c.newRow()), errNotAccepted)
			assert.ErrorContains(c, p.ready(), "dialed "+nameOf("b").String()+", but reached "+c.disks[wrong].name.String())
			c.routes.Clear()
			time.Sleep(recovery)
			c.mustWrite(p, 1)
		})
	}
}

func TestPrimary_ReportOfACompactedEntryCountsAsZero(t *testing.T) {
	withoutFaults(t, func(w *world) {
		c, log := newLogCluster(w, three, 10), w.newEntries(5)
		c.restore = func(context.Context, logStorage, string) error { return errOutage }
		c.disks["a"].load(diskImage{log, 3})
		c.disks["c"].replace(log)
		p := c.startLeader(c.disks["a"])
		c.mustWrite(p, 1)
		c.hosts["c"].kill()
		c.disks["c"].replace(w.newEntries(2))
		c.hosts["c"].start(c.disks["c"])
		time.Sleep(recovery)
		match, _ := p.commits.Match(roster.ID("c"))
		assert.Zero(c, match)
	})
}

// syncIn makes each sync of those disks take d, almost regardless of how much it stores.
func (c *logCluster) syncIn(d time.Duration, nodes ...string) {
	for _, node := range nodes {
		c.setSpeed(node, 1e6)
		c.servers[node].SetCommitTime(d)
	}
}

// offerWrites offers a load, and returns the replies to all of it.
func (c *logCluster) offerWrites(p *primary, perSecond float64, d time.Duration) replies {
	l := &load{world: c.world, request: func(context.Context) error { return writeInTime(p, row{}) }}
	got := l.offer(perSecond, d)
	time.Sleep(recovery)
	rest := l.offer(perSecond, 0)
	return replies{got.succeeded + rest.succeeded, got.rejected + rest.rejected, got.failed + rest.failed}
}

func TestPrimary_FastLeaderDoesNotSwampFollowersThatSyncSlowly(t *testing.T) {
	withLog(t, 1250, func(c *logCluster, p *primary) {
		c.syncIn(time.Millisecond, "a")
		c.syncIn(100*time.Millisecond, "b", "c")
		seconds := quick.Sized(15, 2)
		assert.Equal(c, replies{succeeded: 500 * seconds}, c.offerWrites(p, 500, time.Duration(seconds)*time.Second))
	})
}

func TestPrimary_StatsCountWhatCallersSaw(t *testing.T) {
	withLog(t, 40, func(c *logCluster, p *primary) {
		c.syncIn(350*time.Millisecond, three...)
		got, stats := c.offerWrites(p, 100, 4*time.Second), p.commits.Stats()
		require.Positive(c, min(got.succeeded, got.rejected, got.failed))
		assert.Equal(c, got, replies{int(stats.Reached), int(stats.Refused), int(stats.Canceled)})

		require.NoError(c, stopWithin(p, recovery))
		p = c.startLeader(c.disks["a"])
		time.Sleep(recovery)
		assert.NoError(c, p.ready())
		assert.Zero(c, p.commits.Stats().Added, "nobody has written since the restart")
	})
}

func TestPrimary_RestartsWithACapacityBelowTheLimit(t *testing.T) {
	withoutFaults(t, func(w *world) {
		c := newLogCluster(w, three, 50)
		c.config.list.Capacity = 1
		c.disks["a"].replace(w.newEntries(10))
		assert.Equal(c, replies{succeeded: 20}, c.offerWrites(c.startLeader(c.disks["a"]), 1000, 20*time.Millisecond))
	})
}

func TestLogFollower_AppendsOnlyWhatContinuesItsLog(t *testing.T) {
	withoutFaults(t, func(w *world) {
		disk, log, other := newLogDisk(w, "b"), w.newEntries(3), w.newEntries(2)
		f, stamp := newLogFollower(disk), log[0].stamp
		report, err := f.store(w.ctx, []logBatch{{entries: log[:2]}, {entries: log[:1]}, {entryID{1, stamp}, log[1:]}})
		require.NoError(w, err)
		assert.Equal(w, logReport{nameOf("b"), entryID{3, stamp}}, report)
		for name, after := range map[string]entryID{
			"gap": {4, stamp}, "fork": {3, other[0].stamp}, "fork inside the overlap": {2, stamp},
		} {
			_, err = f.store(w.ctx, []logBatch{{after, other}})
			assert.ErrorContains(w, err, "does not continue", name)
		}
		assert.Equal(w, log, disk.durable())
	})
}

func TestLogFollower_RejectsALateOrMisdirectedSnapshot(t *testing.T) {
	withoutFaults(t, func(w *world) {
		c, log := newLogCluster(w, three, 1), w.newEntries(3)
		host, disk := c.hosts["b"], c.disks["b"]
		disk.replace(log[:2])
		assert.ErrorContains(c, host.install(nameOf("b"), diskImage{log[:1], 1}, disk.load), "already ends at 2")
		for _, to := range []logName{nameOf("c"), c.disks[foreignNode].name} {
			assert.ErrorContains(c, host.install(to, diskImage{log, 3}, disk.load), "is for "+to.String())
		}
		assert.Equal(c, log[:2], disk.durable())
	})
}

func TestLogFollower_BoundsAGroupByBytesAndByEntries(t *testing.T) {
	for want, entries := range map[int][]logEntry{
		4:              {{row: row{value: strings.Repeat(" ", bytesPerSync/4)}}},
		8:              make([]logEntry, entriesPerSync/8),
		entriesPerSync: nil,
	} {
		bubble.Test(t, func(t *testing.T) {
			received, groups := make(chan logBatch, 3*want), make(chan []logBatch)
			for range cap(received) {
				received <- logBatch{entries: entries}
			}
			go groupBatches(t.Context(), received, groups)
			for range 2 {
				synctest.Wait()
				assert.Equal(t, want, len(<-groups))
			}
		})
	}
}

func TestLogFollower_ReportsNothingAfterItsDiskHasFailed(t *testing.T) {
	withoutFaults(t, func(w *world) {
		disk := newLogDisk(w, "b")
		disk.fails = failOnce("Sync", 1)
		f := newLogFollower(disk)
		for range 2 {
			_, err := f.store(w.ctx, []logBatch{{entries: w.newEntries(1)}})
			assert.ErrorIs(w, err, errDisk)
		}
	})
}

// startPrimary starts a cluster with the limit that the recipe advises, and returns a write.
func startPrimary(w *world) func(context.Context) error { return startPrimaryWith(w, advisedLimit/2) }

func startPrimaryWith(w *world, limit int) func(context.Context) error {
	c := newLogCluster(w, three, limit)
	p := c.startLeader(c.disks["a"])
	return func(ctx context.Context) error {
		_, err := p.write(ctx, row{})
		return err
	}
}

func TestPrimary_OverloadDoesNotFillTheLogForCallersThatHaveLeft(t *testing.T) {
	checkOverload(t, speed, nearlyAll, startPrimary)
}

func TestPrimary_SlowCommitsLoseNothingAtThePeakAndKeepTheirGoodputBeyond(t *testing.T) {
	const peak, commit = 1000, 150 * time.Millisecond
	withoutFaults(t, func(w *world) {
		for _, peer := range three {
			w.setSpeed(peer, 4*peak)
			w.servers[peer].SetCommitTime(40 * time.Millisecond) // a commit takes nearly four syncs
		}
		l := &load{world: w, request: startPrimaryWith(w, finite.Limit(peak, timeout/2, commit))}
		time.Sleep(timeout) // for the followers to connect
		l.checkAllSucceed(peak, 3*timeout)
		assert.Zero(w, l.checkGoodput(5*peak, 2*timeout, peak, 1).failed)
	})
}

func TestPrimary_CommitsResumeOnceALaggingFollowerHasCaughtUp(t *testing.T) {
	withoutFaults(t, func(w *world) { checkCatchUp(&load{world: w, request: startPrimary(w)}) })
}
