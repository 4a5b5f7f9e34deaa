//go:build unix

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9/logging"
	"golang.org/x/sync/errgroup"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/blockingwait/internal/redisclient"
	"github.com/waitlist-go/waitlist/examples/blockingwait/internal/redisserver"
	"github.com/waitlist-go/waitlist/examples/internal/report"
	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// A scenario parks callers, injects failures and reports the results.
type scenario struct {
	*report.Log
	callers, connections, keys int
	timeout                    time.Duration

	pair   *redisserver.Pair
	client *client
	writer *redisclient.Writer
	ledger redisclient.Ledger
	rows   []string // one per phase
}

func (s *scenario) run(ctx context.Context) (err error) {
	logging.Disable() // connections are lost on purpose
	if s.pair, err = redisserver.StartPair(ctx); err != nil {
		return err
	}
	defer func() { s.pair.Stop() }()
	s.Printf("primary at %s, replica at %s", s.pair.Primary.Addr, s.pair.Replica.Addr)
	s.client = newClient(s.pair.Discovery(), s.connections, time.Second, 10*time.Second)
	defer s.client.close()
	s.writer = redisclient.NewWriter(s.client.discovery, 250*time.Millisecond)
	defer s.writer.Close()

	s.rows = []string{"callers\tanswered\twaits: woken\tlost\ttimed out\tvalue to caller: p50\tp99\tmax"}
	if err := s.phase(ctx, "plain", s.plain); err != nil {
		return err
	}
	if err := s.phase(ctx, "a connection cut", s.cutOne); err != nil {
		return err
	}
	if err := s.phase(ctx, "the primary killed", s.failOver); err != nil {
		return err
	}
	lost, err := s.rewriteLost(ctx)
	if err != nil {
		return err
	}
	s.Table(s.rows...)
	return s.verify(ctx, lost)
}

func (s *scenario) key(phase string, i int) string { return fmt.Sprintf("%s/%d", phase, i%s.keys) }

func (s *scenario) parked(ctx context.Context) error {
	return retry.Until(ctx, 10*time.Second, "all callers are parked", func() bool { return s.client.waits.Len() == s.callers })
}

// phase parks all callers, runs inject, which must write their keys, and records how the waits ended.
func (s *scenario) phase(ctx context.Context, name string, inject func(context.Context, string) error) error {
	g, ctx := errgroup.WithContext(ctx)
	results, returned := make([]result, s.callers), make([]time.Time, s.callers)
	for i := range s.callers {
		g.Go(func() (err error) {
			results[i], err = s.client.slots[i*s.connections/s.callers].get(ctx, s.key(name, i), s.timeout)
			returned[i] = time.Now()
			return err
		})
	}
	g.Go(func() error {
		if err := s.parked(ctx); err != nil {
			return err
		}
		return inject(ctx, name)
	})
	if err := g.Wait(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	written := make(map[string]time.Time)
	for _, w := range s.writer.All() {
		written[w.Value] = w.At
	}
	ends := make(map[waitlist.End]int)
	var took []time.Duration
	for i, r := range results {
		s.ledger.Handle(r.value)
		for _, end := range r.ends {
			ends[end]++
		}
		took = append(took, max(returned[i].Sub(written[r.value]), 0))
	}
	s.rows = append(s.rows, fmt.Sprintf("%s\t%d\t%d\t%d\t%d\t%v\t%v\t%v", name, len(took),
		ends[waitlist.EndCompleted], ends[waitlist.EndSession], ends[waitlist.EndTimedOut],
		report.Percentile(took, 50), report.Percentile(took, 99), report.Percentile(took, 100)))
	return nil
}

// write writes a range of keys concurrently, and returns how many the replica confirmed.
func (s *scenario) write(ctx context.Context, phase string, from, to int) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	return count(to-from, func(i int) (bool, error) {
		key := s.key(phase, from+i)
		w, err := s.writer.Put(ctx, key, "value of "+key)
		return w.Confirmed, err
	})
}

func (s *scenario) plain(ctx context.Context, phase string) error {
	s.Printf("%d callers wait for %d keys over %d connections", s.callers, s.keys, s.connections)
	confirmed, err := s.write(ctx, phase, 0, s.keys)
	s.Printf("%d values written, %d confirmed by the replica", s.keys, confirmed)
	return err
}

func (s *scenario) cutOne(ctx context.Context, phase string) error {
	before := s.client.waits.Stats()
	l, err := s.client.slots[0].current(ctx, s.timeout)
	if err != nil {
		return err
	}
	if err := s.pair.Primary.Admin.Do(ctx, "CLIENT", "KILL", "ADDR", l.LocalAddr).Err(); err != nil {
		return err
	}
	l.Wait()
	if err := s.parked(ctx); err != nil {
		return err
	}
	after := s.client.waits.Stats()
	s.Printf("one connection is cut: %d callers have checked again and are parked on another one",
		after.SessionEnded-before.SessionEnded)
	_, err = s.write(ctx, phase, 0, s.keys)
	return err
}

