package oracle

import (
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// feedDriver uses the feeds of a WatermarkList as pipeline.RunLog does. It asks the list for them
// on first use, so a plan also covers a list that has none.
type feedDriver[I waitlist.Integer] struct {
	list *waitlist.WatermarkList[I]

	mu       sync.Mutex
	open     map[waitlist.PeerID]seam.Feed[I]
	replaced map[waitlist.PeerID]seam.Feed[I] // the previous feed, whose RunLog has not returned
}

// watchesCommits reports whether the feeds of a peer are woken for a new watermark.
func watchesCommits(peer waitlist.PeerID) bool { return peer%2 == 1 }

// of returns the feed of a peer, and opens one if there is none.
func (d *feedDriver[I]) of(peer waitlist.PeerID) seam.Feed[I] {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.open[peer] == nil {
		d.open[peer] = d.openFeed(peer, nil)
	}
	return d.open[peer]
}

func (d *feedDriver[I]) openFeed(peer waitlist.PeerID, canceled <-chan struct{}) seam.Feed[I] {
	log := seam.LogOf(d.list).(seam.Log[I])
	feed := log.OpenFeed(uint64(peer), log.Links().Add(uint64(peer), link.Status{}), canceled)
	feed.WatchCommits(watchesCommits(peer))
	return feed
}

// replace opens a feed without closing the peer's current one. If the new RunLog has been canceled,
// its own feed is the one that counts as replaced.
func (d *feedDriver[I]) replace(peer waitlist.PeerID, canceled bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if canceled {
		done := make(chan struct{})
		close(done)
		d.replaced[peer] = d.openFeed(peer, done)
	} else {
		d.replaced[peer], d.open[peer] = d.open[peer], d.openFeed(peer, nil)
	}
}

// finishReplaced makes the last calls of a RunLog that has been replaced. None may have an effect.
func (d *feedDriver[I]) finishReplaced(peer waitlist.PeerID, stored I, failed bool) {
	d.mu.Lock()
	feed := d.replaced[peer]
	delete(d.replaced, peer)
	d.mu.Unlock()
	if feed != nil {
		feed.Report(stored)
		feed.Withdraw(stored)
		feed.CountDivergence()
		feed.Close(failed)
	}
}

// report does nothing before the end of the log is known, since RunLog does not dial until then.
func (d *feedDriver[I]) report(peer waitlist.PeerID, stored I) (beyond bool) {
	feed := d.of(peer)
	if !feed.Position().Known && feed.Context().Err() == nil {
		return false
	}
	return feed.Report(stored)
}

func (d *feedDriver[I]) close(peer waitlist.PeerID, diverged bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if feed := d.open[peer]; feed != nil {
		if diverged {
			feed.CountDivergence()
		}
		feed.Close(diverged)
		delete(d.open, peer)
	}
}
