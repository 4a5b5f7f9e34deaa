package raftwait_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist/raftwait"
)

// A replicated counter. One goroutine plays the Raft library, as a lone voter would.
func Example() {
	host := raftwait.NewHost[int64](raftwait.Options{Timeout: 5 * time.Second})
	defer host.Close()
	log := host.Open("counter", 0, 0)
	log.Observe(raftwait.State{Term: 1, Leader: 1})

	type command struct {
		id  uint64
		add int64
	}
	commands := make(chan command)
	defer close(commands)
	var commit atomic.Uint64
	var counter atomic.Int64 // the state machine
	go func() {
		for c := range commands {
			index := commit.Add(1)
			log.Observe(raftwait.State{Term: 1, Leader: 1, Commit: index})
			log.Complete(c.id, counter.Add(c.add))
			log.Applied(1, index)
		}
	}()

	sum, err := log.Propose(context.Background(), func(ctx context.Context, id uint64) error {
		select {
		case commands <- command{id: id, add: 5}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	fmt.Println("write:", sum, err)

	err = log.Read(context.Background(), func(id uint64) { log.ReadIndex(id, commit.Load()) })
	fmt.Println("read:", counter.Load(), err)
	// Output:
	// write: 5 <nil>
	// read: 5 <nil>
}

// An election can end or reject a read. A handler can wait for the next leader, and repeat the
// read.
func ExampleLog_Read() {
	host := raftwait.NewHost[string](raftwait.Options{})
	defer host.Close()
	log := host.Open("orders", 1, 10)

	readAcrossElections := func(ctx context.Context, ask func(id uint64)) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // the host's timeout caps only one call
		defer cancel()
		for {
			if _, err := log.WaitLeader(ctx); err != nil {
				return err
			}
			err := log.Read(ctx, ask)
			if !errors.Is(err, raftwait.ErrLeaderChanged) && !errors.Is(err, raftwait.ErrNoLeader) {
				return err
			}
			fmt.Println("repeating after:", err)
		}
	}

	// This ask plays Raft. Leader 1 crashes at the first question, and node 2 wins the election.
	log.Observe(raftwait.State{Term: 1, Leader: 1, Commit: 10})
	err := readAcrossElections(context.Background(), func(id uint64) {
		if log.Leader() == 2 {
			log.ReadIndex(id, 11)
			return
		}
		log.Observe(raftwait.State{Term: 1, Commit: 10})
		log.Observe(raftwait.State{Term: 2, Leader: 2, Commit: 11})
		log.Applied(2, 11)
	})
	fmt.Println("read:", err)
	// Output:
	// repeating after: raftwait: the leader has changed
	// read: <nil>
}
