package host

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/recipes/internal/sim"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

const roundTrip = 5 * time.Millisecond

var hosts = []waitlist.PeerID{1, 2, 3, 4, 5}

// membersOf returns host 1 and two others. A sixth of the logs have the hosts 4 and 5.
func membersOf(log logID) []waitlist.PeerID {
	return [][]waitlist.PeerID{{1, 4, 5}, {1, 2, 3}, {1, 2, 4}, {1, 2, 5}, {1, 3, 4}, {1, 3, 5}}[log%6]
}

func inTheSixth(log logID) bool { return log%6 == 0 }

// fixture is host 1 of five, whose members respond after a round trip.
type fixture struct {
	*host
	*sim.World
	registry *prometheus.Registry
	logs     int

	dead    sim.Set[waitlist.PeerID]
	unacked sim.Locked[[]func()] // what the transport resends to the dead hosts
	stored  sim.Set[string]      // the commands in any log

	// A test may replace these before its first request, after the logs have applied their no-ops.
	store     func(log logID, member waitlist.PeerID, done func())
	applyTime func(logID) time.Duration
}

func newFixture(w *sim.World, logs, limit int) *fixture {
	f := &fixture{World: w, registry: prometheus.NewRegistry(), logs: logs}
	f.store = func(_ logID, _ waitlist.PeerID, done func()) { time.AfterFunc(roundTrip, done) }
	f.applyTime = func(logID) time.Duration { return 0 }
	var err error
	f.host, err = newHost(config{
		self: 1, peerName: sim.Roster.Label, limit: limit, timeout: sim.Timeout,
		appendEntry: f.replicate,
		apply:       func(log logID, _ uint64) { time.Sleep(f.applyTime(log)) },
		sendRound: func(to waitlist.PeerID, r round) {
			if !f.dead.Has(to) {
				time.AfterFunc(roundTrip, func() { f.roundAnswered(r.id, to, true) })
			}
		},
	}, f.registry)
	require.NoError(w, err)
	for log := range logID(logs) {
		require.NoError(w, f.begin(log, 1, 0, membersOf(log)))
	}
	f.settle(roundTrip)
	return f
}

func (f *fixture) settle(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (f *fixture) replicate(log logID, term, index uint64, command string) {
	f.stored.Add(command)
	for _, member := range membersOf(log) {
		send := func() { f.store(log, member, func() { f.ack(log, term, index, member) }) }
		if f.dead.Has(member) {
			f.unacked.With(func(sends *[]func()) { *sends = append(*sends, send) })
		} else {
			send()
		}
	}
}

func (f *fixture) kill(dead ...waitlist.PeerID) {
	for _, h := range dead {
		f.dead.Add(h)
	}
}

func (f *fixture) reviveAll() {
	for _, h := range hosts {
		f.dead.Remove(h)
	}
	f.unacked.With(func(sends *[]func()) {
		for _, send := range *sends {
			send()
		}
		*sends = nil
	})
}

// scrape returns the value of each series but the histogram's, by a key like "name{a=b,c=d}".
func (f *fixture) scrape() map[string]float64 {
	families, err := f.registry.Gather()
	require.NoError(f, err)
	values := map[string]float64{}
	for _, family := range families {
		for _, m := range family.Metric {
			var labels []string
			for _, l := range m.Label {
				labels = append(labels, l.GetName()+"="+l.GetValue())
			}
			if m.Histogram == nil {
				values[family.GetName()+"{"+strings.Join(labels, ",")+"}"] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	return values
}

func (f *fixture) pageText(query string) string {
	return assert.HTTPBody(f.page.ServeHTTP, http.MethodGet, "/", map[string][]string{"format": {"text"}, "text": {query}})
}

// start makes a request in the background, and returns once the request is waiting or has ended.
func start(request func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- request() }()
	synctest.Wait()
	return result
}

func TestBegin_RejectsBadArguments(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		_, err := newHost(config{timeout: time.Second}, prometheus.NewRegistry())
		assert.ErrorContains(w, err, "limit is 0")
		f := newFixture(w, 1, 10)
		assert.ErrorContains(w, f.begin(0, 2, 1, membersOf(0)), "has not ended")
		assert.ErrorContains(w, f.begin(1, 0, 0, membersOf(1)), "is 0")
		assert.ErrorIs(w, f.begin(1, 1, 0, nil), waitlist.ErrInvalidQuorum)
		assert.NoError(w, f.write(w.Ctx, 0, "x"), "the term that had begun must go on")
		assert.ErrorIs(w, f.write(w.Ctx, 1, "x"), errNotLeader)
	})
}

func TestRead_IsRejectedUntilTheTermsNoOpHasBeenApplied(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 0, 10)
		f.store = func(logID, waitlist.PeerID, func()) {}
		f.applyTime = func(logID) time.Duration { return time.Minute }
		require.NoError(w, f.begin(1, 2, 7, membersOf(1)))
		f.ack(1, 2, 7, 1)
		assert.Zero(w, f.ack(1, 2, 7, 2), "an entry of an earlier term must not commit by itself")
		f.ack(1, 2, 8, 1)
		assert.Zero(w, f.ack(1, 1, 8, 2), "an ack of an earlier term must not count")
		assert.ErrorIs(w, f.read(w.Ctx, 1), errPaused)

		assert.EqualValues(w, 8, f.ack(1, 2, 8, 2))
		assert.ErrorIs(w, f.read(w.Ctx, 1), errPaused, "the no-op has committed, but has not been applied")
		f.settle(time.Minute)
		assert.NoError(w, f.read(w.Ctx, 1))
	})
}

