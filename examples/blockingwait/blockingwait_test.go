//go:build unix

package main

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/blockingwait/internal/redisclient"
)

func TestNoValueIsMissedAfterAFailover(t *testing.T) {
	w := newTestEnv(t, numConnections, never)
	c := w.startCallers(numCallers, never, spread)

	// With notifications off, only the loss of their connections can wake the callers.
	w.notify(false)
	w.put(keys(numKeys)...)
	require.Equal(t, numCallers, w.client.waits.Len(), "nobody has been woken")
	w.failOver()

	c.finish() // long before never
	for i, a := range c.results {
		require.Equal(t, valueOf(key(i%numKeys)), a.value)
	}
	require.Equal(t, map[waitlist.End]int{waitlist.EndSession: numCallers}, c.endsOf())
	require.Zero(t, w.client.missed.Load())
	w.requireIdle()
}

func TestValuesWrittenAcrossAFailoverReachAllWhoWait(t *testing.T) {
	w := newTestEnv(t, numConnections, never)
	c := w.startCallers(numCallers, never, spread)

	killed, promoted := make(chan struct{}), make(chan struct{})
	var writes sync.WaitGroup
	for i := range numKeys {
		writes.Go(func() {
			// Some before the kill, some into the gap, some after.
			if i >= numKeys*2/3 {
				<-promoted
			} else if i >= numKeys/3 {
				<-killed
			}
			_, err := w.writer.Put(w.ctx, key(i), valueOf(key(i)))
			assert.NoError(t, err)
		})
	}
	w.eventually(func() bool { return len(w.writer.All()) > 0 }, "a write has succeeded")
	w.pair.Primary.Kill()
	close(killed)
	w.eventually(func() bool { return w.client.waits.Len() == 0 }, "all callers have lost their connection")
	assert.NoError(t, w.pair.Promote(w.ctx))
	close(promoted)
	writes.Wait()

	// A write that the replica has not confirmed may be gone, if none of its callers
	// was quicker than the kill. Its writer learns of it and writes it again.
	f, err := w.writer.Audit(w.ctx, &w.ledger)
	require.NoError(t, err)
	require.Len(t, w.writer.All(), numKeys)
	require.Equal(t, numKeys, len(f.Handled)+len(f.Kept)+len(f.Lost))
	for _, lost := range f.Lost {
		require.False(t, lost.Confirmed)
		_, err := w.writer.Put(w.ctx, lost.Key, lost.Value)
		require.NoError(t, err)
	}

	c.finish()
	ends := c.endsOf()
	require.Zero(t, ends[waitlist.EndTimedOut])
	require.Positive(t, ends[waitlist.EndSession], "somebody waited during the failover")
	require.Zero(t, w.client.missed.Load())
	_, effects := w.ledger.Totals()
	require.Equal(t, numKeys, effects)
	w.requireIdle()
}

func TestAWriteIsHandledOrReportedLostByWhetherItWaitedForTheReplica(t *testing.T) {
	w := newTestEnv(t, 2, never)
	asks := func(k string, timeout time.Duration) (string, error) {
		a, err := w.client.slots[0].get(w.ctx, k, timeout)
		if err == nil {
			w.ledger.Handle(a.value)
		}
		return a.value, err
	}
	const short = 200 * time.Millisecond
	safe := []string{"safe 1", "safe 2", "safe 3"}
	risky := []string{"risky 1", "risky 2", "risky 3"}

	for _, k := range safe {
		w.put(k) // one after the other, since the order is looked at below
	}
	_, err := asks("safe 1", never)
	require.NoError(t, err)
	require.NoError(t, w.pair.CutReplication(w.ctx))
	w.writer.WaitTimeout = time.Millisecond
	for _, k := range risky {
		w.putUnconfirmed(k)
	}
	_, err = asks("risky 1", never) // a caller who is quicker than the kill
	require.NoError(t, err)
	w.failOver()

	// What was confirmed is there, also for a caller who has had it before.
	for _, k := range safe {
		value, err := asks(k, never)
		require.NoError(t, err)
		require.Equal(t, valueOf(k), value)
	}
	require.Equal(t, 2, w.ledger.Times(valueOf("safe 1")))
	// What was not is gone, and is waited for as if it had never been written.
	for _, k := range risky {
		_, err := asks(k, short)
		require.ErrorIs(t, err, errNoValue)
	}
	f, err := w.writer.Audit(w.ctx, &w.ledger)
	require.NoError(t, err)
	require.Equal(t, []string{"safe 1", "safe 2", "safe 3", "risky 1"}, keysOf(f.Handled))
	require.Equal(t, []string{"risky 2", "risky 3"}, keysOf(f.Lost))
	require.Equal(t, 1, f.HandledAndLost, "risky 1")
	require.Empty(t, f.Kept)

	// Repeating every write, lost or not, is harmless.
	for _, wr := range w.writer.All() {
		_, err := w.writer.Put(w.ctx, wr.Key, wr.Value)
		require.NoError(t, err)
		value, err := asks(wr.Key, never)
		require.NoError(t, err)
		require.Equal(t, wr.Value, value)
	}
	times, effects := w.ledger.Totals()
	require.Equal(t, len(safe)+len(risky), effects)
	require.Equal(t, 11, times, "five before, and six again")
	w.requireIdle()
}

