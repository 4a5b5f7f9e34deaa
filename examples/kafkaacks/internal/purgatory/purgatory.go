// Package purgatory holds the Produce and Fetch requests that a partition's leader cannot complete yet.
//
// Callbacks run on the goroutine that moves a watermark, which may hold the leader's locks. They must not block.
package purgatory

import (
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/waitlist-go/waitlist"
)

// A Partition has the two lists of one partition. A list's watermark is the last offset included, so it is one less
// than Kafka's high watermark or log end offset.
type Partition struct {
	// Committed tracks the offsets that the whole ISR has. Producers with acks=all and consumers wait here.
	Committed *waitlist.WatermarkList[int64]
	// Appended tracks the leader's own log. Followers wait here.
	Appended *waitlist.WatermarkList[int64]

	leader int32
}

// New starts from the checkpointed high watermark. The rest of the log commits when the followers have fetched.
func New(leader int32, isr []int32, highWatermark, logEnd int64) *Partition {
	p := &Partition{
		Committed: waitlist.NewWatermarkList(highWatermark-1, waitlist.Options{}),
		Appended:  waitlist.NewWatermarkList(logEnd-1, waitlist.Options{}),
		leader:    leader,
	}
	p.WaitFor(isr)
	p.LeaderAppended(logEnd - 1)
	return p
}

// HighWatermark returns the first offset that consumers cannot see.
func (p *Partition) HighWatermark() int64 { return p.Committed.Watermark() + 1 }

// DelayProduce calls done once the ISR has the offset last, or with a Kafka error. conn is the client's session.
//
// hasMinISR reports whether the published ISR is large enough. The quorum cannot tell, since it
// includes the followers that are only joining, and a retry of a committed batch does not wait for
// them.
func (p *Partition) DelayProduce(last int64, timeout time.Duration, conn *waitlist.Session, hasMinISR func() bool, done func(error)) {
	err := p.Committed.Add(last, func(out waitlist.Outcome[int64]) {
		switch {
		case out.End == waitlist.EndTimedOut:
			done(kerr.RequestTimedOut)
		case out.End != waitlist.EndReached: // the client or the broker is gone
			done(kerr.NotLeaderForPartition)
		case !hasMinISR(): // the ISR shrank while it waited
			done(kerr.NotEnoughReplicasAfterAppend)
		default:
			done(nil)
		}
	}, waitlist.InSession(conn), waitlist.Timeout(timeout))
	if err != nil { // the batch is in the log, so its outcome is unknown
		done(kerr.RequestTimedOut)
	}
}

// LeaderAppended records the leader's own ack and wakes the followers. Calls may be reordered: watermarks only rise.
func (p *Partition) LeaderAppended(last int64) {
	p.Committed.Ack(last, waitlist.PeerID(p.leader))
	p.Appended.Advance(last)
}

// FollowerFetched treats a fetch by an ISR member as an ack of everything before offset. It returns false if the
// follower has lost records. It must then leave the ISR, which makes the list forget its acks.
func (p *Partition) FollowerFetched(id int32, offset int64) bool {
	if acked, ok := p.Committed.Match(waitlist.PeerID(id)); ok && offset <= acked || offset < p.HighWatermark() {
		return false
	}
	p.Committed.Ack(offset-1, waitlist.PeerID(id))
	return true
}

// WaitFor makes the high watermark wait for the given replicas, and returns how many requests that
// released. The replicas are the ISR and the followers that are joining it. A replica that is new
// has no ack, so it stops the high watermark until FollowerFetched is called for it.
//
// Before you leave out a member of the ISR, publish the smaller ISR, or records would be
// acknowledged without a replica that the cluster still considers in sync. With a real controller,
// wait until it has recorded the smaller ISR, or an election may lose acknowledged records.
func (p *Partition) WaitFor(replicas []int32) (released int) {
	var peers []waitlist.PeerID
	for _, id := range replicas {
		peers = append(peers, waitlist.PeerID(id)) // broker ids serve as peer ids
	}
	released, _ = p.Committed.SetQuorum(waitlist.All(peers...), nil) // valid: it has the leader
	return released
}

// Close ends all requests and waits for their callbacks.
func (p *Partition) Close() {
	p.Committed.Close()
	p.Appended.Close()
	<-p.Committed.Done()
	<-p.Appended.Done()
}

// A Position is where a fetch reads one partition.
type Position struct {
	List   *waitlist.WatermarkList[int64] // Committed for a consumer, Appended for a follower
	Offset int64
}

// End returns the first offset that the fetch cannot see yet.
func (p Position) End() int64 { return p.List.Watermark() + 1 }

var errFetchDone = errors.New("the fetch is complete")

// DelayFetch calls done once, when enough reports true, maxWait has passed or conn has ended.
//
// It parks one entry per position, of which there must be at least one. They share a session, so that the first to
// finish removes the others.
func DelayFetch(positions []Position, maxWait time.Duration, conn *waitlist.Session, enough func() bool, done func()) {
	var fetch waitlist.Session
	deadline := time.Now().Add(maxWait)
	done = sync.OnceFunc(done)
	finish := func() { fetch.End(errFetchDone); done() }

	var park func(positions ...Position)
	park = func(positions ...Position) {
		// Read the watermarks before calling enough, so that a record that arrives in between wakes its entry.
		next := make([]int64, len(positions))
		for i, p := range positions {
			next[i] = max(p.Offset, p.End())
		}
		if enough() {
			finish()
			return
		}
		for i, p := range positions {
			err := p.List.Add(next[i], func(out waitlist.Outcome[int64]) {
				if out.End == waitlist.EndReached {
					park(p)
				} else {
					finish()
				}
			}, waitlist.InSession(&fetch), waitlist.InSession(conn), waitlist.Timeout(time.Until(deadline)))
			if err != nil { // no time is left, or a session or the list has ended
				finish()
			}
		}
	}
	park(positions...)
}
