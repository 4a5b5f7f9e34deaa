package kit

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
)

// A Recorder collects the outcomes that its Record method receives. The zero value is ready to use,
// and the methods are safe for concurrent use.
type Recorder[K comparable] struct {
	mu       sync.Mutex
	Outcomes []Outcome[K] // read it only while no goroutine can call Record
}

// Record is a Callback that appends out to the recorded outcomes.
func (r *Recorder[K]) Record(out Outcome[K]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Outcomes = append(r.Outcomes, out)
}

// Take removes and returns the recorded outcomes.
func (r *Recorder[K]) Take() []Outcome[K] {
	r.mu.Lock()
	defer r.mu.Unlock()
	outcomes := r.Outcomes
	r.Outcomes = nil
	return outcomes
}

// TakeOne is like Take, but fails the test unless there is exactly one outcome.
func (r *Recorder[K]) TakeOne(t testing.TB) Outcome[K] {
	t.Helper()
	outcomes := r.Take()
	require.Len(t, outcomes, 1, "the callback must have been called exactly once")
	return outcomes[0]
}

// Keys returns the keys of the recorded outcomes, in order. It does not remove the outcomes.
func (r *Recorder[K]) Keys() []K {
	r.mu.Lock()
	defer r.mu.Unlock()
	keys := make([]K, 0, len(r.Outcomes))
	for _, out := range r.Outcomes {
		keys = append(keys, out.Key)
	}
	return keys
}
