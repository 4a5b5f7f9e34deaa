package kit

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// FakeStart is where the clocks of the tests begin.
var StartTime = time.Date(2024, 2, 29, 23, 59, 59, 0, time.UTC)

// Stage is a list on a fake clock, with a session.
type KeyedFixture struct {
	*WaitingList[string]
	Clock   *FakeClock
	Session *Session
}

// NewStage makes an empty stage. In a [Quick] run it has few shards, since each costs a lock in every scan.
func NewKeyedFixture(opts Options) *KeyedFixture {
	clock := NewFakeClock(StartTime)
	opts.Clock = clock
	opts.Shards = cmp.Or(opts.Shards, quick.FullOrShort(0, 4))
	return &KeyedFixture{New[string](opts), clock, new(Session)}
}

// Park adds an entry that each of the Endings can end.
func (s *KeyedFixture) Park(t *testing.T, key string, done Callback[string]) {
	t.Helper()
	require.NoError(t, s.Add(key, MajorityOf3, done, InSession(s.Session), Timeout(time.Hour)))
}

// An Ending is a way to end an entry of a Stage that was added and not waited for.
type Ending struct {
	Name    string
	End     End
	EndsAll bool // it ends everything on the stage
	Run     func(s *KeyedFixture, key string)
}

// Endings are all of them.
var Endings = []Ending{
	{"Ack", EndReached, false, func(s *KeyedFixture, key string) { s.Ack(key, 1); s.Ack(key, 2) }},
	{"AckWith", EndReached, false, func(s *KeyedFixture, key string) { s.AckWith(key, 1, "a"); s.AckWith(key, 3, "b") }},
	{"AckBatch", EndReached, false, func(s *KeyedFixture, key string) {
		s.AckBatch([]string{key, "unknown"}, 1)
		s.AckBatch([]string{"unknown", key, key}, 3)
	}},
	{"Nack then Ack", EndReached, false, func(s *KeyedFixture, key string) {
		s.Nack(key, 1, ErrTest)
		s.Ack(key, 1)
		s.Ack(key, 2)
	}},
	{"Nack", EndUnreachable, false, func(s *KeyedFixture, key string) { s.Nack(key, 1, ErrTest); s.Nack(key, 2, ErrTest) }},
	{"PeerDown", EndUnreachable, true, func(s *KeyedFixture, _ string) {
		s.PeerDown(1, ErrTest)
		s.PeerDown(2, ErrTest)
		s.PeerUp(1)
		s.PeerUp(2)
	}},
	{"Complete", EndCompleted, false, func(s *KeyedFixture, key string) { s.Complete(key, "value") }},
	{"Fail", EndFailed, false, func(s *KeyedFixture, key string) { s.Fail(key, ErrTest) }},
	{"FailFunc", EndFailed, false, func(s *KeyedFixture, key string) {
		s.FailFunc(func(k string) bool { return k == key }, ErrTest)
	}},
	{"FailAll", EndFailed, true, func(s *KeyedFixture, _ string) { s.FailAll(ErrTest) }},
	{"deadline", EndTimedOut, true, func(s *KeyedFixture, _ string) { s.Clock.Advance(time.Hour); s.Sweep() }},
	{"Session.End", EndSession, true, func(s *KeyedFixture, _ string) { s.Session.End(ErrTest) }},
	{"Close", EndClosed, true, func(s *KeyedFixture, _ string) { _ = s.Close() }},
	{"Shutdown", EndClosed, true, func(s *KeyedFixture, _ string) {
		over, cancel := context.WithCancel(context.Background())
		cancel()
		_ = s.Shutdown(over)
	}},
}
