package congestion

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// A script plays one connection to a Controller whose deadline is a second. Its times are in
// milliseconds. The targets are then 700 and 300.
type script struct {
	*Controller
	now time.Time
}

type step func(*script)

func play(steps []step) *script {
	s := &script{Controller: New(time.Second), now: time.Unix(1, 0)}
	inOrder(steps...)(s)
	return s
}

func inOrder(steps ...step) step {
	return func(s *script) {
		for _, step := range steps {
			step(s)
		}
	}
}

func wait(millis time.Duration) step {
	return func(s *script) { s.now = s.now.Add(millis * time.Millisecond) }
}

func send(messages int) step    { return func(s *script) { s.OnSend(s.now, messages) } }
func respond(messages int) step { return func(s *script) { s.OnResponses(s.now, messages) } }

// exchange sends a batch, and responds to all of it after one round trip.
func exchange(messages int, millis time.Duration) step {
	return inOrder(send(messages), wait(millis), respond(messages))
}

func queueTimeout(s *script) { s.OnQueueTimeout(s.now) }

// ticks lets time pass as wait does, but with ticks. A later wait is thus a pause.
func ticks(millis time.Duration) step {
	return func(s *script) {
		s.SetTickInterval(time.Millisecond)
		for range millis {
			wait(1)(s)
			s.OnTick(s.now)
		}
	}
}

// timeOut is a tick of a list in which a request times out each second, and none succeeds.
func timeOut(s *script) {
	if s.OnTick(s.now) {
		s.OnOutcomes(s.now, 0, uint64(s.now.Unix()))
	}
}

func reconnect(s *script) { s.OnConnect() }

// The estimate is f + √f / 2 + 1, rounded down, where f = responses × target / round trip.
func TestController_Limit(t *testing.T) {
	type steps = []step
	stall := exchange(1, 2000) // leaves a limit of 1
	slowPeer := inOrder(exchange(100, 800), exchange(400, 800))
	slowTimeouts := inOrder(wait(2000), exchange(400, 800), timeOut)
	lastingTimeouts := inOrder(slices.Repeat(steps{slowTimeouts}, 5)...)
	lastingOverdue := inOrder(slices.Repeat(steps{wait(2000), exchange(400, 1200), timeOut}, 5)...)
	findBase := inOrder(exchange(10, 800), exchange(10, 800), exchange(400, 800))
	hang := inOrder(send(4), send(1), wait(1001), send(1))
	for _, c := range []struct {
		rule  string
		steps steps
		want  int
	}{
		// Measuring.
		{"starts at initialLimit", nil, 512},
		{"rises to what fits in the target, plus headroom", steps{exchange(100, 100)}, 700 + 13 + 1},
		{"counts the responses to earlier batches", steps{send(60), send(40), wait(100), respond(60), respond(40)}, 714},
		{"does not count responses from before the batch", steps{exchange(10, 100), exchange(100, 100)}, 714},
		{"times a response by its own batch", steps{send(10), wait(500), send(90), wait(100), respond(100)}, 714},
		{"takes a round trip for at least 1 µs", steps{exchange(1, 0)}, 700_000 + 418 + 1},
		{"fits in 32 bits", steps{exchange(1e6, 0)}, math.MaxInt32/2 + 16383 + 1},

		// A peer that hangs.
		{"stays while the messages are within the deadline", steps{send(4), send(1), wait(1000), send(1)}, 512},
		{"stays while only one batch is overdue", steps{send(5), wait(5000), send(1)}, 512},
		{"falls to the messages in flight once two batches are overdue", steps{hang}, 6},
		{"does not rise to the messages in flight", steps{send(600), hang}, 512},
		{"allows for a slow peer's base latency", steps{exchange(1, 500), exchange(9, 500), hang}, 512},

		// A pause of this process.
		{"falls if the ticks go on", steps{ticks(1), send(200), ticks(1400), respond(200)}, 100 + 5 + 1},
		{"ignores the round trips across a pause", steps{ticks(1), send(200), wait(1400), respond(200)}, 512},
		{"takes no pause for a hang", steps{ticks(1), send(4), send(1), wait(1400), send(1)}, 512},
		{"measures again after a pause", steps{ticks(1), exchange(1, 1400), exchange(100, 100)}, 714},

		// Reconnecting.
		{"outlives a connection", steps{exchange(200, 1400), reconnect}, 100 + 5 + 1},
		{"ignores the messages of an earlier connection", steps{send(4), send(1), wait(1001), reconnect, send(1)}, 512},

		// The estimators together.
		{"is restored after a stall", steps{exchange(100, 100), stall, exchange(1, 300)}, 714},
		{"is restored after a hang and a reconnect", steps{hang, reconnect, exchange(1, 300)}, 512},
		{"grows if a higher load takes no longer", steps{slowPeer}, 800 + 14 + 1},
		{"falls if the RTT is above the lowest so far", steps{exchange(50, 100), send(100), send(10), wait(500), respond(100), send(100), wait(200), respond(10)}, 110 + 5 + 1},
		{"has a lower target after a queue timeout", steps{queueTimeout, exchange(200, 600)}, 100 + 5 + 1},
		{"takes no idle time for a stall", steps{exchange(100, 100), wait(500), queueTimeout, exchange(200, 320), exchange(1, 100)}, 195},
		{"ignores a high base latency once requests time out", steps{slowPeer, slowTimeouts, slowTimeouts, exchange(400, 800)}, 350 + 9 + 1},
		{"finds that base latency again if the lower limit has not helped", steps{slowPeer, lastingTimeouts, findBase}, 800 + 14 + 1},
		{"but not if the responses have been overdue", steps{slowPeer, lastingOverdue, findBase}, 350 + 9 + 1},
		{"ignores the timeouts of a stall", steps{slowPeer, timeOut, wait(2000), timeOut, exchange(400, 800)}, 800 + 14 + 1},
		{"ignores timeouts while the peer is fast", steps{exchange(100, 600), timeOut, wait(2000), exchange(100, 600), timeOut, exchange(400, 600)}, 800 + 14 + 1},
		{"falls if a higher load takes longer", steps{exchange(100, 200), exchange(400, 800)}, 350 + 9 + 1},
	} {
		t.Run(c.rule, func(t *testing.T) { assert.Equal(t, c.want, play(c.steps).Limit()) })
	}
}

