//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/harness"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/postgres"
)

// The tests run this very program as the coordinator that they kill.
func TestMain(m *testing.M) {
	if harness.IsCoordinator() {
		os.Exit(runCoordinator(os.Stdin, os.Stdout))
	}
	if os.Getenv(harness.RoleVariable) == "scenario" {
		os.Args = os.Args[:1]
		main()
		return
	}
	if os.Getenv("GORACE") == "" {
		// Under the race detector each coordinator would take a second to exit.
		os.Setenv("GORACE", "atexit_sleep_ms=0")
	}
	code := m.Run()
	if c, err := servers(); err == nil {
		c.Stop()
	}
	os.Exit(code)
}

// servers are shared by the tests, each of which has schemas of its own. They run with
// fsync off: here processes are killed, not machines, and what a killed process
// has written is safe in the operating system's cache.
var servers = sync.OnceValues(func() (*postgres.Cluster, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return postgres.StartCluster(ctx, "north", "south")
})

func testCluster(t *testing.T) *postgres.Cluster {
	c, err := servers()
	if errors.Is(err, postgres.ErrNoPostgres) {
		if ci, _ := strconv.ParseBool(os.Getenv("CI")); !ci {
			t.Skip(err)
		}
	}
	require.NoError(t, err)
	return c
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeoutCause(t.Context(), 40*time.Second, errors.New("the test takes too long"))
	t.Cleanup(cancel)
	return ctx
}

func account(b, number int) bank.Account { return bank.Account{Bank: b, Number: number} }

func transfer(request string, from, to bank.Account, amount int64) bank.Transfer {
	return bank.Transfer{Request: request, From: from, To: to, Amount: amount}
}

var names atomic.Int64

// freshName does for a schema and a file, also when the tests run more than once.
func freshName() string { return fmt.Sprint("test_", names.Add(1)) }

func newWorkload(t *testing.T, accounts int, balance int64) *harness.Workload {
	ctx := testContext(t)
	w, err := harness.OpenWorkload(ctx, testCluster(t), freshName(), accounts, balance)
	require.NoError(t, err)
	// What a failed test has left prepared is not to be found by this one.
	left, err := w.LeftPrepared(ctx)
	require.NoError(t, err)
	for i, ids := range left {
		for _, id := range ids {
			require.NoError(t, bank.WithConn(ctx, w.Banks[i], func(conn *pgx.Conn) error { return bank.Finish(ctx, conn, id, false) }))
		}
	}
	return w
}

// newDir is a directory for a log. Unlike t.TempDir it is removed even if the test is killed.
func newDir(t *testing.T) string {
	dir := filepath.Join(testCluster(t).Scratch.Path, freshName())
	require.NoError(t, os.Mkdir(dir, 0o700))
	return dir
}

func newSupervisor(t *testing.T, w *harness.Workload, crashes ...failpoint.CrashAt) *harness.Supervisor {
	sup := &harness.Supervisor{Config: harness.Config{Dir: newDir(t), Banks: w.Banks}, Crashes: crashes}
	t.Cleanup(sup.Kill)
	return sup
}

// local is a coordinator in the test's own process, where the test sees inside.
type local struct{ *coordinator }

func (l local) Transfer(ctx context.Context, t bank.Transfer) bank.Result {
	reply := make(chan bank.Result, 1)
	l.begin(t, func(r bank.Result) { reply <- r })
	select {
	case r := <-reply:
		return r
	case <-ctx.Done():
		return bank.Result{Verdict: bank.Unknown, Reason: bank.ReasonOther, Detail: ctx.Err().Error()}
	}
}

// stopped stops a coordinator and returns its statistics.
func stopped(t *testing.T, c *coordinator) waitlist.Stats {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	stats, err := c.close(ctx)
	require.NoError(t, err)
	return stats
}

// nothingIsParked checks the statistics of a stopped coordinator.
func nothingIsParked(t *testing.T, s waitlist.Stats) {
	t.Helper()
	require.Zero(t, s.Parked)
	require.Zero(t, s.Running)
	ends := s.Reached + s.Completed + s.TimedOut + s.Unreachable + s.Failed + s.Truncated + s.SessionEnded + s.Canceled + s.Closed
	require.Equal(t, s.Added, ends, "%+v", s)
}

