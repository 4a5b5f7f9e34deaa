package baselines

import (
	"sync"
	"time"
)

// Leader is a hand-written tracker of a log's commit index, whose callbacks run outside the call
// of Ack. It records a deadline for each write. It has no quorum, counters or recovery from panics:
// the first ack of an index commits that index.
type Leader struct {
	executor func(run func()) // nil if the leader has a goroutine for its callbacks
	wake     chan struct{}    // tells that goroutine that the commit index has risen

	mu      sync.Mutex
	waiting []pendingWrite // in order of index
	commit  uint64
}

type pendingWrite struct {
	index    uint64
	deadline time.Duration
	done     func()
}

// NewLeader returns a leader that passes each callback to executor. If executor is nil, the leader
// runs the callbacks in order on a goroutine of its own, until Close is called.
func NewLeader(executor func(run func())) *Leader {
	l := &Leader{executor: executor, wake: make(chan struct{}, 1)}
	if executor == nil {
		go func() {
			for range l.wake {
				for _, w := range l.takeCommitted() {
					w.done()
				}
			}
		}()
	}
	return l
}

// Add parks a write. Its index must be above that of the previous write.
func (l *Leader) Add(index uint64, done func()) {
	deadline := SystemClock() + time.Second
	l.mu.Lock()
	l.waiting = append(l.waiting, pendingWrite{index, deadline, done})
	l.mu.Unlock()
}

// Ack commits the writes up to index.
func (l *Leader) Ack(index uint64) {
	l.mu.Lock()
	rose := index > l.commit
	l.commit = max(l.commit, index)
	l.mu.Unlock()
	if !rose {
		return
	}
	if l.executor != nil {
		for _, w := range l.takeCommitted() {
			l.executor(w.done)
		}
		return
	}
	select {
	case l.wake <- struct{}{}:
	default: // the goroutine has yet to receive an earlier signal
	}
}

func (l *Leader) takeCommitted() []pendingWrite {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for n < len(l.waiting) && l.waiting[n].index <= l.commit {
		n++
	}
	committed := l.waiting[:n]
	l.waiting = l.waiting[n:]
	return committed
}

// Close stops the leader's goroutine.
func (l *Leader) Close() { close(l.wake) }
