package pipeline_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/pipeline"
)

const leader waitlist.PeerID = 1

// logBench is one RunLog in a synctest bubble, whose follower the test plays. The log starts at 100,
// and its quorum is the leader and peer.
type logBench struct {
	*testing.T
	list   *waitlist.WatermarkList[int]
	log    logBuffer
	cancel context.CancelCauseFunc
	result chan error

	batch   int           // the most that a Send takes; set it before start
	commits bool          // likewise, whether there is a Commit
	closing chan struct{} // likewise; if not nil, Close waits for it
	timeout time.Duration // likewise, the option
	write   func()        // likewise; if not nil, each Send and Commit calls it first
	faults  sync.Map

	mu    sync.Mutex
	conns []*logConn
}

func inLogBubble(t *testing.T, test func(*logBench)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		b := &logBench{T: t, list: waitlist.NewWatermarkList(100, waitlist.Options{Name: "log"}), batch: 1000}
		defer b.list.Close()
		kit.MustSetQuorum(t, b.list, waitlist.All(leader, peer))
		test(b)
	})
}

func (b *logBench) start() {
	ctx, cancel := context.WithCancelCause(b.Context())
	result, opts := make(chan error, 1), pipeline.LogOptions{Timeout: b.timeout, Logger: slog.New(slog.NewTextHandler(&b.log, nil))}
	b.cancel, b.result = cancel, result
	go func() { result <- pipeline.RunLog(ctx, b.list, peer, b.dial, opts) }()
	synctest.Wait()
}

// connect starts a RunLog on a log that ends at end, and returns its connection after a first report.
func (b *logBench) connect(end, first int) *logConn {
	b.append(end)
	b.start()
	b.conn().report(first)
	return b.conn()
}

// startEarlier starts another RunLog of the same peer, with a bench of its own. That RunLog cannot
// return until release is called, because its Close is slow.
func (b *logBench) startEarlier() (earlier *logBench, release func()) {
	closing := make(chan struct{})
	earlier = &logBench{T: b.T, list: b.list, batch: b.batch, closing: closing}
	earlier.start()
	release = sync.OnceFunc(func() { close(closing) })
	b.Cleanup(release)
	return earlier, release
}

func (b *logBench) append(last int) {
	b.list.Appended(last)
	b.list.Ack(last, leader)
	synctest.Wait()
}

// failOn makes every later call of dial, Send or Commit fail. With nil it works again.
func (b *logBench) failOn(call string, err error) { b.faults.Store(call, err) }

func (b *logBench) fault(call string) error {
	stored, _ := b.faults.Load(call)
	err, _ := stored.(error)
	return err
}

func (b *logBench) dial(context.Context) (pipeline.LogConn[int], error) {
	if err := b.fault("dial"); err != nil {
		return pipeline.LogConn[int]{}, err
	}
	c := &logConn{bench: b, reports: make(chan func() (int, error)), closed: make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.conns) > 0 {
		assert.True(b, kit.IsClosed(b.conns[len(b.conns)-1].closed), "dialed before the last connection was closed")
	}
	b.conns = append(b.conns, c)
	conn := pipeline.LogConn[int]{Send: c.send, Recv: c.recv, Close: c.close}
	if b.commits {
		conn.Commit = func(committed int) error { return c.record("Commit", fmt.Sprint("commit ", committed)) }
	}
	return conn, nil
}

func (b *logBench) dials() int {
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.conns)
}

func (b *logBench) conn() *logConn {
	require.Positive(b, b.dials())
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.conns[len(b.conns)-1]
}

// reconnect breaks the connection, and sends a first report on the next.
func (b *logBench) reconnect(first int) *logConn {
	b.conn().fail(errReset)
	sleep(time.Second)
	b.conn().report(first)
	return b.conn()
}

func (b *logBench) returned() error {
	synctest.Wait()
	require.Len(b, b.result, 1, "RunLog has not returned")
	return <-b.result
}

func (b *logBench) match() int {
	index, _ := b.list.Match(peer)
	return index
}

func (b *logBench) connErr() error {
	synctest.Wait()
	return pipeline.LogConnErr(b.list, peer)
}

func (b *logBench) state() string { return pageOf(b.T, debug.List("", b.list))[peer] }

type logConn struct {
	bench    *logBench
	reports  chan func() (int, error)
	closed   chan struct{}
	blocking atomic.Bool // Send waits for Close

	mu    sync.Mutex
	calls []string
}

