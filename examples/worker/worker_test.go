package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/internal/child"
	"github.com/waitlist-go/waitlist/examples/internal/cli"
	"github.com/waitlist-go/waitlist/examples/worker/internal/harness"
	"github.com/waitlist-go/waitlist/examples/worker/internal/queue"
)

func TestPlannedHandoverDoesNotWaitForTheTimeout(t *testing.T) {
	const timeout, grace = 30 * time.Second, 1700 * time.Millisecond
	w := newTestEnv(t, timeout)
	anna := w.start("anna", grace)
	w.await("anna", "lease", 1)
	ben := w.start("ben", grace)
	w.await("ben", "waiting", 1)
	// Of the eight that anna takes, four can be finished within the budget.
	jobs := w.send(slices.Concat(repeat(4, 700*time.Millisecond), repeat(4, 3500*time.Millisecond), repeat(30, 5*time.Millisecond))...)
	w.await("anna", "claimed", 8)

	signalled := time.Now()
	require.NoError(t, anna.Stop())
	h := harness.MeasureHandover(w.events, "anna", "ben", signalled, time.Now())
	require.Equal(t, 8, h.Held)
	require.Equal(t, 4, h.Finished, "what the budget allows is finished")
	require.Equal(t, 4, h.Returned, "the rest is nacked")
	require.Len(t, w.events.All("anna", "claimed"), 8, "who stops does not claim")
	require.Less(t, h.Stopped, timeout/3)

	w.finished()
	require.NoError(t, ben.Stop())
	h = harness.MeasureHandover(w.events, "anna", "ben", signalled, time.Now())
	require.Positive(t, h.All)
	require.Less(t, h.Waited, time.Second, "work that was nacked waited for a claim to expire")
	require.Less(t, h.All, timeout/3)
	w.verify(jobs)
	for _, r := range w.events.All("ben", "claimed") {
		require.LessOrEqual(t, r.Delivery, uint64(2), "a message went to and fro")
	}
}

func TestAKilledWorkerLosesNothing(t *testing.T) {
	const timeout = 2 * time.Second
	w := newTestEnv(t, timeout)
	anna := w.start("anna", time.Second)
	w.await("anna", "lease", 1)
	ben := w.start("ben", time.Second)
	w.await("ben", "waiting", 1)
	jobs := w.send(slices.Concat(repeat(8, time.Second), repeat(30, 5*time.Millisecond))...)
	w.await("anna", "claimed", 8)

	signalled := time.Now()
	require.NoError(t, anna.Kill())
	gone := time.Now()
	w.finished()
	require.NoError(t, ben.Stop())
	h := harness.MeasureHandover(w.events, "anna", "ben", signalled, gone)
	require.Equal(t, 8, h.Held)
	require.Zero(t, h.Finished+h.Returned)
	require.Greater(t, h.Waited, timeout/2, "a claim was broken before its time")
	require.Less(t, h.Waited, timeout+10*time.Second)
	w.verify(jobs)
}

func TestAPausedWorkerAppliesNothingTwice(t *testing.T) {
	w := newTestEnv(t, 2*time.Second)
	anna := w.start("anna", time.Second)
	w.await("anna", "lease", 1)
	ben := w.start("ben", time.Second)
	w.await("ben", "waiting", 1)
	jobs := w.send(slices.Concat(repeat(8, 200*time.Millisecond), repeat(30, 5*time.Millisecond))...)
	w.await("anna", "claimed", 8)

	// Its lease and deliveries expire during the pause. It resumes with finished jobs, before it notices.
	require.NoError(t, anna.Signal(syscall.SIGSTOP))
	w.finished()
	require.Len(t, w.events.All("ben", "lease"), 1)
	require.NoError(t, anna.Signal(syscall.SIGCONT))
	w.await("anna", "waiting", 2)
	require.Len(t, w.events.All("anna", "lost"), 1)
	require.NoError(t, anna.Stop())
	require.NoError(t, ben.Stop())
	w.verify(jobs)
}

