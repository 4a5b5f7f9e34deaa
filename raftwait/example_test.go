package raftwait_test

import (
	"context"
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
