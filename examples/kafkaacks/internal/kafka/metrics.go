package kafka

import (
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// Metrics accumulate across broker restarts.
type Metrics struct {
	mu       sync.Mutex
	lists    []*waitlist.WatermarkList[int64]
	produces []time.Duration // waits of successful acks=all requests
}

// Totals counts the entries of all lists by how they ended, and those still parked.
func (m *Metrics) Totals() (ends map[waitlist.End]uint64, parked int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ends = make(map[waitlist.End]uint64)
	for _, list := range m.lists {
		for end, n := range list.Stats().Ends() {
			ends[end] += n
		}
		parked += list.Len()
	}
	return ends, parked
}

func (m *Metrics) produced(waited time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.produces = append(m.produces, waited)
}

// TakeProduces returns the waits of produces since it was last called.
func (m *Metrics) TakeProduces() []time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.produces
	m.produces = nil
	return h
}

func (m *Metrics) track(lists ...*waitlist.WatermarkList[int64]) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lists = append(m.lists, lists...)
}