func TestEachEffectOnceThroughManyHandovers(t *testing.T) {
	w := newTestEnv(t, time.Second)
	var jobs []queue.Job
	names := []string{"a", "b", "c", "d", "e"}
	current := w.start(names[0], 10*time.Millisecond)
	w.await(names[0], "lease", 1)
	for i, name := range names[1:] {
		next := w.start(name, 10*time.Millisecond)
		w.await(name, "waiting", 1)
		done := len(w.events.All(names[i], "done"))
		jobs = append(jobs, w.send(repeat(100, 50*time.Millisecond)...)...)
		w.await(names[i], "done", done+20) // in the middle of it
		if i%2 == 0 {
			require.NoError(t, current.Kill())
		} else {
			require.NoError(t, current.Stop())
		}
		current = next
		w.await(name, "lease", 1)
	}
	w.finished()
	require.NoError(t, current.Stop())
	w.verify(jobs)
}

// inProcess runs a worker here, and returns a function that stops it.
func (w *testEnv) inProcess(name string, grace time.Duration) (stop func()) {
	return w.runWorker(w.open(w.connect(), 0), name, grace)
}

// runWorker is like inProcess, but takes an open queue. stop closes the queue's connection.
func (w *testEnv) runWorker(q *queue.Queue, name string, grace time.Duration) (stop func()) {
	// As in main, the context has no deadline. With one, nats.go would wait until that deadline for
	// a request that a cluster has dropped.
	ctx, cancel := context.WithCancel(w.t.Context())
	one := &worker{
		name: name, grace: grace, slots: 4, queue: q,
		emit: func(e queue.Event) { w.events.Add(harness.Record{Event: e, Worker: name, At: time.Now()}) },
	}
	done := make(chan struct{})
	go func() { defer close(done); one.run(ctx) }()
	stop = sync.OnceFunc(func() { cancel(); <-done; q.Conn.Close() })
	w.t.Cleanup(stop)
	return stop
}

func TestAnEffectIsNotAppliedAgain(t *testing.T) {
	w := newTestEnv(t, 30*time.Second)
	jobs := w.send(repeat(6, 10*time.Millisecond)...)
	// Two have had their effect from a worker that died before it could say so.
	for _, j := range jobs[:2] {
		first, err := w.queue.Apply(w.ctx, j, queue.Effect{By: "zoe"})
		require.NoError(t, err)
		require.True(t, first)
	}
	stop := w.inProcess("anna", time.Second)
	w.finished()
	stop()
	w.verify(jobs)
	for _, r := range w.events.All("anna", "done") {
		want := "applied"
		if r.Job == jobs[0].ID || r.Job == jobs[1].ID {
			want = "had been applied"
		}
		require.Equal(t, want, r.Note, r.Job)
	}
	for _, j := range jobs[:2] {
		entry, err := w.queue.Effects.Get(w.ctx, j.ID)
		require.NoError(t, err)
		require.Contains(t, string(entry.Value()), "zoe", "the first stays")
	}
}

func TestALongJobKeepsItsClaim(t *testing.T) {
	w := newTestEnv(t, 2*time.Second)
	jobs := w.send(5 * time.Second)
	stop := w.inProcess("anna", time.Second)
	w.finished()
	stop()
	w.verify(jobs)
	require.Len(t, w.events.All("", "claimed"), 1, "delivered again under the worker's hands")
}

func TestAnInvalidMessageDoesNotBlockTheQueue(t *testing.T) {
	w := newTestEnv(t, 30*time.Second)
	reasons := map[string]string{"{": "unexpected end of JSON", `{"ID":"a","Takes":"1s"}`: "Takes", "{}": "it has no ID"}
	for message := range reasons {
		_, err := w.queue.JS.Publish(w.ctx, w.queue.Subject(), []byte(message))
		require.NoError(t, err)
	}
	jobs := w.send(repeat(3, time.Millisecond)...)
	stop := w.inProcess("anna", time.Second)
	w.finished()
	stop()
	require.NoError(t, w.queue.Audit(w.ctx, jobs))
	require.Len(t, w.events.All("", "trouble"), len(reasons), notes(w.events.All("", "")))
	for _, reason := range reasons {
		require.Contains(t, notes(w.events.All("", "trouble")), reason)
	}
}