func TestAWriteThatIsLostAlthoughConfirmedIsAnError(t *testing.T) {
	w := newTestEnv(t, 1, never)
	w.put("a")
	require.NoError(t, w.pair.Primary.Admin.Del(w.ctx, redisclient.Prefix+"a").Err())
	_, err := w.writer.Audit(w.ctx, &w.ledger)
	require.ErrorContains(t, err, "confirmed")

	w.ledger.Handle(valueOf("a"))
	_, err = w.writer.Audit(w.ctx, &w.ledger)
	require.ErrorContains(t, err, "confirmed", "the loss is an error even if a caller has seen the value")
}

func TestHandlingTwiceHasOneEffect(t *testing.T) {
	var l redisclient.Ledger
	require.True(t, l.Handle("a"))
	require.False(t, l.Handle("a"))
	require.True(t, l.Handle("b"))
	times, effects := l.Totals()
	require.Equal(t, 3, times)
	require.Equal(t, 2, effects)
}

func keysOf(writes []redisclient.Write) (keys []string) {
	for _, w := range writes {
		keys = append(keys, w.Key)
	}
	return keys
}

func TestNewCallerDoesNotWakeParkedCallers(t *testing.T) {
	w := newTestEnv(t, numConnections, never)
	first := w.startCallers(1, never, func(int) (int, string) { return 0, "k" })
	same := w.startCallers(20, never, func(int) (int, string) { return 0, "k" })
	others := w.startCallers(20, never, func(i int) (int, string) { return i % numConnections, "k" })
	unrelated := w.startCallers(20, never, func(i int) (int, string) { return i % numConnections, "other" })
	s := w.client.waits.Stats()
	require.Equal(t, [2]uint64{61, 0}, [2]uint64{uint64(s.Added), uint64(s.Completed)}, "all are parked, for the first time")

	w.put("k")
	for _, c := range []*callers{first, same, others} {
		c.finish()
		for _, a := range c.results {
			require.Equal(t, []waitlist.End{waitlist.EndCompleted}, a.ends, "it waited once")
		}
	}
	require.Equal(t, 20, w.client.waits.Len(), "those who wait for something else sleep on")
	w.put("other")
	unrelated.finish()
	w.requireIdle()
}

// All who wait for one key on one connection share one entry, which is checked once.
func TestPark_CallersForOneKeyShareOneEntry(t *testing.T) {
	w := newTestEnv(t, 1, never)
	c := w.startCallers(20, never, func(int) (int, string) { return 0, "k" })
	require.EqualValues(t, 19, w.client.waits.Stats().Joined)
	parked, ok := w.client.waits.Get(waitKey{w.conn(0), "k"})
	require.True(t, ok)
	require.Equal(t, waitlist.External().String(), parked.Tally.Quorum().String())
	w.put("k")
	c.finish()
	require.Equal(t, map[waitlist.End]int{waitlist.EndCompleted: 20}, c.endsOf())
	w.requireIdle()
}