// A follower may already have applied the entry, and served it to a client.
func TestRead_WaitsUntilCommittedEntriesHaveBeenApplied(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 1, 10)
		f.applyTime = func(logID) time.Duration { return sim.Timeout / 2 }
		began := time.Now()
		start(func() error { return f.write(w.Ctx, 0, "x") })
		f.settle(roundTrip)
		assert.NoError(w, f.read(w.Ctx, 0))
		assert.Equal(w, roundTrip+sim.Timeout/2, time.Since(began))
	})
}

func TestRead_IsConfirmedOnlyByItsOwnRoundAndItsLogsMembers(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		var sent sim.Locked[[]round]
		record := func(f *fixture) *fixture {
			f.sendRound = func(_ waitlist.PeerID, r round) { sent.With(func(s *[]round) { *s = append(*s, r) }) }
			return f
		}
		beforeRestart := record(newFixture(w, 2, 10))
		for range 3 {
			start(func() error { return beforeRestart.read(w.Ctx, 0) })
		}
		f := record(newFixture(w, 2, 10))
		start(func() error { return f.read(w.Ctx, 0) }) // an earlier read of the same log
		result := start(func() error { return f.read(w.Ctx, 0) })
		ownAt := len(sent.V) - 2 // it was sent to two members
		own := sent.V[ownAt]
		start(func() error { return f.read(w.Ctx, 1) })
		require.NoError(w, f.heartbeat(hosts))

		assert.Equal(w, round{id: own.id, log: 0, term: 1}, own)
		for i, r := range sent.V {
			for _, from := range hosts[1:] {
				if i != ownAt && i != ownAt+1 || !slices.Contains(membersOf(0), from) {
					f.roundAnswered(r.id, from, true)
				}
			}
		}
		f.roundAnswered(own.id, 4, false)
		synctest.Wait()
		require.Empty(w, result)
		f.roundAnswered(own.id, 5, true)
		assert.NoError(w, <-result)
	})
}

// The host's own ack of the round no longer holds, since it may have voted for another leader.
func TestRead_FailsIfTheTermEndsDuringItsRound(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 1, 10)
		result := start(func() error { return f.read(w.Ctx, 0) })
		f.end(0)
		assert.ErrorIs(w, <-result, waitlist.ErrClosed)
		assert.Zero(w, f.unavailable.Len())
	})
}