// In each row the limit is 200, and the fastest round trip so far is 10% of the deadline.
func TestInFlightLimit(t *testing.T) {
	type m = sample
	for _, c := range []struct {
		rule       string
		m          m
		base       deadlines
		want       int
		appLimited bool
	}{
		{"rises to what fits in the target", m{load: 200, rtt: 0.35, inFlight: 199}, 0, 400 + 10 + 1, true},
		{"falls after a round trip above the target", m{load: 200, rtt: 1.4}, 0, 100 + 5 + 1, false},
		{"is at least 1", m{load: 1, rtt: 9}, 0, 1, false},
		{"falls if messages queue in a window that is in use", m{load: 50, rtt: 0.35, inFlight: 60}, 0, 106, false},
		{"stays if the round trip is near the fastest", m{load: 1, rtt: 0.11, inFlight: 100}, 0, 200, true},
		{"stays if the window is lightly used", m{load: 50, rtt: 0.35, inFlight: 52}, 0, 200, true},
		{"replaces each response while the load grows", m{load: 1, rtt: 0.5, inFlight: 150, responses: 2}, 0, 152, false},

		{"has a lower target in an overload", m{load: 200, rtt: 0.6, limitAtSend: 200, overloaded: true}, 0, 100 + 5 + 1, false},
		{"replaces no response in an overload", m{load: 1, rtt: 0.5, inFlight: 150, limitAtSend: 200, overloaded: true}, 0, 1, false},
		{"rises half of the way in an overload", m{load: 200, rtt: 0.15, limitAtSend: 200, overloaded: true}, 0, 200 + 211/2 + 1, true},

		{"has a target above a slow peer's base latency", m{load: 200, rtt: 0.45, inFlight: 300}, 0.45, 411, false},
		{"has that target in an overload too", m{load: 50, rtt: 0.4, inFlight: 60, limitAtSend: 200, overloaded: true}, 0.4, 106, false},
		{"stays if the target is past the deadline", m{load: 10, rtt: 0.8, inFlight: 100}, 0.6, 200, true},
		{"but not in an overload", m{load: 8, rtt: 0.75, inFlight: 100, limitAtSend: 200, overloaded: true}, 0.75, 16 + 2 + 1, false},
	} {
		t.Run(c.rule, func(t *testing.T) {
			l := inFlightLimit{messages: 200, minRTT: 0.1}
			assert.Equal(t, c.appLimited, l.update(c.m, c.base))
			assert.Equal(t, c.want, l.messages)
		})
	}
}