func (c *logConn) record(call, text string) error {
	if c.bench.write != nil {
		c.bench.write()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = append(c.calls, text)
	return c.bench.fault(call)
}

func (c *logConn) send(after, last int) (int, error) {
	if c.blocking.Load() {
		<-c.closed
		return 0, net.ErrClosed
	}
	return min(last, after+c.bench.batch), c.record("Send", fmt.Sprint(after, "-", last))
}

func (c *logConn) recv() (int, error) {
	select {
	case report := <-c.reports:
		return report()
	case <-c.closed:
		return 0, net.ErrClosed
	}
}

func (c *logConn) close() error {
	close(c.closed)
	if c.bench.closing != nil {
		<-c.bench.closing
	}
	return nil
}

func (c *logConn) report(stored int) {
	c.reports <- func() (int, error) { return stored, nil }
	synctest.Wait()
}

func (c *logConn) fail(err error) {
	c.reports <- func() (int, error) { return 109, err } // an index that comes with an error is no report
	synctest.Wait()
}

// take returns the calls of Send and Commit since the last take.
func (c *logConn) take() (calls []string) {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	calls, c.calls = c.calls, nil
	return calls
}

func (c *logConn) isClosed() bool {
	synctest.Wait()
	return kit.IsClosed(c.closed)
}

func TestRunLog_EachConnectionResumesFromItsFirstReport(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.batch = 50
		c := b.connect(110, 7)
		require.Equal(b, []string{"7-110", "57-110", "107-110"}, c.take(), "from below the list's start, without waiting")
		b.append(120)
		require.Equal(b, []string{"110-120"}, c.take())
		c.report(105)
		require.Equal(b, 105, b.list.Watermark())
		assert.Equal(b, []string{"112-120"}, b.reconnect(112).take())
		assert.Equal(b, 112, b.list.Watermark())
	})
}

func TestRunLog_WaitsForAppended(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.start()
		sleep(time.Second)
		require.Empty(b, b.log.take())
		sleep(time.Minute)
		require.Zero(b, b.dials())
		require.ErrorContains(b, b.connErr(), "Appended has not been called")
		b.append(101)
		sleep(time.Second)
		b.conn().report(100)
		assert.Equal(b, []string{"100-101"}, b.conn().take())
	})
}

func TestRunLog_SendThatReturnsAnIndexOutOfRangeFailsTheConnection(t *testing.T) {
	for _, sent := range []int{0, 100, 111} {
		inLogBubble(t, func(b *logBench) {
			b.append(110)
			opts := pipeline.LogOptions{Logger: slog.New(slog.DiscardHandler)}
			go pipeline.RunLog(b.Context(), b.list, peer, func(ctx context.Context) (pipeline.LogConn[int], error) {
				conn, err := b.dial(ctx)
				conn.Send = func(int, int) (int, error) { return sent, nil }
				return conn, err
			}, opts)
			b.conn().report(100)
			assert.True(b, b.conn().isClosed())
			assert.ErrorContains(b, b.connErr(), fmt.Sprint("Send(100, 110) returned ", sent))
		})
	}
}

func TestRunLog_LaterReportCountsOnlyIfItRises(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		c := b.connect(100, 100)
		c.blocking.Store(true)
		b.append(110)
		c.report(108) // ahead of what this connection has sent
		c.report(103) // a heartbeat that was overtaken
		c.report(108)
		assert.Equal(b, 108, b.match())
		assert.NoError(b, b.connErr())
		assert.Zero(b, b.list.Stats().AcksDuplicate)
	})
}

func TestRunLog_ReportOfAPeerOutsideTheQuorumCountsWhenItJoins(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		kit.MustSetQuorum(b, b.list, waitlist.All(leader, 2))
		var ends kit.Recorder[int]
		kit.ParkAt(b, b.list, ends.Record, 105)
		c := b.connect(110, 100)
		require.Equal(b, []string{"100-110"}, c.take())
		c.report(110)
		sleep(5 * time.Second)
		require.Equal(b, "ok: not in the quorum", b.state())
		require.Empty(b, b.log.take())

		assert.Equal(b, 1, kit.MustSetQuorum(b, b.list, waitlist.All(leader, peer)))
		assert.NoError(b, ends.TakeOne(b).Err)
		kit.MustSetQuorum(b, b.list, waitlist.All(leader))
		kit.MustSetQuorum(b, b.list, waitlist.All(leader, peer))
		assert.Equal(b, 110, b.match(), "after it has left and joined again")
	})
}

func TestRunLog_CommitFollowsTheWatermarkButNotBeyondWhatWasSent(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.batch, b.commits = 4, true
		b.list.Advance(106)
		c := b.connect(110, 100)
		require.Equal(b, []string{"commit 100", "100-110", "commit 104", "104-110", "commit 106", "108-110"}, c.take())
		b.list.Advance(107)
		require.Equal(b, []string{"commit 107"}, c.take())
		c.report(108)
		require.Equal(b, []string{"commit 108"}, c.take())
		kit.MustSetQuorum(b, b.list, waitlist.All(leader))
		require.Equal(b, []string{"commit 110"}, c.take())
		c.report(110)
		sleep(time.Hour)
		require.False(b, c.isClosed(), "a commit needs no response")
		assert.Equal(b, []string{"commit 110"}, b.reconnect(110).take())
	})
}

