package term

import (
	"context"
	"time"

	"github.com/waitlist-go/waitlist"
)

// leaderLoop is a term whose state belongs to one goroutine. It reports an index as committed only when a quorum holds
// it and an entry of this term. It parks no request, so its lists have no callback or timer. Its voters are fixed.
// It needs the same elections, log matching and acks as term, and heartbeats that every voter acks, the leader included.
// Send those even when idle, or it steps down.
//
// Under overload it behaves as term does, and its capacity is chosen in the same way.
type leaderLoop struct {
	term      uint64
	voters    waitlist.Quorum
	capacity  uint64 // bounds the uncommitted entries, including those of earlier terms
	proposals <-chan string
	acks      <-chan ack
	enqueue   func(entry)          // hands an entry to the log writer; must not block, since that writer sends acks
	reject    func(command string) // tells its client that the command is not in the log, and to retry after a delay
	commit    func(index uint64)   // applies the log up to index, and replies to those clients
}

// run leads until ctx ends, or returns errSteppedDown within two quorumTimeouts of being cut off from the quorum. Once it
// has returned, stop the heartbeats and fail the clients that still wait. The log ends at last, and is known to be
// committed up to committed.
func (l *leaderLoop) run(ctx context.Context, committed, last uint64) error {
	commits := waitlist.NewWatermarkList(committed, waitlist.Options{})
	commits.BeginTerm(last + 1)
	// The loop numbers its periods of quorumTimeout, and counts each response as an ack of the
	// current period. So the watermark of heard is the last period in which a quorum has responded.
	heard := waitlist.NewWatermarkList(uint64(0), waitlist.Options{})
	for _, list := range []*waitlist.WatermarkList[uint64]{commits, heard} {
		if _, err := list.SetQuorum(l.voters, nil); err != nil {
			return err
		}
	}
	appendEntry := func(command string) {
		last++
		commits.Appended(last)
		l.enqueue(entry{term: l.term, index: last, command: command})
	}
	appendEntry("") // the no-op
	period, periodEnds := uint64(1), time.After(quorumTimeout)
	for {
		select {
		case command := <-l.proposals:
			if last-commits.Watermark() < l.capacity {
				appendEntry(command)
			} else {
				l.reject(command)
			}
		case a := <-l.acks:
			if a.term != l.term {
				continue
			}
			heard.Ack(period, a.peer)
			if commits.Ack(a.index, a.peer) == waitlist.AckDecided {
				l.commit(commits.Watermark())
			}
		case <-periodEnds:
			if heard.Watermark() < period {
				return errSteppedDown
			}
			period, periodEnds = period+1, time.After(quorumTimeout)
		case <-ctx.Done():
			return nil
		}
	}
}