func TestBaseLatency(t *testing.T) {
	// A phase is a number of round trips. Each brings the responses to the whole load in one frame.
	type phase struct {
		rounds, load int
		rtt          deadlines
		overloaded   bool
	}
	type phases = []phase
	slow := phases{{9, 10, 0.5, false}, {9, 40, 0.5, false}}
	queue := phases{{9, 10, 0.1, false}, {9, 40, 0.4, false}}
	then := func(first phases, next ...phase) phases { return append(first[:len(first):len(first)], next...) }
	for _, c := range []struct {
		rule   string
		phases phases
		want   float64
	}{
		{"a constant load shows nothing", phases{{99, 10, 0.5, false}}, 0},
		{"a small change of the load shows nothing", phases{{9, 10, 0.5, false}, {9, 15, 0.5, false}}, 0},
		{"a higher load that takes no longer shows the base latency", slow, 0.5},
		{"so does a lower load that takes as long", phases{{9, 40, 0.5, false}, {9, 10, 0.5, false}}, 0.5},
		{"a higher load that takes longer shows a queue", queue, 0},
		{"a change at a constant load is no queue", phases{{9, 10, 0.1, false}, {9, 10, 0.5, false}, {9, 40, 0.5, false}}, 0.5},

		{"a queue ends the base latency", phases{{9, 10, 0.2, false}, {9, 40, 0.2, false}, {9, 120, 0.6, false}}, 0},
		{"the base latency outlasts a rise", then(slow, phase{9, 40, 0.85, false}), 0.5},
		{"it is stale after a large rise", then(slow, phase{9, 40, 0.95, false}), 0},
		{"it is stale sooner in an overload", then(slow, phase{2, 40, 0.85, true}), 0},
		{"it outlasts any rise within the normal target", then(slow, phase{3, 40, 0.69, true}), 0.5},
		{"but not a rise above an overload's target", then(slow, phase{9, 40, 0.2, true}, phase{2, 40, 0.65, true}), 0},
		{"a small base latency outlasts that rise outside an overload", phases{{9, 10, 0.2, false}, {9, 40, 0.2, false}, {9, 40, 0.65, false}}, 0.2},

		{"a short overload brings no probe", phases{{1, 10, 0.5, true}}, 0},
		{"a lasting overload brings a probe", phases{{3, 10, 0.5, true}}, 0.5},
		{"after a queue, the probe comes later", then(queue, phase{9, 40, 0.4, true}), 0},
		{"but it comes", then(queue, phase{35, 40, 0.4, true}), 0.4},
		{"a long queue must first have had time to drain", then(queue, phase{9, 40, 9, false}, phase{2, 40, 9, true}), 0},
		{"a queue within the target brings no probe", then(queue, phase{999, 40, 0.29, true}), 0},
		{"the base latency is at most the overload's lowest", phases{{1, 10, 0.3, true}, {2, 10, 0.6, true}}, 0.34},
		{"even if it was found before", then(slow, phase{3, 40, 0.3, true}), 0.325},
	} {
		t.Run(c.rule, func(t *testing.T) {
			var b baseLatency
			for _, ph := range c.phases {
				for range ph.rounds {
					b.update(sample{
						load: ph.load, responses: ph.load, rtt: ph.rtt, gap: ph.rtt, overloaded: ph.overloaded,
					})
				}
			}
			assert.InDelta(t, c.want, float64(b.latency), 0.01)
		})
	}
}