func TestRunLog_OrdinaryErrorEndsOnlyTheConnection(t *testing.T) {
	for _, call := range []string{"Send", "Commit"} {
		inLogBubble(t, func(b *logBench) {
			b.commits = true
			b.failOn(call, errReset)
			require.True(b, b.connect(110, 100).isClosed())
			require.ErrorIs(b, b.connErr(), errReset)
			require.Regexp(b, `level=WARN msg="pipeline: connection failed" list=log peer=7`, b.log.take())
			b.failOn(call, nil)
			sleep(time.Second)
			require.ErrorIs(b, b.connErr(), errReset, "before the first report")
			b.conn().report(100)
			assert.Contains(b, b.conn().take(), "100-110")
			assert.NoError(b, b.connErr())
		})
	}
}

func TestRunLog_TimeoutBoundsTheDialWithItsFirstReport(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.append(100)
		b.start()
		first := b.conn()
		sleep(timeout - 1)
		require.False(b, first.isClosed())
		sleep(time.Second)
		assert.True(b, first.isClosed())
		assert.ErrorContains(b, b.connErr(), "dial: timed out after 10s")
	})
}

func TestRunLog_FirstReportThatArrivesTooLateDoesNotCount(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.append(110)
		b.start()
		c := b.conn()
		c.reports <- func() (int, error) { <-c.closed; return 105, nil } // a second Close panics
		sleep(timeout + time.Second)
		assert.Equal(b, 2, b.dials())
		assert.Equal(b, 100, b.list.Watermark())
	})
}

// The indexes are negative, so that no zero value can stand in for the first report.
func TestLogConnErr_ShowsAStallBeforeALongTimeoutClosesTheConnection(t *testing.T) {
	for option, ofList := range map[time.Duration]time.Duration{0: time.Minute, time.Minute: time.Hour} {
		inLogBubble(t, func(b *logBench) {
			b.list = waitlist.NewWatermarkList(-100, waitlist.Options{Timeout: ofList})
			b.timeout, b.commits = option, true
			c := b.connect(-90, -95)
			require.Equal(b, []string{"commit -100", "-95--90"}, c.take())
			sleep(time.Minute - 1)
			require.ErrorContains(b, b.connErr(), "no working connection to peer 7: no response")
			require.False(b, c.isClosed())
			sleep(2 * time.Second)
			assert.True(b, c.isClosed())
		})
	}
}

func TestRunLog_FollowerOfAnIdleLogRecoversFromAStallWithItsFirstReport(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.connect(100, 100).fail(os.ErrDeadlineExceeded)
		sleep(5 * time.Second)
		require.Contains(b, b.state(), "silent")
		b.conn().report(100)
		sleep(2 * time.Second)
		assert.Equal(b, "ok: 0 behind, at index 100", b.state())
	})
}

func TestRunLog_UnbrokenSeriesOfCommitsIsNoStall(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.commits, b.write = true, func() {
			time.Sleep(time.Second - 1) // so that no check for a stall falls between two calls
			b.list.Advance(min(b.list.Watermark()+1, 120))
		}
		b.list.Appended(120)
		b.start()
		b.conn().report(120)
		sleep(time.Minute)
		assert.Equal(b, 1, b.dials())
		assert.Contains(b, b.conn().take(), "commit 120")
	})
}

func TestRunLog_FollowerThatHangsBehindHeartbeatsIsDialedAgain(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		c := b.connect(110, 100)
		for stored := 101; stored <= 105; stored++ {
			sleep(timeout - time.Second)
			c.report(stored)
		}
		for range 4 {
			sleep(timeout / 5)
			c.report(105)
		}
		sleep(timeout / 2)
		require.True(b, c.isClosed())

		for range 3 { // it accepts each new connection
			b.conn().report(105)
			require.ErrorContains(b, b.connErr(), "no response for 10s")
			sleep(timeout / 2)
			b.conn().report(105)
			require.Error(b, b.connErr())
			require.Regexp(b, "silent: 5 behind, at index 105; no working connection: .*no response", b.state())
			sleep(timeout * 3 / 4)
		}
		b.conn().report(105)
		b.conn().report(106)
		assert.NoError(b, b.connErr())
	})
}

func TestRunLog_StalledFollowerWorksOnceItsFirstReportHasRisen(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.connect(110, 100)
		sleep(timeout + 2*time.Second)
		b.conn().report(103)
		assert.NoError(b, b.connErr())
	})
}

