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

// A KeyedFixture is a WaitingList on a fake clock, with a session for its requests.
type KeyedFixture struct {
	*WaitingList[string]
	Clock   *FakeClock
	Session *Session
}

// NewKeyedFixture returns a fixture with an empty list. It replaces opts.Clock. In a quick run the
// list has few shards by default, since every scan of the list locks each shard.
func NewKeyedFixture(opts Options) *KeyedFixture {
	clock := NewFakeClock(StartTime)
	opts.Clock = clock
	opts.Shards = cmp.Or(opts.Shards, quick.FullOrShort(0, 4))
	return &KeyedFixture{New[string](opts), clock, new(Session)}
}

// Park adds a request that any of the [Endings] can end. The request needs [MajorityOf3], belongs
// to the fixture's session, and times out after an hour.
func (f *KeyedFixture) Park(t *testing.T, key string, done Callback[string]) {
	t.Helper()
	require.NoError(t, f.Add(key, MajorityOf3, done, InSession(f.Session), Timeout(time.Hour)))
}

// An Ending is one way to end a request that was added as [KeyedFixture.Park] adds it.
type Ending struct {
	Name    string
	End     End  // the End of the request's outcome
	EndsAll bool // Run also ends the fixture's other requests
	Run     func(f *KeyedFixture, key string)
}

// Endings lists the ways to end a single request. It leaves out those that apply only to Wait, such
// as canceling the context.
var Endings = []Ending{
	{"Ack", EndReached, false, func(f *KeyedFixture, key string) { f.Ack(key, 1); f.Ack(key, 2) }},
	{"AckWith", EndReached, false, func(f *KeyedFixture, key string) { f.AckWith(key, 1, "a"); f.AckWith(key, 3, "b") }},
	{"AckBatch", EndReached, false, func(f *KeyedFixture, key string) {
		f.AckBatch([]string{key, "unknown"}, 1)
		f.AckBatch([]string{"unknown", key, key}, 3)
	}},
	{"Nack then Ack", EndReached, false, func(f *KeyedFixture, key string) {
		f.Nack(key, 1, ErrTest)
		f.Ack(key, 1)
		f.Ack(key, 2)
	}},
	{"Nack", EndUnreachable, false, func(f *KeyedFixture, key string) { f.Nack(key, 1, ErrTest); f.Nack(key, 2, ErrTest) }},
	{"PeerDown", EndUnreachable, true, func(f *KeyedFixture, _ string) {
		f.PeerDown(1, ErrTest)
		f.PeerDown(2, ErrTest)
		f.PeerUp(1)
		f.PeerUp(2)
	}},
	{"Complete", EndCompleted, false, func(f *KeyedFixture, key string) { f.Complete(key, "value") }},
	{"Fail", EndFailed, false, func(f *KeyedFixture, key string) { f.Fail(key, ErrTest) }},
	{"FailFunc", EndFailed, false, func(f *KeyedFixture, key string) {
		f.FailFunc(func(k string) bool { return k == key }, ErrTest)
	}},
	{"FailAll", EndFailed, true, func(f *KeyedFixture, _ string) { f.FailAll(ErrTest) }},
	{"deadline", EndTimedOut, true, func(f *KeyedFixture, _ string) { f.Clock.Advance(time.Hour); f.Sweep() }},
	{"Session.End", EndSession, true, func(f *KeyedFixture, _ string) { f.Session.End(ErrTest) }},
	{"Close", EndClosed, true, func(f *KeyedFixture, _ string) { _ = f.Close() }},
	{"Shutdown", EndClosed, true, func(f *KeyedFixture, _ string) {
		canceled, cancel := context.WithCancel(context.Background())
		cancel()
		_ = f.Shutdown(canceled)
	}},
}
