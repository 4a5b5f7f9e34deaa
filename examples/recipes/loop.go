package recipes

import (
	"context"

	"github.com/waitlist-go/waitlist"
)

// leaderLoop is a term whose state belongs to one goroutine. It reports an index as committed only when a quorum holds
// it and an entry of this term. It parks no request, so the list has no callback or timer, and only computes the commit
// index. It needs the same elections, log matching and acks as term.
type leaderLoop struct {
	term      uint64
	voters    waitlist.Quorum
	proposals <-chan string
	acks      <-chan ack
	enqueue   func(entry)        // hands an entry to the log writer; must not block, since that writer sends acks
	commit    func(index uint64) // applies the log up to index, and replies to those clients
}

// run leads until ctx ends. The log ends at last, and is known to be committed up to committed. To step down, cancel ctx
// and wait for run to return.
func (l *leaderLoop) run(ctx context.Context, committed, last uint64) error {
	commits := waitlist.NewWatermarkList(committed, waitlist.Options{})
	commits.BeginTerm(last + 1)
	if _, err := commits.SetQuorum(l.voters, nil); err != nil {
		return err
	}
	appendEntry := func(command string) {
		last++
		commits.Appended(last)
		l.enqueue(entry{term: l.term, index: last, command: command})
	}
	appendEntry("") // the no-op
	for {
		select {
		case command := <-l.proposals:
			appendEntry(command)
		case a := <-l.acks:
			if a.term == l.term && commits.Ack(a.index, a.peer) == waitlist.AckDecided {
				l.commit(commits.Watermark())
			}
		case <-ctx.Done():
			return nil
		}
	}
}