func TestRunLog_BlockedSendIsAStall(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		c := b.connect(100, 100)
		c.blocking.Store(true)
		b.append(101)
		sleep(timeout + 2*time.Second)
		assert.True(b, c.isClosed())
	})
}

func TestRunLog_DeadFollowerOfAnIdleLogIsSilent(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		c := b.connect(100, 100)
		sleep(time.Hour)
		require.False(b, c.isClosed())
		require.Equal(b, "ok: 0 behind, at index 100", b.state())
		b.failOn("dial", errRefused)
		c.fail(io.EOF)
		sleep(10 * time.Second)
		require.Equal(b, "silent: 0 behind, at index 100; no working connection: dial: connection refused", b.state())
		require.Regexp(b, "level=WARN", b.log.take())

		b.failOn("dial", nil)
		sleep(time.Second)
		b.conn().report(100)
		sleep(2 * time.Second)
		assert.Equal(b, "ok: 0 behind, at index 100", b.state())
	})
}

func TestRunLog_OnlyMemberLagsBehindALeaderOutsideTheQuorum(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		kit.MustSetQuorum(t, b.list, waitlist.All(peer))
		c := b.connect(100, 100)
		require.Equal(b, "ok: 0 behind, at index 100", b.state())
		for second := 1; second <= 20; second++ {
			b.list.Appended(100 + 10*second)
			sleep(time.Second)
			c.report(100 + second)
		}
		require.Equal(b, "lagging: behind the leader, at index 120", b.state())
		c.report(300)
		assert.Equal(b, "ok: 0 behind, at index 300", b.state())
	})
}

func TestRunLog_LaggingFollowerMissesNothing(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		c := b.connect(200, 100)
		for stored := 101; stored < 120; stored++ {
			sleep(time.Second)
			c.report(stored)
		}
		b.reconnect(120)
		lines := fmt.Sprint(b.log.take())
		assert.Contains(b, lines, "still sent every request")
		assert.NotContains(b, lines, "misses")
	})
}

func TestRunLog_WarnsOfAPromptFollowerBehindASlowSend(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.batch, b.write = 1, func() { time.Sleep(time.Second) }
		c := b.connect(120, 100)
		for stored := 101; stored <= 120; stored++ {
			sleep(time.Second)
			c.report(stored)
		}
		assert.Regexp(b, "WARN.*still sent every request", b.log.take())
	})
}

func TestRunLog_LostEntriesStopCounting(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.append(105)
		b.list.Appended(110) // the leader has not acked the rest
		b.start()
		b.conn().report(110)
		require.True(b, b.reconnect(102).isClosed())
		require.ErrorIs(b, b.returned(), pipeline.ErrMissingEntries)
		require.Equal(b, 102, b.match())
		b.list.Ack(110, leader)
		require.Equal(b, 105, b.list.Watermark(), "it neither falls, nor rises by the lost acks")

		b.start()
		b.conn().report(102)
		require.Equal(b, []string{"102-110"}, b.conn().take())
		b.conn().report(110)
		assert.Equal(b, 110, b.list.Watermark())
	})
}

func TestRunLog_FindsALossByTheMatchOrByAnEarlierReport(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.append(110)
		b.list.Ack(108, peer)
		b.connect(110, 107)
		assert.ErrorIs(b, b.returned(), pipeline.ErrMissingEntries)
	})
	inLogBubble(t, func(b *logBench) {
		kit.MustSetQuorum(b, b.list, waitlist.All(leader))
		b.connect(110, 108)
		b.reconnect(107)
		require.ErrorIs(b, b.returned(), pipeline.ErrMissingEntries)
		assert.ErrorContains(b, b.connErr(), "it has no RunLog", "only a member's error is kept")
		kit.MustSetQuorum(b, b.list, waitlist.All(leader, peer))
		assert.Zero(b, b.match())
	})
}

func TestRunLog_StopsWhenTheLogsMayHaveDiverged(t *testing.T) {
	for name, diverge := range map[string]func(*logBench){
		"a later report beyond the end": func(b *logBench) { b.conn().report(111) },
		"a first report beyond the end": func(b *logBench) { b.reconnect(111) },
		"Truncate":                      func(b *logBench) { _, _ = b.list.Truncate(110, nil) },
		"a lower Appended":              func(b *logBench) { b.list.Appended(109) },
		"BeginTerm":                     func(b *logBench) { b.list.BeginTerm(111) },
		"Truncate during a backoff":     func(b *logBench) { b.conn().fail(errReset); _, _ = b.list.Truncate(110, nil) },
		"Truncate, and then Close":      func(b *logBench) { _, _ = b.list.Truncate(110, nil); b.list.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			inLogBubble(t, func(b *logBench) {
				b.connect(110, 102)
				diverge(b)
				assert.ErrorIs(b, b.returned(), pipeline.ErrDiverged)
				assert.ErrorIs(b, b.connErr(), pipeline.ErrDiverged)
				assert.Equal(b, 102, b.list.Watermark())
			})
		})
	}
}

