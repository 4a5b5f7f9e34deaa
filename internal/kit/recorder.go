package kit

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
)

// What many tests park, and why they refuse.
var (
	MajorityOf3      = Majority(1, 2, 3)
	MajorityOfOthers = Majority(7, 8, 9) // can be reached whoever of the three is down
	ErrTest          = errors.New("test reason")
)

// Ignore is a callback that does nothing.
func Ignore[K comparable](Outcome[K]) {}

// PanicsWithKey is a callback that panics.
func PanicsWithKey(out Outcome[int]) { panic(fmt.Sprint("key ", out.Key)) }

// Span returns n peers from first on.
func PeerRange(first PeerID, n int) []PeerID {
	peers := make([]PeerID, n)
	for i := range peers {
		peers[i] = first + PeerID(i)
	}
	return peers
}

// Outcomes notes what callbacks are told.
type Recorder[K comparable] struct {
	mu       sync.Mutex
	Outcomes []Outcome[K] // read it only while nobody notes
}

// Note is the callback.
func (o *Recorder[K]) Record(out Outcome[K]) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.Outcomes = append(o.Outcomes, out)
}

// Take returns what was noted since the last Take.
func (o *Recorder[K]) Take() []Outcome[K] {
	o.mu.Lock()
	defer o.mu.Unlock()
	list := o.Outcomes
	o.Outcomes = nil
	return list
}

// One returns the only outcome since the last Take.
func (o *Recorder[K]) TakeOne(t testing.TB) Outcome[K] {
	t.Helper()
	list := o.Take()
	require.Len(t, list, 1, "outcomes")
	return list[0]
}

// Keys returns the keys of what was noted, in order. It takes nothing.
func (o *Recorder[K]) Keys() []K {
	o.mu.Lock()
	defer o.mu.Unlock()
	keys := make([]K, 0, len(o.Outcomes))
	for _, out := range o.Outcomes {
		keys = append(keys, out.Key)
	}
	return keys
}