const (
	testTransfers = 2000
	testClients   = 8
	testAccounts  = 40
)

// Half of the 2,000 transfers go through coordinators that are killed, half through one
// whose servers are.
var transfersPerCrash = testTransfers/2/len(failpoint.Steps) + 1

// crashAfter is how often a step is taken before the crash, so that it comes in the
// middle of the traffic.
const crashAfter = 5

func TestNoCrashOfTheCoordinatorLosesOrMakesMoney(t *testing.T) {
	for _, s := range failpoint.Steps {
		t.Run(string(s), func(t *testing.T) {
			ctx := testContext(t)
			w := newWorkload(t, testAccounts, harness.OpeningBalance)
			crashes := []failpoint.CrashAt{{Step: s, After: crashAfter}}
			if s == failpoint.Recovering {
				// There has to be something to recover. Then the recovery is cut
				// short, and another completes it.
				crashes = []failpoint.CrashAt{{Step: failpoint.Decided, After: crashAfter}, {Step: failpoint.Recovering, After: 1}}
			}
			sup := newSupervisor(t, w, crashes...)
			deaths := 0
			sup.OnExit = func(failpoint.CrashAt, error) { deaths++ }
			require.NoError(t, w.Run(ctx, sup, transfersPerCrash, testClients))
			stats, err := sup.Stop()
			require.NoError(t, err)
			nothingIsParked(t, stats)
			require.Equal(t, len(crashes), deaths, "times that a coordinator has died")
			require.NoError(t, w.Audit(ctx))
		})
	}
}

func TestNoCrashOfAServerLosesOrMakesMoney(t *testing.T) {
	for i, s := range failpoint.Steps {
		t.Run(string(s), func(t *testing.T) {
			ctx := testContext(t)
			crash := failpoint.CrashAt{Step: s, After: crashAfter}
			w := newWorkload(t, testAccounts, harness.OpeningBalance)
			dir := newDir(t)
			first := transfer("first", account(0, 0), account(1, 0), 1)
			if s == failpoint.Recovering {
				// A coordinator dies first, so that there is something to recover.
				crash.After = 1
				sup := &harness.Supervisor{Config: harness.Config{Dir: dir, Banks: w.Banks}, Crashes: []failpoint.CrashAt{{Step: failpoint.Decided, After: 1}}}
				require.Equal(t, bank.Unknown, sup.Transfer(ctx, first).Verdict)
				sup.Kill()
			}

			victim := testCluster(t).Servers[i%2]
			killed, restarted := make(chan struct{}), make(chan error, 1)
			noticed, notice := context.WithCancel(ctx)
			defer notice()
			kill := func() {
				close(killed)
				err := victim.Kill()
				go func() {
					<-noticed.Done()
					restarted <- errors.Join(err, victim.Start(ctx))
				}()
			}
			c, err := open(ctx, dir, w.Banks, crash.Probe(kill))
			require.NoError(t, err)
			svc := outageWatcher{local{c}, notice}
			serveErr := errors.Join(w.Submit(ctx, svc, first), w.Run(ctx, svc, transfersPerCrash, testClients))
			notice() // in case no client needed the dead server
			stats := stopped(t, c)
			select {
			case <-killed:
				require.NoError(t, errors.Join(<-restarted, serveErr)) // the one explains the other
			default:
				require.NoError(t, serveErr)
				t.Fatal("the traffic did not get to the step")
			}
			nothingIsParked(t, stats)
			require.NoError(t, w.Audit(ctx))
		})
	}
}