func TestRunLog_SendsNothingAfterACut(t *testing.T) {
	for range 20 { // the new entries race with the stopping of the RunLog
		inLogBubble(t, func(b *logBench) {
			c := b.connect(110, 110)
			b.list.BeginTerm(111)
			b.list.Appended(120)
			assert.Empty(b, c.take())
		})
	}
}

func TestRunLog_ShutdownDuringADialDoesNotHideACut(t *testing.T) {
	for range 20 { // the cut races with the shutdown
		inLogBubble(t, func(b *logBench) {
			b.append(110)
			err := pipeline.RunLog(b.Context(), b.list, peer, func(context.Context) (pipeline.LogConn[int], error) {
				b.list.Appended(105)
				b.list.Close()
				return pipeline.LogConn[int]{}, errRefused
			}, pipeline.LogOptions{Logger: slog.New(slog.DiscardHandler)})
			assert.ErrorIs(b, err, pipeline.ErrDiverged)
		})
	}
}

func TestRunLog_DivergedFollowerCountsOnceInAcksBeyond(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*logBench)
		want uint64
	}{
		"a first report beyond the end": {func(b *logBench) { b.reconnect(140) }, 1},
		"a later report beyond the end": {func(b *logBench) { b.conn().report(140) }, 1},
		"ErrDiverged from Recv":         {func(b *logBench) { b.conn().fail(pipeline.ErrDiverged) }, 1},
		"ErrDiverged from Send":         {func(b *logBench) { b.failOn("Send", pipeline.ErrDiverged); b.append(121) }, 1},
		"lost entries":                  {func(b *logBench) { b.reconnect(101) }, 0},
		"the leader cuts its log":       {func(b *logBench) { b.list.Appended(119) }, 0},
	} {
		for _, quorum := range []waitlist.Quorum{waitlist.All(leader, peer), waitlist.All(leader)} {
			inLogBubble(t, func(b *logBench) {
				kit.MustSetQuorum(b, b.list, quorum)
				b.connect(120, 102)
				c.end(b)
				require.Error(b, b.returned())
				assert.Equal(b, c.want, b.list.Stats().AcksBeyond, "%s, under %v", name, quorum)
			})
		}
	}

	// The divergence races with the end of ctx, and must count whenever RunLog returns it. That
	// race is unlikely on a single core.
	for range 1000 {
		list := waitlist.NewWatermarkList(0, kit.ManualSweepOptions)
		list.Appended(1)
		ctx, cancel := context.WithCancel(t.Context())
		err := pipeline.RunLog(ctx, list, peer, func(context.Context) (pipeline.LogConn[int], error) {
			var canceling atomic.Bool
			go func() { canceling.Store(true); cancel() }()
			for range 100_000 { // spin, because a goroutine that blocks would wake too late
				if canceling.Load() {
					break
				}
			}
			return pipeline.LogConn[int]{}, pipeline.ErrDiverged
		}, pipeline.LogOptions{Logger: slog.New(slog.DiscardHandler)})
		require.Equal(t, errors.Is(err, pipeline.ErrDiverged), list.Stats().AcksBeyond == 1, "after %v", err)
	}
}

func TestRunLog_LowerAppendedDoesNotSilentlyHideCommittedEntries(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.connect(110, 100)
		b.list.Advance(110)
		b.list.Appended(105)
		assert.ErrorIs(b, b.returned(), pipeline.ErrDiverged)
		assert.Equal(b, waitlist.AckCounted, b.list.Ack(110, peer), "the end for acks stays at the watermark")
	})
}

func TestRunLog_ReportInFlightDuringACutDoesNotCount(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.connect(110, 102).reports <- func() (int, error) {
			_, _ = b.list.Truncate(105, nil)
			b.list.Appended(110) // other entries
			return 110, nil
		}
		assert.ErrorIs(b, b.returned(), pipeline.ErrDiverged)
		assert.Equal(b, 102, b.match())
	})
}

func TestRunLog_ContinuesUnlessTheEndOfTheLogIsLowered(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.start()
		b.list.BeginTerm(101)
		b.append(110)
		b.conn().report(100)
		_, err := b.list.Truncate(111, nil)
		require.NoError(b, err)
		b.append(110)
		assert.NoError(b, b.connErr())
	})
}

