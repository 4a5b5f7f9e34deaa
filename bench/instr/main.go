// Command instr runs a fixed number of requests, so that valgrind can count the instructions of
// one. Its test compares the counts with those on record. After an intended change, run
//
//	go -C bench test ./instr -record
package main

import (
	"context"
	"flag"
	"fmt"
	"iter"
	"maps"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist"
)

const timeout = 10 * time.Second

var epoch = time.Unix(1_700_000_000, 0)

// works are the things of which one can be counted.
var works = map[string]func(n int) (completed int){
	"request":    request,
	"message":    message,
	"production": production,
	"wait":       wait,
	"blocked":    blocked,
	"expiry":     expiry,
	"watermark":  watermark,
}

func main() {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(-1) // a collection would come when it likes
	work := flag.String("work", "request", "one of: "+strings.Join(names(), ", "))
	n := flag.Int("n", 1000, "how many")
	flag.Parse()
	do := works[*work]
	if do == nil {
		fmt.Fprintf(os.Stderr, "instr: no work is called %q\n", *work)
		os.Exit(2)
	}
	if completed := do(*n); completed != *n {
		fmt.Fprintf(os.Stderr, "instr: %d of %d completed\n", completed, *n)
		os.Exit(1)
	}
}

func names() []string { return slices.Sorted(maps.Keys(works)) }

// request is Add, two acks that decide, and a late one.
func request(n int) (completed int) {
	list := waitlist.New[uint64](waitlist.Options{})
	quorum := waitlist.Majority(1, 2, 3)
	done := func(waitlist.Outcome[uint64]) { completed++ }
	for key := range uint64(n) {
		if err := list.Add(key, quorum, done); err != nil {
			panic(err)
		}
		list.Ack(key, 1)
		list.Ack(key, 2)
		list.Ack(key, 3)
	}
	return completed
}

// message is a request with a Message, which two Outbox loops take in batches.
func message(n int) (completed int) {
	const batch = 100
	list := waitlist.New[uint64](waitlist.Options{})
	quorum := waitlist.Majority(1, 2, 3)
	done := func(waitlist.Outcome[uint64]) { completed++ }
	var loops []func() ([]string, bool)
	for _, peer := range []waitlist.PeerID{2, 3} {
		next, stop := iter.Pull(waitlist.Outbox[string](context.Background(), list, peer))
		defer stop()
		loops = append(loops, next)
	}
	for first := uint64(0); first < uint64(n); first += batch {
		end := min(first+batch, uint64(n))
		for key := first; key < end; key++ {
			if err := list.Add(key, quorum, done, waitlist.Message("value")); err != nil {
				panic(err)
			}
		}
		for _, next := range loops {
			next()
		}
		for key := first; key < end; key++ {
			list.Ack(key, 1)
			list.Ack(key, 2)
			list.Ack(key, 3)
		}
	}
	return completed
}

// production is a request with OnEnd, a session, responses, Remind, OnSettled and its own quorum.
func production(n int) (completed int) {
	list := waitlist.New[uint64](waitlist.Options{OnEnd: func(waitlist.Ended) {}})
	opts := []waitlist.AddOption{
		waitlist.InSession(new(waitlist.Session)),
		waitlist.Remind(timeout, func(waitlist.Tally) time.Duration { return 0 }),
		waitlist.OnSettled(timeout, func(waitlist.Tally) { completed++ }),
	}
	for key := range uint64(n) {
		if err := list.Add(key, waitlist.Majority(1, 2, 3), func(waitlist.Outcome[uint64]) {}, opts...); err != nil {
			panic(err)
		}
		for peer := range waitlist.PeerID(3) {
			list.AckWith(key, peer+1, "value")
		}
	}
	return completed
}

// wait is a Wait that is answered while it sends, as by a peer that is faster than the caller.
func wait(n int) (completed int) {
	list := waitlist.New[uint64](waitlist.Options{})
	quorum := waitlist.AtLeast(1, 1, 2, 3)
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	var key uint64
	send := func() error {
		list.Ack(key, 2)
		return nil
	}
	for range n {
		key++
		if _, err := list.Wait(ctx, key, quorum, send); err != nil {
			panic(err)
		}
		completed++
	}
	return completed
}

// blocked is a Wait that another goroutine answers, and the way there and back.
func blocked(n int) (completed int) {
	list := waitlist.New[uint64](waitlist.Options{})
	quorum := waitlist.AtLeast(1, 1, 2, 3)
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	sent := make(chan uint64, 1)
	defer close(sent)
	go func() {
		for key := range sent {
			list.Ack(key, 2)
		}
	}()
	var key uint64
	send := func() error {
		sent <- key
		return nil
	}
	for range n {
		key++
		if _, err := list.Wait(ctx, key, quorum, send); err != nil {
			panic(err)
		}
		completed++
	}
	return completed
}

// expiry is Add and the part of a sweep that ends it.
func expiry(n int) (completed int) {
	clock := waitlist.NewFakeClock(epoch)
	list := waitlist.New[uint64](waitlist.Options{Clock: clock, ManualSweep: true, Timeout: timeout})
	quorum := waitlist.Majority(1, 2, 3)
	done := func(waitlist.Outcome[uint64]) { completed++ }
	for key := range uint64(n) {
		if err := list.Add(key, quorum, done); err != nil {
			panic(err)
		}
		if key%1000 == 999 {
			clock.Advance(timeout)
			list.Sweep()
		}
	}
	clock.Advance(timeout)
	list.Sweep()
	return completed
}

// watermark is Add and the Advance that completes it, with a hundred parked.
func watermark(n int) (completed int) {
	const parked = 100
	list := waitlist.NewWatermarkList[uint64](0, waitlist.Options{})
	done := func(waitlist.Outcome[uint64]) { completed++ }
	for index := uint64(1); index <= uint64(n); index++ {
		if err := list.Add(index, done); err != nil {
			panic(err)
		}
		if index > parked {
			list.Advance(index - parked)
		}
	}
	list.Advance(uint64(n))
	return completed
}
