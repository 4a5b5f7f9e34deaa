// Package harness runs workers as child processes, stops them and measures the handover.
package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/waitlist-go/waitlist/examples/internal/child"
	"github.com/waitlist-go/waitlist/examples/internal/report"
	"github.com/waitlist-go/waitlist/examples/internal/retry"
	"github.com/waitlist-go/waitlist/examples/internal/scratch"
	"github.com/waitlist-go/waitlist/examples/worker/internal/queue"
)

// A Scenario compares a graceful handover with a crash.
type Scenario struct {
	*report.Log
	Planned, Killed time.Duration // claim timeouts
	Grace           time.Duration
	Jobs            int
}

func (s *Scenario) Run(ctx context.Context) (err error) {
	dir, err := scratch.New("worker")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Remove()) }()
	server, err := StartServer(dir.Path)
	if err != nil {
		return err
	}
	defer StopServer(server)
	conn, js, err := queue.Connect(server.ClientURL(), "scenario")
	if err != nil {
		return err
	}
	defer conn.Close()
	s.Printf("a NATS server with JetStream is at %s", server.ClientURL())

	planned, err := s.round(ctx, js, server.ClientURL(), "planned", s.Planned, (*child.Process).Stop)
	if err != nil {
		return err
	}
	killed, err := s.round(ctx, js, server.ClientURL(), "killed", s.Killed, (*child.Process).Kill)
	if err != nil {
		return err
	}
	row := func(what string, a, b any) string { return fmt.Sprintf("%s\t%v\t%v", what, a, b) }
	short := func(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }
	s.Table(row("", "planned stop", "kill -9"),
		row("claim timeout, lease", s.Planned, s.Killed),
		row("jobs in flight at the signal", planned.Held, killed.Held),
		row("finished within the budget", planned.Finished, killed.Finished),
		row("aborted by shutdown", planned.Returned, killed.Returned),
		row("gone, after the signal", short(planned.Stopped), short(killed.Stopped)),
		row("replacement has the lease", short(planned.lease), short(killed.lease)),
		row("and all that was not finished", short(planned.All), short(killed.All)),
		row("longest wait for redelivery", short(planned.Waited), short(killed.Waited)))
	return nil
}

// round starts an active and a standby worker, ends the first and lets the second finish the jobs.
func (s *Scenario) round(ctx context.Context, js jetstream.JetStream, url, name string, timeout time.Duration, end func(*child.Process) error) (h Handover, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*timeout+time.Minute)
	defer cancel()
	q, err := queue.Create(ctx, js, name, timeout)
	if err != nil {
		return h, err
	}
	jobs := make([]queue.Job, s.Jobs)
	for i := range jobs {
		jobs[i] = queue.Job{ID: fmt.Sprintf("job-%04d", i), Takes: time.Duration(200+rand.IntN(800)) * time.Millisecond}
	}
	if err := q.Publish(ctx, jobs...); err != nil {
		return h, err
	}
	s.Printf("%d jobs are in the queue; claims and the lease live for %v", len(jobs), timeout)

	events := &EventLog{onEvent: s.printEvent}
	anna, err := StartWorker(events, "anna", url, name, s.Grace)
	if err != nil {
		return h, err
	}
	defer func() { err = errors.Join(err, anna.Kill()) }()
	if err := events.Await(ctx, "anna", "lease", 1); err != nil {
		return h, err
	}
	ben, err := StartWorker(events, "ben", url, name, s.Grace)
	if err != nil {
		return h, err
	}
	defer func() { err = errors.Join(err, ben.Kill()) }()
	if err := events.Await(ctx, "ben", "waiting", 1); err != nil {
		return h, err
	}
	retry.Sleep(ctx, time.Second)

	s.Printf("anna %s", map[string]string{"planned": "is asked to stop", "killed": "is killed"}[name])
	signalled := time.Now()
	if err := end(anna); err != nil {
		return h, err
	}
	gone := time.Now()
	if err := q.AwaitEmpty(ctx); err != nil {
		return h, err
	}
	if err := ben.Stop(); err != nil {
		return h, err
	}
	if err := q.Audit(ctx, jobs); err != nil {
		return h, err
	}
	s.Printf("all %d jobs are done, each had its effect once", len(jobs))
	return MeasureHandover(events, "anna", "ben", signalled, gone), nil
}

// printEvent prints all but the per-job events.
func (s *Scenario) printEvent(r Record) {
	switch r.What {
	case "claimed", "done", "returned":
		return
	}
	line := r.Worker + ": " + r.What
	if r.Note != "" {
		line += ", " + r.Note
	}
	s.Printf("%s", line)
}
