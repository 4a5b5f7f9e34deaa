package etcdwait_test

import (
	"context"
	"fmt"
	"time"

	"github.com/waitlist-go/waitlist"
	wait "github.com/waitlist-go/waitlist/contrib/etcdwait"
)

func Example() {
	w := wait.New()
	propose := func(id uint64) { w.Trigger(id, "applied") } // what the apply loop does later

	ch := w.Register(1) // before the proposal, so that no result comes too early
	propose(1)

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	select {
	case result := <-ch:
		fmt.Println(result)
	case <-ctx.Done():
		w.Trigger(1, nil) // nobody waits any more
	}
	// Output: applied
}

func ExampleNewTimeList() {
	applied := wait.NewTimeList()
	read := applied.Wait(7) // a linearizable read waits for its read index
	applied.Trigger(5)
	applied.Trigger(9)
	<-read
	fmt.Println("read")
	// Output: read
}

// Names and hooks, for metrics and for the debug page.
func ExampleNewWith() {
	proposals := wait.NewWith(waitlist.Options{Name: "proposals"})
	proposals.Register(1)
	proposals.Register(2)
	proposals.Trigger(1, nil)
	for _, p := range proposals.Oldest(10) {
		fmt.Println(proposals.Name(), p.Key)
	}
	// Output: proposals 2
}