func TestWrite_MatchesErrNotParkedOnlyIfItIsNotInTheLog(t *testing.T) {
	for name, tc := range map[string]struct {
		before, during func(f *fixture, cancel context.CancelCauseFunc)
		want           error
	}{
		"the term had ended":   {before: func(f *fixture, _ context.CancelCauseFunc) { f.end(0) }, want: errNotLeader},
		"the client had left":  {before: func(_ *fixture, cancel context.CancelCauseFunc) { cancel(nil) }, want: context.Canceled},
		"the log is paused":    {before: func(f *fixture, _ context.CancelCauseFunc) { _ = f.read(f.Ctx, 0) }, want: errPaused},
		"the host is full":     {before: func(f *fixture, _ context.CancelCauseFunc) { start(func() error { return f.read(f.Ctx, 6) }) }, want: waitlist.ErrFull},
		"the list has closed":  {before: func(f *fixture, _ context.CancelCauseFunc) { f.termOf(0).commits.Close() }, want: waitlist.ErrClosed},
		"the term ends":        {during: func(f *fixture, _ context.CancelCauseFunc) { f.end(0) }, want: waitlist.ErrClosed},
		"it times out":         {during: func(*fixture, context.CancelCauseFunc) {}, want: waitlist.ErrTimeout},
		"a rejection stops it": {during: func(_ *fixture, cancel context.CancelCauseFunc) { cancel(errNoRoom) }, want: context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			sim.WithoutFaults(t, func(w *sim.World) {
				f := newFixture(w, 7, 1)
				f.kill(4, 5)
				ctx, cancel := context.WithCancelCause(w.Ctx)
				defer cancel(nil)
				if tc.before != nil {
					tc.before(f, cancel)
				}
				result := start(func() error { return f.write(ctx, 0, "x") })
				if tc.during != nil {
					tc.during(f, cancel)
				}
				err := <-result
				assert.ErrorIs(w, err, tc.want)
				assert.Equal(w, tc.during != nil, f.stored.Has("x"), "whether the command is in the log")
				assert.Equal(w, !f.stored.Has("x"), errors.Is(err, waitlist.ErrNotParked), err)
			})
		})
	}
}

// The clients of the faulty logs never stop, and retry 250 ms after every error.
func TestLimit_FaultyLogsDoNotStarveTheOthers(t *testing.T) {
	t.Parallel()
	const logs, rate = 600, 200
	limit := finite.RecommendedLimit(rate, sim.Timeout, roundTrip) // half the number of logs in the sixth
	duration := time.Duration(quick.FullOrShort(120, 20)) * time.Second
	noQuorum := func(f *fixture, _ func(logID) bool) { f.kill(4, 5) }
	slowApply := func(d time.Duration) func(*fixture, func(logID) bool) {
		return func(f *fixture, faulty func(logID) bool) {
			f.applyTime = func(log logID) time.Duration {
				if faulty(log) {
					return d
				}
				return 0
			}
		}
	}
	slowDisk := func(f *fixture, faulty func(logID) bool) {
		f.store = func(log logID, _ waitlist.PeerID, done func()) {
			if faulty(log) {
				time.AfterFunc(sim.Timeout*11/10, done)
			} else {
				time.AfterFunc(roundTrip, done)
			}
		}
	}
	write := func(f *fixture, log logID) error { return f.write(f.Ctx, log, "x") }
	read := func(f *fixture, log logID) error { return f.read(f.Ctx, log) }
	for name, tc := range map[string]struct {
		fault           func(f *fixture, faulty func(logID) bool)
		request         func(*fixture, logID) error
		faulty, clients int // how many logs of the sixth, and the clients of each
	}{
		"one log, no quorum":          {noQuorum, write, 1, 100},
		"one log, slow apply":         {slowApply(sim.Timeout / 20), write, 1, 100},
		"one log, slow disk":          {slowDisk, write, 1, 100},
		"a sixth, no quorum":          {noQuorum, write, 100, 5},
		"a sixth, no quorum, read":    {noQuorum, read, 100, 5},
		"a sixth, slow apply":         {slowApply(2 * sim.Timeout), write, 100, 5},
		"a sixth, apply just in time": {slowApply(sim.Timeout * 9 / 10), write, 100, 5},
		"a sixth, slow disk":          {slowDisk, write, 100, 5},
	} {
		t.Run(name, func(t *testing.T) {
			sim.WithoutFaults(t, func(w *sim.World) {
				f := newFixture(w, logs, limit)
				tc.fault(f, func(log logID) bool { return inTheSixth(log) && log < logID(6*tc.faulty) })
				go func() { // the faulty logs get their sixth of the rate, until all their clients are retrying
					for client := 0; client < tc.faulty*tc.clients && w.Sleep(6*time.Second/rate); client++ {
						go func() {
							for w.Ctx.Err() == nil {
								if tc.request(f, logID(6*(client%tc.faulty))) != nil {
									time.Sleep(250 * time.Millisecond)
								}
							}
						}()
					}
				}()
				healthy := &sim.Load{World: w, Request: func(ctx context.Context) error {
					return f.write(ctx, logID(6*w.IntN(logs/6)+1+w.IntN(5)), "x")
				}}
				healthy.CheckAllSucceed(rate*5/6, duration)
			})
		})
	}
}