func TestRunLog_FinalErrorOfTheUserEndsItAndStaysVisible(t *testing.T) {
	for _, final := range []error{pipeline.ErrMissingEntries, pipeline.ErrDiverged} {
		cause := fmt.Errorf("needs a snapshot: %w", final)
		for name, fail := range map[string]func(*logBench){
			"dial":       func(b *logBench) { b.failOn("dial", cause); b.start() },
			"Send":       func(b *logBench) { b.failOn("Send", cause); b.connect(110, 100) },
			"Commit":     func(b *logBench) { b.failOn("Commit", cause); b.connect(110, 100) },
			"first Recv": func(b *logBench) { b.start(); b.conn().fail(cause) },
			"later Recv": func(b *logBench) { b.connect(110, 100).fail(cause) },
		} {
			t.Run(name, func(t *testing.T) {
				inLogBubble(t, func(b *logBench) {
					b.commits = true
					b.append(110)
					fail(b)
					require.ErrorIs(b, b.returned(), cause)
					lines := b.log.take()
					require.Len(b, lines, 1)
					require.Regexp(b, `level=ERROR msg="pipeline: follower cannot resume" .*needs a snapshot`, lines[0])
					sleep(time.Hour)
					require.ErrorIs(b, b.connErr(), cause)
					require.Regexp(b, "silent: .*needs a snapshot", b.state())
				})
			})
		}
	}
}

func TestRunLog_FinalErrorIsForgottenWhenThePeerLeavesOrGetsANewRunLog(t *testing.T) {
	for name, forget := range map[string]func(*logBench){
		"leaves":     func(b *logBench) { kit.MustSetQuorum(b, b.list, waitlist.All(leader)) },
		"new RunLog": func(b *logBench) { b.start(); b.cancel(nil) },
	} {
		t.Run(name, func(t *testing.T) {
			inLogBubble(t, func(b *logBench) {
				b.connect(110, 111)
				kit.MustSetQuorum(b, b.list, waitlist.Majority(leader, 2, peer))
				require.ErrorIs(b, b.connErr(), pipeline.ErrDiverged)
				forget(b)
				assert.ErrorContains(b, b.connErr(), "it has no RunLog")
			})
		})
	}
}

func TestRunLog_CauseOfItsContextIsNeverFinal(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.append(100)
		ctx, cancel := context.WithCancelCause(b.Context())
		cause := fmt.Errorf("of another follower: %w", pipeline.ErrDiverged)
		err := pipeline.RunLog(ctx, b.list, peer, func(ctx context.Context) (pipeline.LogConn[int], error) {
			cancel(cause)
			return pipeline.LogConn[int]{}, context.Cause(ctx)
		}, pipeline.LogOptions{Logger: slog.New(slog.NewTextHandler(&b.log, nil))})
		assert.Equal(b, cause, err)
		assert.Empty(b, b.log.take())
		assert.False(b, errors.Is(b.connErr(), pipeline.ErrDiverged))
	})
}

func TestRunLog_ShutdownDialsForParkedRequestsAndDrains(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.commits = true
		var ends kit.Recorder[int]
		kit.ParkAt(b, b.list, ends.Record, 105)
		b.connect(110, 100)
		go b.list.Shutdown(b.Context())
		c := b.reconnect(100)
		c.report(105)
		require.NoError(b, ends.TakeOne(b).Err)
		require.False(b, c.isClosed(), "the rest may still be in a buffer")
		c.report(110)
		assert.NoError(b, b.returned())
		assert.Equal(b, "commit 110", slices.Max(c.take()))
	})
}

func TestRunLog_ReturnsAsSoonAsNothingIsLeftToDrain(t *testing.T) {
	for name, shutDown := range map[string]func(*logBench){
		"before Appended":         func(b *logBench) { b.start(); b.list.Close() },
		"before the first report": func(b *logBench) { b.append(110); b.start(); b.list.Close() },
		"idle":                    func(b *logBench) { b.connect(110, 110); b.list.Close() },
		"at the last report":      func(b *logBench) { b.connect(110, 100); b.list.Close(); b.conn().report(110) },
	} {
		t.Run(name, func(t *testing.T) {
			inLogBubble(t, func(b *logBench) {
				shutDown(b)
				assert.NoError(b, b.returned())
				assert.Empty(b, b.log.take())
			})
		})
	}
}

func TestRunLog_DrainIsBounded(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		c := b.connect(110, 100)
		b.list.Close()
		sleep(timeout / 2)
		c.report(101)
		sleep(timeout / 2)
		assert.NoError(b, b.returned())
		assert.Regexp(b, "may still lack the log after index 101", b.log.take())
	})
}