func TestPark_CanceledCallerDoesNotEndTheEntry(t *testing.T) {
	w := newTestEnv(t, 1, never)
	at := func(int) (int, string) { return 0, "k" }
	ctx, hangUp := context.WithCancel(w.ctx)
	running := make(chan error, 1)
	go func() { // the first waiter
		_, err := w.client.slots[0].get(ctx, "k", never)
		running <- err
	}()
	w.parked(1)
	patient := w.startCallers(10, never, at)
	_, err := w.client.slots[0].get(w.ctx, "k", 50*time.Millisecond) // joins with a shorter timeout
	require.ErrorIs(t, err, errNoValue)
	hangUp()
	require.ErrorIs(t, <-running, context.Canceled)
	w.parked(10)
	w.put("k")
	patient.finish()
	require.Equal(t, map[waitlist.End]int{waitlist.EndCompleted: 10}, patient.endsOf())
	w.requireIdle()
}

func TestGet_WaitThatAnotherRejectionCancelsIsNotTakenForRejected(t *testing.T) {
	w := newTestEnv(t, 1, never)
	ctx, cancel := context.WithCancelCause(w.ctx)
	result := make(chan error, 1)
	go func() {
		_, err := w.client.slots[0].get(ctx, "k", never)
		result <- err
	}()
	w.parked(1)
	cancel(waitlist.ErrNotParked) // as an errgroup does
	err := <-result
	require.ErrorIs(t, err, context.Canceled)
	require.NotErrorIs(t, err, waitlist.ErrNotParked)
}

func TestFailoverWakesEachCallerOnlyOnce(t *testing.T) {
	w := newTestEnv(t, numConnections, never)
	c := w.startCallers(numCallers, never, spread)
	conns := make([]*conn, numConnections)
	for i := range conns {
		conns[i] = w.conn(i)
	}
	w.failOver()
	for _, l := range conns {
		w.gone(l) // otherwise parked would count callers that are still on an old connection
	}
	w.parked(numCallers)
	s := w.client.waits.Stats()
	require.EqualValues(t, numCallers, s.SessionEnded, "each was told once")
	require.EqualValues(t, 2*numCallers, s.Added, "and parked once more")
	require.Zero(t, s.Completed+s.TimedOut+s.Canceled)

	w.putUnconfirmed(keys(numKeys)...)
	c.finish()
	require.Equal(t, map[waitlist.End]int{
		waitlist.EndSession: numCallers, waitlist.EndCompleted: numCallers,
	}, c.endsOf())
	w.requireIdle()
}

func TestALostConnectionEndsOnlyWhatWaitedOnIt(t *testing.T) {
	w := newTestEnv(t, 4, never)
	c := w.startCallers(40, never, func(i int) (int, string) { return i % 4, key(i) })
	old := w.conn(2)
	w.cut(old)
	w.eventually(func() bool { return w.client.waits.Stats().Added == 50 }, "ten park again")
	w.parked(40)
	require.NotSame(t, old, w.conn(2))
	require.EqualValues(t, 10, w.client.waits.Stats().SessionEnded)

	w.put(keys(40)...)
	c.finish()
	for i, a := range c.results {
		want := []waitlist.End{waitlist.EndCompleted}
		if i%4 == 2 {
			want = []waitlist.End{waitlist.EndSession, waitlist.EndCompleted}
		}
		require.Equal(t, want, a.ends, "caller %d", i)
	}
	w.requireIdle()
}

func TestALostConnectionNeverConnectsAgain(t *testing.T) {
	w := newTestEnv(t, 1, never)
	l := w.conn(0)
	w.cut(l)
	require.ErrorIs(t, l.PubSub.Ping(w.ctx), redis.ErrClosed)
	listeners, err := w.pair.Primary.Admin.Do(w.ctx, "CLIENT", "LIST", "TYPE", "pubsub").Text()
	require.NoError(t, err)
	require.Empty(t, listeners, "nobody has subscribed again behind its back")
	out := w.client.park(w.ctx, l, "k", never)
	require.Zero(t, out.End)
	require.ErrorIs(t, out.Err, waitlist.ErrSessionEnded)
	w.requireIdle()
}