const (
	lateSafe  = "late callers, confirmed"
	lateRisky = "late callers, not confirmed"
)

func (s *scenario) failOver(ctx context.Context, phase string) error {
	part := s.keys / 5
	confirmed, err := s.write(ctx, lateSafe, 0, part)
	if err != nil {
		return err
	}
	if confirmed < part {
		return fmt.Errorf("the replica has confirmed %d writes of %d", confirmed, part)
	}
	if _, err := s.write(ctx, phase, 0, part); err != nil {
		return err
	}
	if err := s.pair.CutReplication(ctx); err != nil {
		return err
	}
	s.Printf("replication is cut: new writes are not confirmed")
	if _, err := s.write(ctx, phase, part, 2*part); err != nil {
		return err
	}
	if _, err := s.write(ctx, lateRisky, 0, part); err != nil {
		return err
	}
	waiting := s.client.waits.Len()
	s.pair.Primary.Kill()
	s.Printf("the primary is killed, %d callers wait; writers keep retrying", waiting)
	written := make(chan error, 1)
	go func() {
		_, err := s.write(ctx, phase, 2*part, s.keys)
		written <- err
	}()
	retry.Sleep(ctx, 500*time.Millisecond) // simulated failure detection
	err = s.pair.Promote(ctx)
	s.Printf("the replica is promoted")
	if err = errors.Join(err, <-written); err != nil {
		return err
	}
	err = s.pair.Rejoin(ctx)
	s.Printf("the killed server is back, as the replica")
	return err
}

func (s *scenario) verify(ctx context.Context, lost int) error {
	f, err := s.writer.Audit(ctx, &s.ledger)
	if err != nil {
		return err
	}
	confirmed, tries, all := 0, 0, s.writer.All()
	for _, w := range all {
		tries += w.Tries
		if w.Confirmed {
			confirmed++
		}
	}
	s.Printf("%d writes done, %d confirmed by the replica; %d tries failed, %d reported lost and written again", len(all), confirmed, tries-len(all), lost)
	if n := len(f.Kept) + len(f.Lost); n > 0 {
		return fmt.Errorf("%d values have not been handled", n)
	}
	times, effects := s.ledger.Totals()
	s.Printf("all values were handled, %d times in all; %d effects, one for each value", times, effects)
	if n := s.client.missed.Load(); n > 0 {
		return fmt.Errorf("%d waits timed out although their value existed", n)
	}
	s.Printf("no wait missed its value; %d are parked", s.client.waits.Len())
	return nil
}

// readLate asks for keys that were written before the failover.
func (s *scenario) readLate(ctx context.Context, phase string) error {
	const timeout = 300 * time.Millisecond
	found, err := count(s.keys/5, func(i int) (bool, error) {
		r, err := s.client.slots[i%s.connections].get(ctx, s.key(phase, i), timeout)
		if errors.Is(err, errNoValue) {
			return false, nil
		} else if err == nil {
			s.ledger.Handle(r.value)
		}
		return err == nil, err
	})
	if err == nil {
		s.Printf("%s: %d find their value, %d time out after %v", phase, found, s.keys/5-found, timeout)
	}
	return err
}

// rewriteLost finds the writes that the failover lost before any caller saw them, and repeats them.
func (s *scenario) rewriteLost(ctx context.Context) (lost int, err error) {
	if err := cmp.Or(s.readLate(ctx, lateSafe), s.readLate(ctx, lateRisky)); err != nil {
		return 0, err
	}
	a, err := s.writer.Audit(ctx, &s.ledger)
	if err != nil {
		return 0, err
	}
	s.Printf("their writer reports %d lost that no caller has seen, and writes them again", len(a.Lost))
	s.Printf("%d more were lost after a caller had seen them, and are not written again", a.HandledAndLost)
	for _, w := range a.Lost {
		if _, err := s.writer.Put(ctx, w.Key, w.Value); err != nil {
			return 0, err
		}
	}
	return len(a.Lost), s.readLate(ctx, lateRisky)
}

// count runs n calls of f concurrently, and returns how many reported true.
func count(n int, f func(i int) (bool, error)) (int, error) {
	var g errgroup.Group
	var total atomic.Int64
	for i := range n {
		g.Go(func() error {
			ok, err := f(i)
			if ok {
				total.Add(1)
			}
			return err
		})
	}
	err := g.Wait()
	return int(total.Load()), err
}