func TestANoVoteAbortsAtOnce(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 2, 100)
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent()) // a coordinator takes its goroutines with it
	c, err := open(ctx, newDir(t), w.Banks, nil)
	require.NoError(t, err)
	defer c.close(ctx)

	// Somebody else holds the receiving account, so that the receiving server cannot
	// vote before its lock timeout.
	require.NoError(t, bank.WithConn(ctx, w.Banks[1], func(holder *pgx.Conn) error {
		_, err := bank.Execute(ctx, holder, "begin; update accounts set balance = balance where number = 0")
		require.NoError(t, err)

		// Once is enough: had the abort to wait for that vote, it never would be so
		// quick, while on a busy machine much else can make it slow.
		quick := false
		for i := range 20 {
			overdraft := transfer(fmt.Sprint(harness.TooMuch, i), account(0, 0), account(1, 0), 101)
			began := time.Now()
			r := local{c}.Transfer(ctx, overdraft)
			if quick = r.Reason == bank.ReasonFunds && time.Since(began) < bank.LockTimeout; quick {
				break
			}
		}
		require.True(t, quick, "no abort came before the other server could vote")

		r := local{c}.Transfer(ctx, transfer("held-up", account(0, 1), account(1, 0), 1))
		require.Equal(t, bank.ReasonBusy, r.Reason)
		return nil
	}))
	final := func(ask bank.Transfer) bank.Result {
		require.NoError(t, w.Submit(ctx, local{c}, ask))
		return w.Results[ask.Request]
	}
	require.Equal(t, bank.ReasonNoAccount, final(transfer("nowhere", account(0, 0), account(1, 2), 1)).Reason)
	require.Equal(t, bank.ReasonBad, final(transfer("nothing", account(0, 0), account(1, 0), 0)).Reason)
	delete(w.Results, "nowhere")
	delete(w.Results, "nothing")
	all := transfer("all", account(0, 0), account(1, 0), 100)
	require.Equal(t, bank.Committed, final(all).Verdict)
	require.Equal(t, bank.ReasonDone, final(all).Reason, "a request that is repeated must not be made twice")
	require.Equal(t, bank.Committed, final(transfer("within", account(1, 1), account(1, 0), 100)).Verdict)
	nothingIsParked(t, stopped(t, c))
	require.NoError(t, w.Audit(ctx))
}

func TestDeadServerAbortsWhatWaitsForIt(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 50, harness.OpeningBalance)
	c, err := open(ctx, newDir(t), w.Banks, nil)
	require.NoError(t, err)
	victim := testCluster(t).Servers[1]
	require.NoError(t, victim.Kill())
	defer victim.Start(context.WithoutCancel(ctx)) // for the tests that follow, if this one fails

	began := time.Now()
	replies := make(chan bank.Result, 50)
	for i := range cap(replies) {
		c.begin(transfer(fmt.Sprint("r", i), account(0, i), account(1, i), 1), func(r bank.Result) { replies <- r })
	}
	for range cap(replies) {
		r := <-replies
		require.Equal(t, bank.ReasonUnreachable, r.Reason, "%+v", r)
	}
	require.Less(t, time.Since(began), voteTimeout, "they waited for a vote that could not come")

	require.NoError(t, victim.Start(ctx))
	require.NoError(t, w.Run(ctx, local{c}, 20, 4))
	nothingIsParked(t, stopped(t, c))
	require.NoError(t, w.Audit(ctx))
}

// A vote can get lost after the server has prepared. Nobody knows of that
// transaction then, except the server.
func TestForgottenTransactionIsRolledBack(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 1, 100)
	c, err := open(ctx, newDir(t), w.Banks, nil)
	require.NoError(t, err)
	forget := func(id string, changes ...bank.Change) {
		require.NoError(t, bank.WithConn(ctx, w.Banks[0], func(conn *pgx.Conn) error {
			return bank.Prepare(ctx, conn, id, bank.Transfer{Request: id}, changes)
		}))
	}
	left := func() []string {
		ids, err := w.LeftPrepared(ctx)
		require.NoError(t, err)
		return ids[0]
	}
	foreign := "twophase-another-1-1" // under another log, which may know of a commit
	forget(c.prefix()+"1-1000", bank.Change{Account: 0, Delta: -1})
	require.Eventually(t, func() bool { return len(left()) == 0 }, 5*time.Second, 20*time.Millisecond)
	forget(foreign, bank.Change{Account: 0, Delta: -1})
	forget(c.prefix() + "1-1001") // once this is gone, the resolver has passed over foreign
	require.Eventually(t, func() bool { return len(left()) <= 1 }, 5*time.Second, 20*time.Millisecond)
	nothingIsParked(t, stopped(t, c))
	require.Equal(t, []string{foreign}, left(), "another coordinator's transaction was decided")
	require.NoError(t, bank.WithConn(ctx, w.Banks[0], func(conn *pgx.Conn) error { return bank.Finish(ctx, conn, foreign, false) }))
	require.NoError(t, w.Audit(ctx))
}