// Twice as many logs stall as the limit has places, and their clients all arrive at once.
func TestLimit_BurstOnStalledLogsHoldsItOnlyUntilEachHasPaused(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 600, 50)
		f.kill(4, 5)
		for range 2 {
			for log := logID(0); log < 600; log += 6 {
				start(func() error { return f.write(w.Ctx, log, "x") })
			}
			assert.ErrorIs(w, f.write(w.Ctx, 1, "x"), waitlist.ErrFull)
			f.settle(sim.Timeout + time.Millisecond)
		}
		assert.Equal(w, 100, f.unavailable.Len())
		assert.Zero(w, f.requests.Len())
		assert.NoError(w, f.write(w.Ctx, 1, "x"))
	})
}

func TestLimit_SlowLogsShareAQuarterUntilTheyAreFastAgain(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 3, 4)
		f.applyTime = func(logID) time.Duration { return sim.Timeout * 3 / 4 }
		require.NoError(w, errors.Join(f.write(w.Ctx, 0, "x"), f.write(w.Ctx, 1, "x")))
		f.applyTime = func(logID) time.Duration { return 0 }
		readBesideLog0 := func(log logID) error {
			other := start(func() error { return f.read(w.Ctx, 0) })
			return errors.Join(f.read(w.Ctx, log), <-other)
		}
		assert.ErrorIs(w, readBesideLog0(1), waitlist.ErrFull)
		assert.NoError(w, readBesideLog0(1), "log 0 has had a fast request")
	})
}

// Log 0 stays slow, and its client always holds the only place for slow logs.
func TestLimit_LogThatHasRecoveredStopsCountingAsSlow(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 2, 4)
		f.applyTime = func(logID) time.Duration { return sim.Timeout * 3 / 4 }
		require.NoError(w, errors.Join(f.write(w.Ctx, 0, "x"), f.write(w.Ctx, 1, "x")))
		readBesideLog0 := func() error {
			other := start(func() error { return f.write(w.Ctx, 0, "x") })
			return errors.Join(f.read(w.Ctx, 1), <-other)
		}
		require.ErrorIs(w, readBesideLog0(), waitlist.ErrFull)
		for range 120 { // for 90 timeouts
			_ = readBesideLog0()
		}
		assert.NoError(w, readBesideLog0())
	})
}

func TestLimit_OneLogGetsHalf(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 2, 10)
		for range 10 {
			start(func() error { return f.write(w.Ctx, 0, "x") })
		}
		assert.Equal(w, 5, f.requests.Len())
		assert.NoError(w, f.write(w.Ctx, 1, "x"))
	})
}