// Each row is one sample, half a deadline after the previous one. The average so far is a load of
// 10 with an RTT of half a deadline, and an earlier gradient has shown a queue.
func TestBaseLatency_InAnOverload(t *testing.T) {
	type state [3]deadlines // the base latency, the overload's lowest RTT, and the probe's progress
	for _, c := range []struct {
		rule            string
		before          state
		load, responses int
		rtt             deadlines
		want            state
	}{
		{"the lowest RTT drifts up", state{0, 0.4, 0}, 10, 10, 0.6, state{0, 0.42, 0.125}},
		{"but not while the base latency is known", state{0.3, 0.4, 0}, 10, 10, 0.5, state{0.3, 0.4, 0.125}},
		{"a probe replaces no base latency", state{0.3, 0.4, 1}, 10, 10, 0.5, state{0.3, 0.4, 1.125}},
		{"except the cap of conservative mode", state{0.35, 0.45, 1}, 10, 10, 0.5, state{0.45, 0.45, 0}},
		{"an average that trails a rise is not the lowest RTT", state{0, 9, 0}, 10, 10, 0.9, state{0, 0.9, 0.125}},
		{"a short queue leaves no negative progress", state{0, 9, 0}, 10, 10, 0.1, state{0, 0.3, 0}},
		{"a small frame moves the average less", state{0, 9, 0}, 10, 1, 0.1, state{0, 0.38, 0}},
		{"a gradient restarts the wait for a probe", state{0, 9, 0.5}, 30, 30, 1.5, state{0, 1.5, 0}},
	} {
		b := baseLatency{sawQueue: true, smoothed: point{10, 0.5}, reference: point{10, 0.5}}
		b.latency, b.minRTT, b.probeProgress = c.before[0], c.before[1], float64(c.before[2])
		b.update(sample{load: c.load, responses: c.responses, rtt: c.rtt, gap: 0.5, overloaded: true})
		for i, got := range (state{b.latency, b.minRTT, deadlines(b.probeProgress)}) {
			assert.InDelta(t, float64(c.want[i]), float64(got), 0.001, c.rule)
		}
	}
}

func TestBaseLatency_InConservativeMode(t *testing.T) {
	for _, c := range []struct {
		rule       string
		load       int
		base, want deadlines
	}{
		{"stays if it does not raise the normal target", 10, 0.2, 0.2},
		{"is capped if it does", 10, 0.6, 0.35},
		{"is stale if the RTT is far above the cap", 10, 0.9, 0},
		{"is not capped for a starved node", 2, 0.8, 0.8},
	} {
		at := point{float64(c.load), c.base}
		b := baseLatency{latency: c.base, smoothed: at, reference: at}
		b.update(sample{load: c.load, responses: c.load, rtt: c.base, conservative: true})
		assert.Equal(t, c.want, b.latency, c.rule)
	}
}

func TestTimeoutMonitor(t *testing.T) {
	// In each second, the responses have an average RTT, and some requests succeed or time out.
	type second struct {
		rtt                 deadlines
		succeeded, timedOut uint64
	}
	harmful, patient, fast := second{0.9, 4, 6}, second{0.9, 6, 4}, second{0.1, 0, 10}
	overdue := second{1.1, 0, 10}
	times := func(n int, s second) []second { return slices.Repeat([]second{s}, n) }
	after := func(n int) []second { return slices.Concat(times(3, harmful), times(n, fast)) }
	for _, c := range []struct {
		rule    string
		seconds []second
		want    bool
	}{
		{"a period in which most requests time out begins conservative mode", after(0), true},
		{"a shorter one does not", []second{harmful, harmful, fast, harmful, harmful}, false},
		{"nor one in which most succeed", []second{patient, patient, patient}, false},
		{"nor timeouts from before the period", []second{fast, fast, patient, patient, patient}, false},
		{"the mode lasts", after(19), true},
		{"but not forever", after(20), false},

		{"the mode has time to drain a queue", times(10, harmful), true},
		{"it ends if the responses stay slow but in time", times(11, harmful), false},
		{"and does not resume when they get faster", append(times(11, harmful), fast), false},
		{"it lasts if the responses are overdue", times(30, overdue), true},
		{"it returns if they become overdue", slices.Concat(times(11, harmful), times(2, overdue)), true},
		{"each spell of slow responses counts anew", slices.Concat(times(11, harmful), times(1, fast), times(3, harmful)), true},
	} {
		t.Run(c.rule, func(t *testing.T) {
			w, now, totals := timeoutMonitor{deadline: time.Second}, time.Unix(1, 0), outcomes{}
			for _, s := range c.seconds {
				now, totals = now.Add(time.Second), outcomes{totals.succeeded + s.succeeded, totals.timedOut + s.timedOut}
				if w.tick(now, s.rtt > normalTarget) {
					w.record(now, totals, s.rtt)
				}
			}
			assert.Equal(t, c.want, w.conservative(now))
		})
	}
}

