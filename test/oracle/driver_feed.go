package oracle

import (
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// feedDriver uses the feeds of a WatermarkList as pipeline.RunLog does, with at most one for each
// peer. It asks the list for them on first use, so a plan also covers a list that has none.
type feedDriver[I waitlist.Integer] struct {
	list *waitlist.WatermarkList[I]

	mu   sync.Mutex
	open map[waitlist.PeerID]seam.Feed[I]
}

// watchesCommits reports whether the feeds of a peer are woken for a new watermark.
func watchesCommits(peer waitlist.PeerID) bool { return peer%2 == 1 }

// of returns the feed of a peer, and opens one if there is none.
func (d *feedDriver[I]) of(peer waitlist.PeerID) seam.Feed[I] {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.open[peer] == nil {
		log := seam.LogOf(d.list).(seam.Log[I])
		feed := log.OpenFeed(uint64(peer), log.Links().Add(uint64(peer), link.Status{}))
		feed.WatchCommits(watchesCommits(peer))
		d.open[peer] = feed
	}
	return d.open[peer]
}

// report does nothing before the end of the log is known, since RunLog does not dial until then.
func (d *feedDriver[I]) report(peer waitlist.PeerID, stored I) (beyond bool) {
	feed := d.of(peer)
	if !feed.Position().Known && !kit.IsClosed(feed.Cut()) {
		return false
	}
	return feed.Report(stored)
}

func (d *feedDriver[I]) close(peer waitlist.PeerID, failed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if feed := d.open[peer]; feed != nil {
		feed.Close(failed)
		delete(d.open, peer)
	}
}
