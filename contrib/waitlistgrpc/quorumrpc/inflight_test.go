package quorumrpc

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc/internal/wire"
)

// In each row, requests 1 to 5 are sent at time 0, with a deadline of a second. A request is thus
// slow after 200 ms, and a response is costly if it takes 100 ms more than the fastest.
func TestInFlight(t *testing.T) {
	type step struct {
		ms       int
		response uint64 // 0 if only time passes
		released int
	}
	for _, c := range []struct {
		rule       string
		fixedLimit bool
		steps      []step
	}{
		{"responses in order count at once", false, []step{{1, 1, 1}, {2, 2, 1}}},
		{"a response waits for earlier requests", false, []step{{1, 3, 0}, {2, 2, 0}, {3, 1, 3}}},
		{"an overtaken request is released", false, []step{{1, 2, 0}, {199, 0, 0}, {200, 0, 2}}},
		{"such a request is released only once", false, []step{{1, 2, 0}, {200, 0, 2}, {400, 1, 0}}},
		{"a silent replica has nothing released", false, []step{{5000, 0, 0}}},
		{"a queue prevents that for a while", false, []step{{1, 5, 0}, {110, 1, 1}, {190, 2, 1}, {439, 0, 0}, {440, 0, 3}}},
		{"a costly response counts for the first in sequence", false, []step{{1, 2, 0}, {110, 4, 2}, {120, 3, 1}, {130, 1, 1}}},
		{"with a fixed limit, each response counts at once", true, []step{{1, 3, 1}, {5000, 0, 0}, {5001, 1, 1}}},
	} {
		t.Run(c.rule, func(t *testing.T) {
			o, start := newInFlight(time.Second, c.fixedLimit), time.Now()
			for id := range uint64(5) {
				o.sent(start, id+1)
			}
			for _, s := range c.steps {
				now := start.Add(time.Duration(s.ms) * time.Millisecond)
				_, awaited := o.received(now, s.response)
				assert.Equal(t, s.response != 0, awaited)
				assert.Equal(t, s.released, o.release(now), "at %d ms", s.ms)
			}
		})
	}
}

// In each row, 40 responses arrive 20 ms apart, after one that took 5 ms. The deadline is a second.
func TestQueueDetector(t *testing.T) {
	for _, c := range []struct {
		rule string
		took func(i int) (ms int)
		want bool
	}{
		{"cheap responses are no queue", func(i int) int { return 5 + 2*i }, false},
		{"a latency that grows is a queue", func(i int) int { return 100 + 15*i }, true},
		{"so is a latency that has grown", func(i int) int { return 100 + 15*min(i, 15) }, true},
		{"even if cheap responses overtake", func(i int) int { return 5 + i%2*(100+15*i) }, true},
		{"even with several workers", func(i int) int { return 100 + 15*i + i%4*30 }, true},
		{"even beside a tail, once it is long", func(i int) int { return max(130, min((i+1)%4, 1)*(300+15*i)) }, true},
		{"but not sooner", func(i int) int { return max(110, (i+1)%2*(300+5*i)) }, false},
		{"a latency that was always long is no queue", func(int) int { return 800 }, false},
		{"reordered responses are no queue", func(i int) int { return 110 + i*7%10*200 }, false},
		{"the signal ends", func(i int) int { return (100 + 15*i) * min(1, max(20-i, 0)) }, false},
	} {
		t.Run(c.rule, func(t *testing.T) {
			q, now := newQueueDetector(time.Second), time.Now()
			q.record(now.Add(-time.Minute), 5*time.Second) // an old outlier must not matter
			q.record(now, 5*time.Millisecond)
			for i := range 40 {
				now = now.Add(20 * time.Millisecond)
				q.record(now, time.Duration(c.took(i))*time.Millisecond)
			}
			assert.Equal(t, c.want, q.signalsQueue(now))
		})
	}
}

func TestQueueDetector_SignalsNoQueueIfAllResponsesAreSlow(t *testing.T) {
	q, start := newQueueDetector(time.Second), time.Now()
	for took := 250 * time.Millisecond; took < time.Second; took += 10 * time.Millisecond {
		q.record(start.Add(took), took)
	}
	assert.False(t, q.signalsQueue(start.Add(time.Second)))
}

// silentStream takes requests. Nothing reads its responses.
type silentStream struct{ stream }

func (silentStream) Send(*wire.Requests) error { return nil }

// A bubble cannot pause the process, so the test holds back the watchdog.
func TestPauseOfThisProcessIsNotHeldAgainstTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &outbound{stream: silentStream{}, news: make(chan struct{}, 1), inFlight: newInFlight(time.Second, false)}
		errAfter := func(d time.Duration) error {
			time.Sleep(d)
			synctest.Wait()
			o.mu.Lock()
			defer o.mu.Unlock()
			return o.err
		}
		require.NoError(t, o.send([]*wire.Request{{Id: 1}, {Id: 2}}))
		require.True(t, o.watchdog.Stop())
		time.Sleep(time.Minute)
		o.watch()
		require.NoError(t, errAfter(9*time.Second))
		require.ErrorAs(t, errAfter(2*time.Second), new(hungError), "a replica that stays silent is still noticed")
	})
}

// The response and the end both arrive while Recv is not waiting, which no real stream can arrange.
func TestOutbound_ReportsItsEndAfterTheLastCountAndLeavesNoTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &outbound{stream: silentStream{}, news: make(chan struct{}, 1), inFlight: newInFlight(time.Second, false)}
		require.NoError(t, o.send([]*wire.Request{{Id: 1}, {Id: 2}}))
		_, _, err := o.accept([]*wire.Response{{Id: 1}})
		require.NoError(t, err)
		o.end(io.EOF)
		o.end(io.ErrClosedPipe)
		released, err := o.awaitCount()
		require.NoError(t, err)
		assert.Equal(t, 1, released)
		_, err = o.awaitCount()
		assert.Equal(t, io.EOF, err)

		assert.False(t, o.watchdog.Stop(), "the end must stop the watchdog")
		o.watch()
		assert.Nil(t, o.watchdog, "a watchdog that had already fired must not start again")
	})
}
