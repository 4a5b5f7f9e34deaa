package pipeline

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist/internal/link"
)

// A paceScript plays one connection to a pace whose deadline is a second. Its times are in
// milliseconds. The targets are then 700 and 400, and a peer is distant above 100.
type paceScript struct {
	*pace
	now     time.Time
	traffic link.Traffic
}

type paceStep func(*paceScript)

func playPace(steps []paceStep) *paceScript {
	s := &paceScript{pace: newPace(time.Second), now: time.Unix(1, 0)}
	inOrder(steps...)(s)
	return s
}

func inOrder(steps ...paceStep) paceStep {
	return func(s *paceScript) {
		for _, step := range steps {
			step(s)
		}
	}
}

func wait(millis time.Duration) paceStep {
	return func(s *paceScript) { s.now = s.now.Add(millis * time.Millisecond) }
}

func send(messages uint64) paceStep {
	return func(s *paceScript) {
		s.traffic.Sent += messages
		s.sent(s.now, s.traffic)
	}
}

func respond(messages uint64) paceStep {
	return func(s *paceScript) {
		s.traffic.Answered += messages
		s.answered(s.now, int(messages), s.traffic)
	}
}

// exchange sends a batch, and responds to all of it after one round trip.
func exchange(messages uint64, millis time.Duration) paceStep {
	return inOrder(send(messages), wait(millis), respond(messages))
}

func late(s *paceScript) { s.late(s.now) }

func reconnect(s *paceScript) {
	s.traffic = link.Traffic{}
	s.connected()
}

// The measured limit is f + √f + 1, rounded down, where f = responses × target / round trip.
func TestPace_Limit(t *testing.T) {
	type steps = []paceStep
	stall := exchange(1, 2000) // leaves a limit of 1
	for _, c := range []struct {
		rule  string
		steps steps
		want  int
	}{
		// Measuring.
		{"starts at firstLimit", nil, 256},
		{"rises to what fits in the target, plus a margin", steps{exchange(50, 100)}, 350 + 18 + 1},
		{"falls after a round trip above the target", steps{exchange(200, 1400)}, 100 + 10 + 1},
		{"is at least 1", steps{stall}, 1},
		{"counts the responses to earlier batches", steps{send(30), send(20), wait(100), respond(30), respond(20)}, 369},
		{"does not count responses from before the batch", steps{exchange(10, 100), exchange(50, 100)}, 369},
		{"times a response by its own batch", steps{send(10), wait(500), send(40), wait(100), respond(50)}, 369},
		{"takes a round trip for at least 1 µs", steps{exchange(1, 0)}, 700_000 + 836 + 1},
		{"fits in 32 bits", steps{exchange(1e6, 0)}, math.MaxInt32/2 + 32767 + 1},

		// A peer with little work.
		{"stays if the round trip is near the fastest", steps{exchange(1, 50), send(100), wait(100), respond(10)}, 256},
		{"stays if the window is half empty", steps{exchange(1, 10), send(48), wait(100), respond(10)}, 256},
		{"falls if messages queue in a window that is in use", steps{exchange(1, 49), send(49), wait(100), respond(10)}, 70 + 8 + 1},

		// Overload.
		{"has a lower target in an overload", steps{late, exchange(125, 500)}, 100 + 10 + 1},
		{"rises a quarter of the way in an overload", steps{late, exchange(100, 100)}, 256 + (421-256)/4 + 1},
		{"rises once for each round trip in an overload", steps{late, send(100), wait(100), respond(99), respond(1)}, 298},

		// A peer that hangs.
		{"stays while the oldest message is within the target", steps{send(5), wait(700), send(1)}, 256},
		{"falls to the messages in flight once the oldest is overdue", steps{send(5), wait(701), send(1)}, 6},
		{"does not rise to the messages in flight", steps{send(300), wait(701), send(1)}, 256},

		// Reconnecting.
		{"outlives a connection", steps{exchange(200, 1400), reconnect}, 111},
		{"ignores the messages of an earlier connection", steps{send(5), wait(701), reconnect, send(1)}, 256},

		// After a stall.
		{"is restored when a distant peer keeps up", steps{stall, exchange(1, 101)}, 256},
		{"is restored to the highest that was measured", steps{exchange(50, 100), stall, exchange(1, 300)}, 369},
		{"is restored after a hang and a reconnect", steps{send(1), wait(701), send(1), reconnect, exchange(1, 300)}, 256},
		{"is not restored for a nearby peer", steps{stall, exchange(1, 100)}, 7 + 2 + 1},
		{"is not restored by a slow response", steps{stall, exchange(4, 1400)}, 2 + 1 + 1},
		{"is not restored while the window is in use", steps{stall, send(3), wait(350), respond(1)}, 2 + 1 + 1},
		{"is not restored in an overload", steps{stall, late, exchange(1, 200)}, 1 + (4-1)/4 + 1},
		{"is restored after maxStallResponses", steps{exchange(128, 1400), exchange(1, 300)}, 256},
		{"is not restored after more slow responses", steps{exchange(1, 1400), exchange(128, 1400), exchange(1, 300)}, 64 + 8 + 1},
		{"counts each stall anew", steps{exchange(128, 1400), exchange(1, 300), stall, exchange(1, 300)}, 256},
		{"is restored to what a slow peer has shown", steps{exchange(200, 1400), exchange(1, 300), stall, exchange(1, 300)}, 111},
	} {
		t.Run(c.rule, func(t *testing.T) { assert.Equal(t, c.want, playPace(c.steps).limit) })
	}
}

func TestPace_QueueTime(t *testing.T) {
	for _, c := range []struct {
		rule         string
		steps        []paceStep
		windowIsFull bool
		want         time.Duration
	}{
		{"is a quarter of the deadline", nil, true, 250 * time.Millisecond},
		{"is 0 in an overload if the window is full", []paceStep{late}, true, 0},
		{"is an eighth of that if the window has room", []paceStep{late}, false, 250 * time.Millisecond / 8},
		{"stays short for overloadMemory", []paceStep{late, wait(749)}, true, 0},
		{"is long again after overloadMemory", []paceStep{late, wait(750)}, true, 250 * time.Millisecond},
		{"stays short after each late message", []paceStep{late, wait(700), late, wait(700)}, true, 0},
	} {
		t.Run(c.rule, func(t *testing.T) {
			s := playPace(c.steps)
			assert.Equal(t, c.want, time.Duration(s.patience(s.now, c.windowIsFull)*float64(s.maxQueueTime())))
		})
	}
}
