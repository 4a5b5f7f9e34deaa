package harness

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist/examples/internal/child"
	"github.com/waitlist-go/waitlist/examples/internal/retry"
	"github.com/waitlist-go/waitlist/examples/worker/internal/queue"
)

// Record is an event with its source and time of arrival.
type Record struct {
	queue.Event
	Worker string
	At     time.Time
}

// An EventLog collects the events of all workers, in order of arrival.
type EventLog struct {
	onEvent func(Record) // optional

	mu      sync.Mutex
	records []Record
}

// Add appends a record.
func (l *EventLog) Add(r Record) {
	if l.onEvent != nil {
		l.onEvent(r)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, r)
}

// All returns a worker's events of one kind. An empty argument matches any.
func (l *EventLog) All(who, what string) (found []Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.records {
		if (who == "" || r.Worker == who) && (what == "" || r.What == what) {
			found = append(found, r)
		}
	}
	return found
}

// Await waits until a worker has emitted n events of one kind.
func (l *EventLog) Await(ctx context.Context, who, what string, n int) error {
	return retry.Until(ctx, time.Minute, who+" reports "+what, func() bool { return len(l.All(who, what)) >= n })
}

// StartWorker starts a worker as a child process, and adds its events to log.
func StartWorker(log *EventLog, name, url, queueName string, grace time.Duration) (*child.Process, error) {
	args := []string{"work", "-child", "-url", url, "-queue", queueName, "-name", name, "-budget", grace.String()}
	return child.Start(args, nil, os.Stderr, func(stdout io.Reader) {
		decoder := json.NewDecoder(stdout)
		for e := (queue.Event{}); decoder.Decode(&e) == nil; e = (queue.Event{}) {
			log.Add(Record{e, name, time.Now()})
		}
	})
}