func TestRunLog_DeadLearnerPutsNoQuorumAtRisk(t *testing.T) {
	for _, hasQuorum := range []bool{false, true} {
		inLogBubble(t, func(b *logBench) {
			b.list = waitlist.NewWatermarkList(100, waitlist.Options{})
			if hasQuorum {
				kit.MustSetQuorum(b, b.list, waitlist.All(leader))
			}
			b.failOn("dial", errRefused)
			b.append(100)
			b.start()
			sleep(time.Minute)
			assert.Contains(b, b.state(), "silent: not in the quorum")
			page := pageJSON(debug.List("", b.list))
			assert.NotContains(b, page, "stalled")
			assert.Regexp(b, `"total_at_risk":\s*0`, page)
		})
	}
}

func TestRunLog_RedialsAfterACallbackExitsTheGoroutineOfRecv(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		first := b.connect(102, 100)
		require.NoError(b, b.list.Add(101, exitGoroutine))
		first.report(101)
		require.True(b, kit.IsClosed(first.closed), "the connection is open without a reader")

		sleep(time.Second)
		b.conn().report(101)
		b.conn().report(102)
		assert.Equal(b, 102, b.list.Watermark())
	})
}

func TestRunLog_MisusePanics(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.append(100)
		run := func(dial func(context.Context) (pipeline.LogConn[int], error), timeout time.Duration) func() {
			return func() { _ = pipeline.RunLog(b.Context(), b.list, peer, dial, pipeline.LogOptions{Timeout: timeout}) }
		}
		assert.PanicsWithValue(b, "pipeline: dial is nil", run(nil, 0))
		assert.PanicsWithValue(b, "pipeline: LogOptions.Timeout is negative: -1ns", run(b.dial, -1))
		for _, omit := range []func(*pipeline.LogConn[int]){
			func(c *pipeline.LogConn[int]) { c.Send = nil },
			func(c *pipeline.LogConn[int]) { c.Recv = nil },
			func(c *pipeline.LogConn[int]) { c.Close = nil },
		} {
			assert.PanicsWithValue(b, "pipeline: dial returned a LogConn with a nil function", run(func(ctx context.Context) (pipeline.LogConn[int], error) {
				c, err := (&logBench{T: b.T}).dial(ctx)
				omit(&c)
				return c, err
			}, 0))
		}
		assert.ErrorContains(b, b.connErr(), "it has no RunLog")
	})
}

func pageJSON(source debug.Option) string {
	w := httptest.NewRecorder()
	debug.Handler(source).ServeHTTP(w, httptest.NewRequest("GET", "/?format=json", nil))
	return w.Body.String()
}

func TestRunLog_SetQuorumDoesNotRestoreAcksThatAnotherRunLogHasWithdrawn(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		kit.MustSetQuorum(b, b.list, waitlist.All(leader, peer, 9))
		b.connect(110, 110) // this RunLog has not returned yet when the next one starts

		dial := func(context.Context) (pipeline.LogConn[int], error) {
			return pipeline.LogConn[int]{
				Send:  func(_, last int) (int, error) { return last, nil },
				Recv:  func() (int, error) { return 105, nil },
				Close: func() error { return nil },
			}, nil
		}
		err := pipeline.RunLog(b.Context(), b.list, peer, dial, pipeline.LogOptions{Logger: slog.New(slog.DiscardHandler)})
		require.ErrorIs(b, err, pipeline.ErrMissingEntries)

		kit.MustSetQuorum(b, b.list, waitlist.All(leader, peer))
		require.Equal(b, 105, b.list.Watermark())
	})
}

func TestRunLog_PromotionDoesNotCountWhatALearnerReportedToAnEarlierRunLog(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		kit.MustSetQuorum(b, b.list, waitlist.All(leader, 2))
		b.append(110)
		earlier, _ := b.startEarlier()
		earlier.conn().report(110)
		earlier.cancel(nil)
		b.connect(110, 103) // the learner has been rebuilt
		kit.MustSetQuorum(b, b.list, waitlist.Majority(leader, 2, peer))
		assert.Equal(b, 103, b.list.Watermark())
	})
}

func TestRunLog_EarlierRunLogDoesNotHideAFinalError(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.append(110)
		earlier, release := b.startEarlier()
		earlier.conn().report(110)
		earlier.cancel(nil)
		b.connect(110, 111)
		require.ErrorIs(b, b.returned(), pipeline.ErrDiverged)
		assert.ErrorIs(b, b.connErr(), pipeline.ErrDiverged, "while the earlier RunLog closes")
		release()
		require.Equal(b, context.Canceled, earlier.returned())
		assert.ErrorIs(b, b.connErr(), pipeline.ErrDiverged)
	})
}