func TestTwoCoordinatorsCannotShareALog(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 2, 100)
	sup := newSupervisor(t, w)
	_, err := sup.Current(ctx)
	require.NoError(t, err)
	_, err = harness.StartCoordinator(ctx, sup.Config)
	require.ErrorContains(t, err, "another coordinator has the log")
	_, err = sup.Stop()
	require.NoError(t, err)
}

func TestScenarioRuns(t *testing.T) {
	testCluster(t) // or skip
	require.NoError(t, harness.Scenario(testContext(t), 150))
}

// When the disk fails nobody can tell whether the decision is on it.
func TestFailingLogLeavesTheTransactionToTheNextCoordinator(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 1, 100)
	dir := newDir(t)
	c, err := open(ctx, dir, w.Banks, nil)
	require.NoError(t, err)
	// A pipe takes what is written, and cannot be forced to any disk.
	end, pipe, err := os.Pipe()
	require.NoError(t, err)
	defer end.Close()
	c.log.File.Close()
	c.log.File = pipe
	ask := transfer("r", account(0, 0), account(1, 0), 1)
	r := local{c}.Transfer(ctx, ask)
	require.Equal(t, bank.Unknown, r.Verdict)
	r = local{c}.Transfer(ctx, transfer("other", account(1, 0), account(0, 0), 1))
	require.True(t, r.Reason.Retryable(), "%+v", r)

	soon, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	stats, err := c.close(soon)
	require.Error(t, err)
	nothingIsParked(t, stats)
	left, err := w.LeftPrepared(ctx)
	require.NoError(t, err)
	require.Len(t, left[0], 1)
	require.Equal(t, left[0], left[1])

	c, err = open(ctx, dir, w.Banks, nil)
	require.NoError(t, err)
	left, err = w.LeftPrepared(ctx)
	require.NoError(t, err)
	require.Equal(t, [][]string{{}, {}}, left)
	require.NoError(t, w.Submit(ctx, local{c}, ask))
	require.Equal(t, bank.Committed, w.Results["r"].Verdict, "rolled back before, since nothing was written")
	nothingIsParked(t, stopped(t, c))
	require.NoError(t, w.Audit(ctx))
}

// Shutdown aborts the entry of a transaction whose commit record is still being synced. That must not make it an orphan.
func TestShutdownDuringASlowLogWriteRollsNothingBack(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 1, 100)
	syncing, synced := make(chan struct{}), make(chan struct{})
	c, err := open(ctx, newDir(t), w.Banks, failpoint.CrashAt{Step: failpoint.Written}.Probe(func() { close(syncing); <-synced }))
	require.NoError(t, err)
	submitted := make(chan error, 1)
	go func() { submitted <- w.Submit(ctx, local{c}, transfer("r", account(0, 0), account(1, 0), 1)) }()
	<-syncing

	expired, cancel := context.WithCancel(ctx)
	cancel()
	_, err = c.drain(expired)
	require.Error(t, err)
	lazy := w.Banks[0].Lazy(c.appName())
	require.NoError(t, c.resolve(ctx, c.participants[0], lazy, c.appName())) // a pass that runs before drain stops the workers
	lazy.Close()

	close(synced)
	require.NoError(t, <-submitted)
	require.Equal(t, bank.Committed, w.Results["r"].Verdict)
	_, _ = c.close(expired) // finishes what is prepared, now that the log is final
	require.NoError(t, w.Audit(ctx))
}

// outageWatcher calls notify whenever a client finds a server unreachable.
type outageWatcher struct {
	local
	notify func()
}

func (w outageWatcher) Transfer(ctx context.Context, t bank.Transfer) bank.Result {
	r := w.local.Transfer(ctx, t)
	if r.Reason == bank.ReasonUnreachable {
		w.notify()
	}
	return r
}
