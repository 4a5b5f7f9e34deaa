package oracle

import (
	"context"
	"fmt"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// predictReport returns whether a report is beyond the end of the log.
func (m *watermarkModel[I]) predictReport(at I, peer waitlist.PeerID) (beyond bool) {
	f := m.feedOf(peer)
	switch {
	case m.beyond(at):
		return true
	case f.cut:
		m.seen[seenReportAfterCut]++
	case m.last != nil:
		f.report = &at
		if m.isMember(peer) {
			m.predictAck(at, peer)
		}
	}
	return false
}

// compareFeeds compares what each feed shows, and checks that its sender would have been woken.
func (m *watermarkModel[I]) compareFeeds() error {
	for peer, want := range m.feeds {
		feed := m.realFeeds.of(peer)
		if cut := context.Cause(feed.Context()) == seam.ErrCut; cut != want.cut {
			return fmt.Errorf("the feed of peer %d is cut: %v, want %v", peer, cut, want.cut)
		}
		if links := seam.LogOf(m.real).Links().Of(uint64(peer)); len(links) != 1 {
			return fmt.Errorf("peer %d has %d links, want only that of its current feed", peer, len(links))
		}
		at := feed.Position()
		if known := m.last != nil && !want.cut; at.Known != known || known && (at.End != m.given || at.Watermark != m.watermark) {
			return fmt.Errorf("the feed of peer %d is at %+v, want known: %v", peer, at, known)
		}
		if want.cut {
			continue
		}
		wantStored, wantKnown := m.stored(peer)
		if stored, known := feed.Stored(); known != wantKnown || known && stored != wantStored {
			return fmt.Errorf("peer %d has stored %v (%v), want %v (%v)", peer, stored, known, wantStored, wantKnown)
		}
		if err := m.checkWoken(peer, feed, at); err != nil {
			return err
		}
	}
	return nil
}

// checkWoken takes the signal of a feed, which must be there if the log has moved since the last check.
func (m *watermarkModel[I]) checkWoken(peer waitlist.PeerID, feed seam.Feed[I], at seam.Position[I]) error {
	before, checked := m.positions[feed]
	m.positions[feed] = at
	select {
	case <-feed.Changed():
		return nil
	default:
	}
	grown := !before.Known || at.End > before.End
	committed := watchesCommits(peer) && at.Watermark > before.Watermark
	if checked && at.Known && (grown || committed) {
		return fmt.Errorf("the feed of peer %d has moved from %+v to %+v without a signal", peer, before, at)
	}
	return nil
}
