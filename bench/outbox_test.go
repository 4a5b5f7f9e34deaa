package bench

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/waitlist-go/waitlist"
)

type put struct {
	id    uint64
	value string
}

// sendShape is a coordinator whose peers ack as soon as they are sent a message. A stalled peer takes nothing after its
// first. A request needs all healthy peers, so that no implementation saves time by skipping a message.
type sendShape struct{ peers, stalled, inFlight, backlog int }

// A transport starts a writer for each peer, which passes its messages to deliver until ctx ends.
type transport func(ctx context.Context, l *waitlist.WaitingList[uint64], s sendShape, writers *sync.WaitGroup, deliver func(peer int, m put)) addAndSend

// addAndSend parks a request, and queues its message for all peers.
type addAndSend func(m put, quorum waitlist.Quorum, done func(waitlist.Outcome[uint64]))

func outboxTransport(ctx context.Context, l *waitlist.WaitingList[uint64], s sendShape, writers *sync.WaitGroup, deliver func(int, put)) addAndSend {
	for peer := range s.peers {
		writers.Go(func() {
			for batch := range waitlist.Outbox[put](ctx, l, waitlist.PeerID(peer)) {
				for _, m := range batch {
					deliver(peer, m)
				}
			}
		})
	}
	return func(m put, quorum waitlist.Quorum, done func(waitlist.Outcome[uint64])) {
		must(l.Add(m.id, quorum, done, waitlist.Message(m)))
	}
}

// channelTransport has a channel for each peer, with room for all that is in flight. It drops what
// does not fit. It stores no message in the list, so it cannot resend.
func channelTransport(ctx context.Context, l *waitlist.WaitingList[uint64], s sendShape, writers *sync.WaitGroup, deliver func(int, put)) addAndSend {
	queues := make([]chan put, s.peers)
	for peer := range queues {
		queue := make(chan put, s.inFlight)
		queues[peer] = queue
		context.AfterFunc(ctx, func() { close(queue) })
		writers.Go(func() {
			for m := range queue {
				deliver(peer, m)
			}
		})
	}
	return func(m put, quorum waitlist.Quorum, done func(waitlist.Outcome[uint64])) {
		must(l.Add(m.id, quorum, done))
		for _, queue := range queues {
			select {
			case queue <- m:
			default:
			}
		}
	}
}

func (s sendShape) measure(b *testing.B, start transport) {
	l := waitlist.New[uint64](waitlist.Options{Timeout: waitlist.Forever, MaxBacklog: s.backlog})
	defer l.Close()
	members := make([]waitlist.PeerID, s.peers)
	for i := range members {
		members[i] = waitlist.PeerID(i)
	}
	quorum := waitlist.AtLeast(s.peers-s.stalled, members...)

	ctx, cancel := context.WithCancel(b.Context())
	var writers, requests sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	send := start(ctx, l, s, &writers, func(peer int, m put) {
		if peer < s.stalled {
			<-ctx.Done()
		}
		l.Ack(m.id, waitlist.PeerID(peer))
	})

	m, done := put{value: "value"}, func(waitlist.Outcome[uint64]) { requests.Done() }
	run := func(n int) {
		for ; n > 0; n -= s.inFlight {
			burst := min(n, s.inFlight)
			requests.Add(burst)
			for range burst {
				m.id++
				send(m, quorum, done)
			}
			requests.Wait()
		}
	}
	run(s.inFlight)
	b.ReportAllocs()
	b.ResetTimer()
	run(b.N)
	b.StopTimer()
}

// BenchmarkSend adds bursts of requests, and waits for each burst. Give it a multiple of 100,000 with -benchtime.
func BenchmarkSend(b *testing.B) {
	for _, peers := range []int{2, 30} {
		for stalled := range 2 {
			for _, inFlight := range []int{512, 100_000} {
				s := sendShape{peers, stalled, inFlight, inFlight}
				name := fmt.Sprintf("peers=%d/stalled=%d/inflight=%d", peers, stalled, inFlight)
				b.Run(name+"/impl=waitlist", func(b *testing.B) { s.measure(b, outboxTransport) })
				b.Run(name+"/impl=channels", func(b *testing.B) { s.measure(b, channelTransport) })
				if inFlight > 4096 { // with the default MaxBacklog, each burst is a catch-up
					b.Run(name+"/impl=behind", func(b *testing.B) { sendShape{peers, stalled, inFlight, 0}.measure(b, outboxTransport) })
				}
			}
		}
	}
}