// In each row the limit was 100, and the RTT half of the deadline. Each slow response lowers the
// limit to 10, and ends the base latency.
func TestUndo(t *testing.T) {
	type response struct {
		sample
		appLimited bool
	}
	slow := func(gap deadlines) response {
		return response{sample{rtt: 2, gap: gap, inFlight: 5}, false}
	}
	var (
		stall      = slow(2)
		recovered  = response{sample{rtt: 0.5, inFlight: 5, overloaded: true}, false}
		batch      = response{sample{rtt: 0.5, gap: 0.3, overloaded: true}, false}
		busy       = response{sample{rtt: 0.65, inFlight: 5}, true}
		idle       = response{sample{rtt: 0.65}, true}
		overloaded = response{sample{rtt: 0.65, overloaded: true}, true}
	)
	for _, c := range []struct {
		rule      string
		responses []response
		limit     int
		base      deadlines
	}{
		{"a stall is undone when the round trip is as before", []response{stall, slow(0), slow(0), recovered}, 100, 0.5},
		{"not sooner", []response{stall, slow(0)}, 10, 0},
		{"slow responses without a gap are no stall", []response{slow(0.1), recovered}, 10, 0},
		{"the limit is also restored when the peer keeps up", []response{stall, busy}, 100, 0},
		{"but not in an overload", []response{stall, overloaded}, 10, 0},
		{"a short burst is undone once it has been served", []response{slow(0.1), idle}, 100, 0},
		{"but not while messages are in flight", []response{slow(0.1), busy}, 10, 0},
		{"slow responses that are spread out stay", []response{slow(0.3), slow(0.3), slow(0.3), slow(0.3), idle}, 10, 0},
		{"even if each looks like a stall", []response{stall, stall, stall, recovered}, 10, 0},
		{"a gap in a lasting overload is no stall", []response{batch, batch, batch, batch, stall, recovered}, 10, 0},
		{"each stall counts anew", []response{stall, stall, recovered, stall, stall, recovered}, 100, 0.5},
	} {
		t.Run(c.rule, func(t *testing.T) {
			e := estimates{baseLatency{latency: 0.5, smoothed: point{50, 0.5}}, inFlightLimit{messages: 100}}
			u := undo{saved: e}
			for _, r := range c.responses {
				if r.rtt > 1 {
					e.limit.messages, e.base.latency = 10, 0
				}
				u.update(r.sample, r.appLimited, &e)
			}
			assert.Equal(t, c.limit, e.limit.messages)
			assert.Equal(t, c.base, e.base.latency)
		})
	}
}

func TestController_QueueTimeFactor(t *testing.T) {
	for _, c := range []struct {
		rule         string
		steps        []step
		windowIsFull bool
		want         float64
	}{
		{"is normally 1", nil, true, 1},
		{"is 0 in an overload if the window is full", []step{queueTimeout}, true, 0},
		{"is an eighth if the window has room", []step{queueTimeout}, false, 1.0 / 8},
		{"stays low while the overload lasts", []step{queueTimeout, wait(749)}, true, 0},
		{"is 1 again afterwards", []step{queueTimeout, wait(750)}, true, 1},
		{"stays low after each queue timeout", []step{queueTimeout, wait(700), queueTimeout, wait(700)}, true, 0},
	} {
		s := play(c.steps)
		assert.Equal(t, c.want, s.QueueTimeFactor(s.now, c.windowIsFull), c.rule)
	}
}

func TestController_ForgetsEachBatchThatHasAllItsResponses(t *testing.T) {
	for responses, want := range map[int]int{1: 3, 2: 2, 5: 1, 6: 0} {
		assert.Len(t, play([]step{send(2), send(2), send(2), respond(responses)}).batches, want)
	}
}
