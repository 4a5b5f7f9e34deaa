package kit

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
)

// FakeStart is where the clocks of the tests begin.
var FakeStart = time.Date(2024, 2, 29, 23, 59, 59, 0, time.UTC)

// Stage is a list on a fake clock, with a session.
type Stage struct {
	*WaitingList[string]
	Clock   *FakeClock
	Session *Session
}

// NewStage makes an empty stage. In a [Quick] run it has few shards, since each costs a lock in every scan.
func NewStage(opts Options) *Stage {
	clock := NewFakeClock(FakeStart)
	opts.Clock = clock
	opts.Shards = cmp.Or(opts.Shards, Sized(0, 4))
	return &Stage{New[string](opts), clock, new(Session)}
}

// Park adds an entry that each of the Endings can end.
func (s *Stage) Park(t *testing.T, key string, done Callback[string]) {
	t.Helper()
	require.NoError(t, s.Add(key, OfThree, done, InSession(s.Session), Timeout(time.Hour)))
}

// An Ending is a way to end an entry of a Stage that was added and not waited for.
type Ending struct {
	Name string
	End  End
	All  bool // it ends everything on the stage
	Run  func(s *Stage, key string)
}

// Endings are all of them.
var Endings = []Ending{
	{"Ack", EndReached, false, func(s *Stage, key string) { s.Ack(key, 1); s.Ack(key, 2) }},
	{"AckWith", EndReached, false, func(s *Stage, key string) { s.AckWith(key, 1, "a"); s.AckWith(key, 3, "b") }},
	{"AckBatch", EndReached, false, func(s *Stage, key string) {
		s.AckBatch([]string{key, "unknown"}, 1)
		s.AckBatch([]string{"unknown", key, key}, 3)
	}},
	{"Nack then Ack", EndReached, false, func(s *Stage, key string) {
		s.Nack(key, 1, ErrTest)
		s.Ack(key, 1)
		s.Ack(key, 2)
	}},
	{"Nack", EndUnreachable, false, func(s *Stage, key string) { s.Nack(key, 1, ErrTest); s.Nack(key, 2, ErrTest) }},
	{"PeerDown", EndUnreachable, true, func(s *Stage, _ string) {
		s.PeerDown(1, ErrTest)
		s.PeerDown(2, ErrTest)
		s.PeerUp(1)
		s.PeerUp(2)
	}},
	{"Complete", EndCompleted, false, func(s *Stage, key string) { s.Complete(key, "value") }},
	{"Fail", EndFailed, false, func(s *Stage, key string) { s.Fail(key, ErrTest) }},
	{"FailFunc", EndFailed, false, func(s *Stage, key string) {
		s.FailFunc(func(k string) bool { return k == key }, ErrTest)
	}},
	{"FailAll", EndFailed, true, func(s *Stage, _ string) { s.FailAll(ErrTest) }},
	{"deadline", EndTimedOut, true, func(s *Stage, _ string) { s.Clock.Advance(time.Hour); s.Sweep() }},
	{"Session.End", EndSession, true, func(s *Stage, _ string) { s.Session.End(ErrTest) }},
	{"Close", EndClosed, true, func(s *Stage, _ string) { _ = s.Close() }},
	{"Shutdown", EndClosed, true, func(s *Stage, _ string) {
		over, cancel := context.WithCancel(context.Background())
		cancel()
		_ = s.Shutdown(over)
	}},
}