func TestJobIsDoneOnceWhateverItsID(t *testing.T) {
	w := newTestEnv(t, 30*time.Second)
	var jobs []queue.Job
	for _, id := range []string{
		"order:17", "order_17", queue.Job{ID: "order:17"}.Key(), "a", "a ", " a", "a\r\nb", ".a", "a.", "a..b", "*", ">", "größe",
		strings.Repeat("x", queue.MaxPlainKey), strings.Repeat("x", 5000),
	} {
		jobs = append(jobs, queue.Job{ID: id})
	}
	require.NoError(t, w.queue.Publish(w.ctx, slices.Concat(jobs, jobs)...))
	stop := w.inProcess("anna", time.Second)
	w.finished()
	stop()
	w.verify(jobs)
	require.Len(t, w.events.All("", "claimed"), len(jobs))
	_, err := w.queue.Effects.Get(w.ctx, "order_17")
	require.NoError(t, err, "an id that is a valid key is stored as it is")
}

func TestJobWithoutAUsableIDIsRejected(t *testing.T) {
	w := newTestEnv(t, 30*time.Second)
	for _, id := range []string{"", "a\xff"} {
		require.ErrorContains(t, w.queue.Publish(w.ctx, queue.Job{ID: "good"}, queue.Job{ID: id}), "job id")
	}
	left, err := w.queue.Pending(w.ctx)
	require.NoError(t, err)
	require.Zero(t, left)
}

func TestTheLeaseIsOneWorkersAtATime(t *testing.T) {
	w := newTestEnv(t, 10*time.Second)
	var holders, terms atomic.Int64
	var last atomic.Uint64
	var wg sync.WaitGroup
	for range 6 {
		wg.Go(func() {
			for range 5 {
				l, err := acquire(w.ctx, w.queue.Leases, "w", w.queue.Timeout, func(err error) { t.Error(err) })
				if err != nil {
					t.Error(err)
					return
				}
				if n := holders.Add(1); n != 1 {
					t.Errorf("%d hold the lease", n)
				}
				if before := last.Swap(l.Term); before >= l.Term {
					t.Errorf("term %d after %d", l.Term, before)
				}
				terms.Add(1)
				holders.Add(-1)
				l.release()
			}
		})
	}
	wg.Wait()
	require.EqualValues(t, 30, terms.Load())
}

func TestAnOverwrittenLeaseIsLost(t *testing.T) {
	w := newTestEnv(t, time.Second)
	l, err := acquire(w.ctx, w.queue.Leases, "anna", w.queue.Timeout, func(err error) { t.Error(err) })
	require.NoError(t, err)
	_, err = w.queue.Leases.Put(w.ctx, queue.LeaseKey, []byte("mallory"))
	require.NoError(t, err)
	select {
	case <-l.held.Done():
	case <-w.ctx.Done():
		require.Fail(t, "not noticed")
	}
	require.ErrorIs(t, context.Cause(l.held), errLeaseLost)
	l.release()
	entry, err := w.queue.Leases.Get(w.ctx, queue.LeaseKey)
	if err == nil { // it expires soon
		require.Equal(t, "mallory", string(entry.Value()), "released what was another's")
	}
}

func TestARenewalWithoutAResponseLosesNoLease(t *testing.T) {
	w := newTestEnv(t, 2*time.Second)
	l, err := acquire(w.ctx, w.queue.Leases, "anna", w.queue.Timeout, func(err error) { t.Error(err) })
	require.NoError(t, err)
	// As if a write of its own had been stored, and the response lost.
	revision, err := w.queue.Leases.Put(w.ctx, queue.LeaseKey, []byte(l.ID))
	require.NoError(t, err)
	require.Eventually(t, func() bool { // five renewals outlast the TTL
		entry, err := w.queue.Leases.Get(w.ctx, queue.LeaseKey)
		return err == nil && entry.Revision() >= revision+5
	}, 20*time.Second, 10*time.Millisecond)
	require.NoError(t, l.held.Err(), "lost")
	l.release()
	_, err = w.queue.Leases.Get(w.ctx, queue.LeaseKey)
	require.Error(t, err, "not released")
}