func TestRunLog_ReplacedRunLogReturnsAndItsLateReportDoesNotCount(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.append(110)
		earlier, release := b.startEarlier()
		earlier.conn().report(102)
		arrives := make(chan int)
		earlier.conn().reports <- func() (int, error) { return <-arrives, nil }
		b.start()
		assert.Equal(b, 102, b.match(), "a member keeps its acks")
		b.conn().report(103)
		arrives <- 110
		release()

		err := earlier.returned()
		assert.ErrorContains(b, err, "another RunLog has been started")
		assert.NotErrorIs(b, err, pipeline.ErrDiverged)
		assert.NotErrorIs(b, err, pipeline.ErrMissingEntries)
		assert.Empty(b, earlier.log.take())
		assert.Equal(b, 103, b.match())
		assert.NoError(b, b.connErr())
	})
}

func TestRunLog_ErrorOfAReplacedRunLogIsNotShown(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		b.append(110)
		earlier, release := b.startEarlier()
		earlier.conn().report(100)
		earlier.conn().report(111)
		b.start()
		release()
		require.ErrorIs(b, earlier.returned(), pipeline.ErrDiverged)
		assert.ErrorContains(b, b.connErr(), "the first dial has not returned")
	})
}

func TestRunLog_ReplacedRunLogReturnsNoFinalError(t *testing.T) {
	for range 20 { // the error races with the replaced RunLog's own stopping
		inLogBubble(t, func(b *logBench) {
			b.append(110)
			quiet := pipeline.LogOptions{Logger: slog.New(slog.DiscardHandler)}
			replaced := make(chan struct{})
			earlier := inBackground(func() error {
				return pipeline.RunLog(b.Context(), b.list, peer, func(context.Context) (pipeline.LogConn[int], error) {
					<-replaced
					return pipeline.LogConn[int]{}, pipeline.ErrMissingEntries
				}, quiet)
			})
			go func() {
				_ = pipeline.RunLog(b.Context(), b.list, peer, func(ctx context.Context) (pipeline.LogConn[int], error) {
					close(replaced)
					return b.dial(ctx)
				}, quiet)
			}()
			assert.ErrorContains(b, <-earlier, "another RunLog has been started")
		})
	}
}

func TestRunLog_CanceledRunLogDoesNotReplaceItsSuccessor(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		canceled, cancel := context.WithCancel(b.Context())
		cancel()
		startLate := func() error { return pipeline.RunLog(canceled, b.list, peer, b.dial, pipeline.LogOptions{}) }
		c := b.connect(110, 100)
		require.Equal(b, context.Canceled, startLate())
		require.NoError(b, b.connErr())
		c.report(111)
		require.Equal(b, context.Canceled, startLate())
		assert.ErrorIs(b, b.connErr(), pipeline.ErrDiverged)
	})
}

func TestRunLog_FollowerThatDropsEveryConnectionHasStalled(t *testing.T) {
	for _, lifetime := range []time.Duration{0, 2 * time.Second} {
		inLogBubble(t, func(b *logBench) {
			b.connect(110, 100)
			for range 6 {
				sleep(lifetime)
				b.reconnect(100)
			}
			require.ErrorIs(b, b.connErr(), errReset)
			b.conn().report(101)
			assert.NoError(b, b.connErr())
		})
	}
}

func TestRunLog_MatchAndThePageShowHowFarALearnerIs(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		kit.MustSetQuorum(b, b.list, waitlist.All(leader))
		b.connect(200, 100).report(170)
		assert.Equal(b, 170, b.match())
		for format, want := range map[string]string{
			"json": `"match":\s*"170",\s*"lag":\s*30`,
			"text": "30 behind, at index 170; not in the quorum",
			"html": "30 behind, at index 170; not in the quorum",
		} {
			page := httptest.NewRecorder()
			debug.Handler(debug.List("", b.list)).ServeHTTP(page, httptest.NewRequest("GET", "/?format="+format, nil))
			assert.Regexp(b, want, page.Body.String())
		}

		b.reconnect(150)
		_, known := b.list.Match(peer)
		assert.False(b, known, "the learner has lost entries")
	})
}

func TestRunLog_LearnerCatchesUpWithoutWarnings(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		kit.MustSetQuorum(b, b.list, waitlist.All(leader))
		c := b.connect(200, 100)
		for stored := 101; stored < 130; stored++ {
			sleep(time.Second)
			c.report(stored)
		}
		assert.Empty(b, b.log.take())
	})
}

func TestRunLog_SendsNoFurtherThanAppendedAlthoughTheWatermarkIsBeyond(t *testing.T) {
	inLogBubble(t, func(b *logBench) {
		c := b.connect(110, 110)
		b.list.Advance(200)
		b.list.Appended(120)
		assert.Equal(b, []string{"110-120"}, c.take())
	})
}