// With thousands of logs, a no-op for each would double the backlog of disks that have stalled.
func TestWrite_ThatTimesOutAppendsNoNoOp(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 1, 10)
		f.kill(4, 5)
		require.ErrorIs(w, f.write(w.Ctx, 0, "x"), waitlist.ErrTimeout)
		require.ErrorIs(w, f.write(w.Ctx, 0, "y"), errPaused)
		f.reviveAll()
		f.settle(roundTrip)
		assert.NoError(w, f.read(w.Ctx, 0))
		assert.EqualValues(w, 2, f.termOf(0).commits.Watermark(), "the term's no-op, and x")
	})
}

func TestLimit_OverloadKeepsTheGoodput(t *testing.T) {
	sim.CheckOverload(t, sim.Speed, sim.NearlyAll, func(w *sim.World) func(context.Context) error {
		return newFixtureOnSlowDisks(w).writeToAnyLog
	})
}

// All logs are paused, and their entries are in the queue of the disks.
func TestLimit_HostRecoversFromFrozenDisks(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixtureOnSlowDisks(w)
		for _, disk := range sim.Three {
			w.Freeze(disk, 10*time.Second)
		}
		load := &sim.Load{World: w, Request: f.writeToAnyLog}
		load.Offer(0.7*sim.Speed, 10*time.Second)
		require.Equal(w, f.logs, f.unavailable.Len())
		load.Offer(0.7*sim.Speed, 5*time.Second)
		load.CheckAllSucceed(0.7*sim.Speed, 2*time.Second)
	})
}

// newFixtureOnSlowDisks stores every log on the same three disks, of finite speed.
func newFixtureOnSlowDisks(w *sim.World) *fixture {
	f := newFixture(w, 300, sim.AdvisedLimit)
	f.store = func(log logID, member waitlist.PeerID, done func()) {
		disk := w.Servers[sim.Three[slices.Index(membersOf(log), member)]]
		disk.Submit(1, func() { time.AfterFunc(roundTrip, done) })
	}
	return f
}

func (f *fixture) writeToAnyLog(ctx context.Context) error {
	return f.write(ctx, logID(f.IntN(f.logs)), "x")
}

func TestHeartbeat_ShowsADeadHostWhileAllLogsAreIdle(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 60, 10)
		var cluster atomic.Int64 // how many hosts it has
		cluster.Store(5)
		go func() {
			for w.Sleep(time.Second) {
				assert.NoError(w, f.heartbeat(hosts[:cluster.Load()]))
			}
		}()
		silent := func() (peers []string) {
			f.settle(time.Minute)
			values := f.scrape()
			for _, peer := range sim.Five {
				if values["waitlist_peer_silent{list=rounds,peer="+peer+"}"] == 1 {
					peers = append(peers, peer)
				}
			}
			return peers
		}
		assert.Empty(w, silent())
		f.kill(5)
		assert.Equal(w, []string{"e"}, silent())
		assert.Regexp(w, `\be\b.*silent`, f.pageText(""))
		assert.Zero(w, f.rounds.Stats().TimedOut, "a heartbeat that fails could page")
		f.reviveAll()
		assert.Empty(w, silent())
		assert.NotContains(w, f.pageText(""), "silent")

		f.kill(5)
		assert.Equal(w, []string{"e"}, silent())
		cluster.Store(4) // host 5 has left for good
		f.settle(2 * time.Minute)
		assert.Empty(w, silent())
	})
}

func TestMetrics_NameALogThatStallsAfterOneRead(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 600, 10)
		f.kill(4, 5)
		require.ErrorIs(w, f.read(w.Ctx, 594), waitlist.ErrTimeout)
		require.ErrorIs(w, f.read(w.Ctx, 594), errPaused)
		f.settle(2 * time.Minute)
		values := f.scrape()
		assert.Greater(w, values["waitlist_uncommitted_age_seconds{list=commits}"], 60.0)
		assert.Greater(w, values["waitlist_worst_list_uncommitted_age_seconds{list=commits,name=commits/594}"], 60.0)
		assert.EqualValues(w, 1, values["waitlist_parked{list=unavailable}"])
		assert.EqualValues(w, 1, values["waitlist_refused_total{list=requests}"])
		assert.Contains(w, f.pageText("term 1"), "log 594 is paused in term 1")

		f.reviveAll()
		f.settle(roundTrip)
		assert.NoError(w, f.read(w.Ctx, 594))
		values = f.scrape()
		assert.Zero(w, values["waitlist_uncommitted_age_seconds{list=commits}"]+values["waitlist_parked{list=unavailable}"])
	})
}