func TestTheCommandLineIsChecked(t *testing.T) {
	for _, args := range [][]string{
		{"nonsense"}, {"-claim", "1ms"}, {"-jobs", "0"}, {"extra", "-h"}, {"-nonsense"}, {"-budget", "1s", "extra"},
		{"work"}, {"work", "-url", "x", "-queue", "q", "-name", "n", "-slots", "0"},
	} {
		var stderr bytes.Buffer
		require.ErrorIs(t, run(t.Context(), args, &stderr, &stderr), cli.ErrUsage, args)
	}
	var help bytes.Buffer
	err := run(t.Context(), []string{"-h"}, &help, &help)
	require.True(t, errors.Is(err, flag.ErrHelp))
	require.Contains(t, help.String(), "-claim-killed")
}

func TestChild_EndsWithItsParentWithoutAHandover(t *testing.T) {
	w := newTestEnv(t, 30*time.Second)
	anna := w.start("anna", time.Minute) // it would like to finish
	w.await("anna", "lease", 1)
	ben := w.start("ben", time.Minute)
	w.await("ben", "waiting", 1)
	w.send(repeat(8, time.Minute)...)
	w.await("anna", "claimed", 8)
	for _, p := range []*child.Process{anna, ben} {
		require.NoError(t, p.Stdin.Close()) // as the kernel does when the parent has died
		select {
		case <-p.Done():
		case <-w.ctx.Done():
			require.Fail(t, "it outlives its parent")
		}
		require.Error(t, p.Wait(), "it has not handed over, and its exit code says so")
	}
	require.Empty(t, w.events.All("", "stopping"))
}

// A killed scenario leaves neither files nor workers behind.
func TestScenario_LeavesNothingHoweverItEnds(t *testing.T) {
	t.Parallel()
	for _, s := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGINT} {
		folder := t.TempDir()
		cmd := exec.CommandContext(t.Context(), os.Args[0], "scenario", "-jobs", "400") // half a minute of work
		cmd.Env = append(os.Environ(), "TMPDIR="+folder)
		out, err := cmd.StdoutPipe() // the workers do not have it, but they have standard error
		require.NoError(t, err)
		workers, theirs, err := os.Pipe()
		require.NoError(t, err)
		cmd.Stderr = theirs
		require.NoError(t, cmd.Start())
		theirs.Close()
		lines := bufio.NewScanner(out)
		for lines.Scan() && !strings.Contains(lines.Text(), "ben: waiting") {
		}
		require.Contains(t, lines.Text(), "ben: waiting")
		require.NoError(t, cmd.Process.Signal(s))
		for lines.Scan() {
			require.NotContains(t, lines.Text(), "jobs are done", "it went on after %v", s)
		}
		require.Error(t, cmd.Wait())
		_, err = io.Copy(io.Discard, workers) // ends when none of them has it
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			left, err := os.ReadDir(folder)
			return err == nil && len(left) == 0
		}, 5*time.Second, 10*time.Millisecond, s)
	}
}

// hungBucket grants a lease, and then does not return from a renewal until resume is closed.
type hungBucket struct {
	jetstream.KeyValue
	resume chan struct{}
}

func (b hungBucket) Update(context.Context, string, []byte, uint64) (uint64, error) {
	<-b.resume
	return 0, context.DeadlineExceeded
}

func TestAHungRenewalDoesNotHideTheLossOfTheLease(t *testing.T) {
	w := newTestEnv(t, time.Second)
	bucket := hungBucket{w.queue.Leases, make(chan struct{})}
	l, err := acquire(w.ctx, bucket, "anna", w.queue.Timeout, func(err error) { t.Error(err) })
	require.NoError(t, err)
	defer l.release()
	defer close(bucket.resume)
	select {
	case <-l.held.Done():
	case <-w.ctx.Done():
	}
	require.ErrorIs(t, context.Cause(l.held), errLeaseLost)
}