// A server that hangs does not even end its connections.
func TestCallersLeaveASilentPrimary(t *testing.T) {
	w := newTestEnv(t, 2, never)
	w.client.heartbeat = 100 * time.Millisecond
	c := w.startCallers(20, never, func(i int) (int, string) { return i % 2, key(i % 5) })
	info, err := w.pair.Primary.Admin.InfoMap(w.ctx, "server").Result()
	require.NoError(t, err)
	pid, err := strconv.Atoi(info["Server"]["process_id"])
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	require.NoError(t, w.pair.Promote(w.ctx))
	w.writer.WaitTimeout = time.Millisecond
	w.putUnconfirmed(keys(5)...)
	c.finish()
	for _, a := range c.results {
		require.Equal(t, waitlist.EndSession, a.ends[0])
	}
	w.requireIdle()
}

func TestAValueWrittenBeforeTheParkingIsFoundByTheCheckAfterIt(t *testing.T) {
	w := newTestEnv(t, 1, never)
	l := w.conn(0)
	w.notify(false)
	w.put("k") // as if between a caller's check and its parking
	out := w.client.park(w.ctx, l, "k", never)
	require.Equal(t, waitlist.EndCompleted, out.End)
	require.Equal(t, valueOf("k"), out.Value)
	w.requireIdle()
}

func TestALostNotificationCostsOnlyOneWait(t *testing.T) {
	w := newTestEnv(t, 1, 300*time.Millisecond)
	w.notify(false)
	c := w.startCallers(1, never, func(int) (int, string) { return 0, "k" })
	w.put("k")
	c.finish()
	ends := c.results[0].ends
	require.Equal(t, waitlist.EndTimedOut, ends[len(ends)-1])
	require.EqualValues(t, 1, w.client.missed.Load())
	w.requireIdle()
}

func TestAnOutageIsNotReportedAsNoValue(t *testing.T) {
	w := newTestEnv(t, 2, never)
	_, err := w.client.slots[0].get(w.ctx, "k", 100*time.Millisecond)
	require.ErrorIs(t, err, errNoValue)

	w.pair.Primary.Kill()
	w.pair.Replica.Kill()
	var asking sync.WaitGroup
	for _, c := range w.client.slots { // one was connected, the other never
		asking.Go(func() {
			_, err := c.get(w.ctx, "k", 100*time.Millisecond)
			assert.ErrorIs(t, err, errUnavailable)
			assert.NotErrorIs(t, err, errNoValue)
		})
	}
	asking.Wait()
	w.requireIdle()
}

func TestACallerThatIsGoneLeavesNothingParked(t *testing.T) {
	w := newTestEnv(t, 1, never)
	ctx, cancel := context.WithCancelCause(w.ctx)
	hungUp := errors.New("hung up")
	result := make(chan error, 1)
	go func() {
		_, err := w.client.slots[0].get(ctx, "k", never)
		result <- err
	}()
	w.parked(1)
	cancel(hungUp)
	require.ErrorIs(t, <-result, hungUp)
	w.requireIdle()
}

func TestCloseFailsAllWaitingCallers(t *testing.T) {
	w := newTestEnv(t, numConnections, never)
	c := w.startCallers(numCallers, never, spread)
	// One client keeps looking for a primary, and has never found one.
	lost := newClient(&redisclient.Discovery{}, 1, time.Second, never)
	searching := make(chan error, 1)
	go func() {
		_, err := lost.slots[0].get(w.ctx, "k", never)
		searching <- err
	}()
	w.eventually(func() bool {
		idle := lost.slots[0].lock.TryAcquire(1)
		if idle {
			lost.slots[0].lock.Release(1)
		}
		return !idle
	}, "the caller is dialing")
	lost.close()
	require.ErrorIs(t, <-searching, errClosed)

	w.client.close()
	c.running.Wait()
	for _, err := range c.errs {
		require.ErrorIs(t, err, waitlist.ErrClosed)
	}
	_, err := w.client.slots[0].get(w.ctx, "k", never)
	require.ErrorIs(t, err, errClosed)
	w.requireIdle()
}