func TestSetLeaderless_NamesALogAndExportsHowLongItHasHadNoLeader(t *testing.T) {
	const age = "waitlist_oldest_age_seconds{list=unavailable}" // what host_alerts.yml reads
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 6, 10)
		f.end(3)
		for range 90 {
			f.setLeaderless(3, true)
			f.setLeaderless(4, false)
			f.settle(time.Second)
		}
		assert.EqualValues(w, 90, f.scrape()[age])
		assert.Zero(w, f.unavailable.Stats().Refused, "rejections would page")
		assert.Contains(w, f.pageText("unavailable"), "log 3 has no leader")
		f.setLeaderless(3, false)
		assert.Zero(w, f.scrape()[age])
	})
}

func TestAlerts_PageForALogThatStaysUnavailable(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil && os.Getenv("CI") != "true" {
		t.Skip("promtool is missing: see contrib/waitlistprom/install.sh")
	}
	out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", "host_alerts_test.yml").CombinedOutput()
	assert.NoError(t, err, string(out))
}

func TestEnd_WaitsForApplyAndDelaysNoOtherLog(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		f := newFixture(w, 2, 10)
		var applied atomic.Bool
		var release sync.WaitGroup
		release.Add(1)
		f.apply = func(log logID, _ uint64) {
			if log == 0 {
				release.Wait()
				applied.Store(true)
			}
		}
		start(func() error { return f.write(w.Ctx, 0, "x") })
		f.settle(roundTrip)
		ended := start(func() error { f.end(0); return nil })
		assert.NoError(w, errors.Join(f.write(w.Ctx, 1, "x"), f.read(w.Ctx, 1), f.begin(2, 1, 0, membersOf(2))))
		assert.Empty(w, ended)
		release.Done()
		<-ended
		assert.True(w, applied.Load())
	})
}

// Each generation has new logs, of which a sixth are stalled when they end.
func TestEnd_LeavesNothingBehind(t *testing.T) {
	sim.WithoutFaults(t, func(w *sim.World) {
		logs := logID(quick.FullOrShort(20_000, 2000))
		f := newFixture(w, 0, int(logs))
		f.kill(4, 5)
		goroutines := runtime.NumGoroutine()
		generation := func(first logID) (series int) {
			for log := first; log < first+logs; log++ {
				require.NoError(w, f.begin(log, 1, 0, membersOf(log)))
			}
			f.settle(roundTrip)
			for log := first; log < first+logs; log++ {
				require.Equal(w, inTheSixth(log), f.write(w.Ctx, log, "x") != nil)
			}
			f.settle(time.Minute)
			assert.Less(w, runtime.NumGoroutine(), goroutines+50, "an idle log must have no goroutine")
			assert.Less(w, len(f.scrape()), 300, "series")
			for log := first; log < first+logs; log++ {
				f.end(log)
			}
			f.reviveAll() // delivers late acks
			f.settle(time.Minute)
			f.kill(4, 5)
			return len(f.scrape())
		}
		series := generation(0)
		// The runtime keeps memory for its peak of goroutines, which can rise at any time. A leak
		// grows the heap in every generation.
		grew := true
		for n := logID(1); n <= 8 && grew; n++ {
			heap := kit.HeapInUse()
			assert.Equal(w, series, generation(n*logs))
			grew = kit.HeapInUse()-heap >= 16*int64(logs)
		}
		assert.False(w, grew, "each log that has ended keeps 16 bytes or more")
		assert.NotContains(w, f.pageText(""), "commits/")
		assert.NotContains(w, fmt.Sprint(f.scrape()), "commits/")
		assert.Zero(w, f.requests.Len()+f.rounds.Len()+f.unavailable.Len()+len(f.terms))
	})
}
