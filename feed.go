package waitlist

import (
	"context"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// feeds connects a WatermarkList to each of its pipeline.RunLog calls. It implements [seam.Log].
// test/spec/feed.pml models it.
//
// A peer has at most one feed here, open or failed. OpenFeed drops the previous one, which from
// then on has no effect on the list, however long its RunLog takes to return.
//
// The list calls the methods whose names end in Locked. Those accept a nil receiver, which is what
// a list has until something asks for its feeds.
type feeds[I Integer] struct {
	list  *WatermarkList[I]
	links link.Table

	// Guarded by the list's lock.
	open   []*feed[I]
	failed []*feed[I] // closed, but their links stay to show the error
}

// feed is the log as one RunLog sees it. It implements [seam.Feed].
type feed[I Integer] struct {
	// Immutable.
	list    *WatermarkList[I]
	peer    PeerID
	link    *link.Link
	changed chan struct{}           // has room for one signal
	ctx     context.Context         // has no parent, so that stop runs no user code
	stop    context.CancelCauseFunc // called under the list's lock

	// Guarded by the list's lock.
	report  matchIndex[I] // the latest, which counts once the peer is a member
	commits bool          // a new watermark is a change
}

func (w *WatermarkList[I]) asLog() seam.Linked {
	defer w.lock().mu.Unlock()
	if w.feeds == nil {
		w.feeds = &feeds[I]{list: w}
	}
	return w.feeds
}

func (fs *feeds[I]) Timeout() time.Duration { return fs.list.engine.opts.Timeout }
func (fs *feeds[I]) Links() *link.Table     { return &fs.links }

func (fs *feeds[I]) OpenFeed(peer uint64, link *link.Link, canceled <-chan struct{}) seam.Feed[I] {
	f := &feed[I]{list: fs.list, peer: PeerID(peer), link: link, changed: make(chan struct{}, 1)}
	f.ctx, f.stop = context.WithCancelCause(context.Background())
	defer fs.list.lock().mu.Unlock()
	select {
	case <-canceled: // read under the lock, or f could replace the feed of its own successor
		f.dropLocked()
	default:
		samePeer := func(old *feed[I]) bool { return old.peer == f.peer }
		fs.failed = dropFeedsLocked(fs.failed, samePeer)
		fs.open = append(dropFeedsLocked(fs.open, samePeer), f)
	}
	return f
}

// dropFeedsLocked drops the feeds that match, and returns the others.
func dropFeedsLocked[I Integer](all []*feed[I], match func(*feed[I]) bool) []*feed[I] {
	for _, f := range all {
		if match(f) {
			f.dropLocked()
		}
	}
	return slices.DeleteFunc(all, match)
}

// reportLocked returns the report that would count if peer joined the quorum now.
func (fs *feeds[I]) reportLocked(peer PeerID) (stored I, known bool) {
	if fs == nil {
		return 0, false
	}
	for _, f := range fs.open {
		if f.peer == peer && !f.stopped() {
			return f.report.index, f.report.known
		}
	}
	return 0, false
}

// appendedLocked wakes the senders, since the log may have grown.
func (fs *feeds[I]) appendedLocked() {
	if fs == nil {
		return
	}
	for _, f := range fs.open {
		f.wake()
	}
}

// committedLocked wakes the senders that pass the watermark on, since it may have risen.
func (fs *feeds[I]) committedLocked() {
	if fs == nil {
		return
	}
	for _, f := range fs.open {
		if f.commits {
			f.wake()
		}
	}
}

// quorumChangedLocked counts the reports of peers that have joined, and forgets the errors of those
// that have left. The caller then completes what the watermark has reached.
func (fs *feeds[I]) quorumChangedLocked() {
	if fs == nil {
		return
	}
	for _, f := range fs.open {
		if f.report.known && !f.stopped() {
			fs.list.progress.ack(f.report.index, f.peer) // changes nothing for a member that stays
		}
	}
	fs.committedLocked()
	fs.failed = dropFeedsLocked(fs.failed, func(f *feed[I]) bool { return !f.isMemberLocked() })
}

// cutLocked stops all feeds, because indexes that they have sent may get other entries.
func (fs *feeds[I]) cutLocked() {
	if fs == nil {
		return
	}
	for _, f := range fs.open {
		f.stop(seam.ErrCut)
	}
}

func (f *feed[I]) dropLocked() {
	f.stop(seam.ErrDropped)
	f.link.Remove()
}

func (f *feed[I]) wake() {
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

func (f *feed[I]) isMemberLocked() bool     { return f.list.progress.member(f.peer) >= 0 }
func (f *feed[I]) Changed() <-chan struct{} { return f.changed }
func (f *feed[I]) Context() context.Context { return f.ctx }
func (f *feed[I]) stopped() bool            { return f.ctx.Err() != nil }

func (f *feed[I]) WatchCommits(watch bool) {
	defer f.list.lock().mu.Unlock()
	f.commits = watch
}

func (f *feed[I]) Position() seam.Position[I] {
	defer f.list.lock().mu.Unlock()
	p := &f.list.progress
	return seam.Position[I]{End: p.given, Watermark: p.watermark(), Known: p.bounded && !f.stopped(), Member: f.isMemberLocked()}
}

func (f *feed[I]) Stored() (stored I, known bool) {
	defer f.list.lock().mu.Unlock()
	p, most := &f.list.progress, f.report
	if i := p.member(f.peer); i >= 0 && p.match[i].known && (!most.known || p.match[i].index > most.index) {
		most = p.match[i]
	}
	return most.index, most.known
}

func (f *feed[I]) Report(stored I) (beyond bool) {
	s := f.list.lock()
	beyond = f.list.progress.beyondLog(stored)
	if beyond || f.stopped() {
		s.mu.Unlock()
		return beyond
	}
	f.report = matchIndex[I]{stored, true}
	if f.isMemberLocked() {
		f.list.ackAndUnlock(s, stored, f.peer)
	} else {
		s.mu.Unlock()
	}
	return false
}

func (f *feed[I]) Withdraw(stored I) {
	defer f.list.lock().mu.Unlock()
	f.report = matchIndex[I]{}
	if !f.stopped() {
		f.list.progress.withdraw(f.peer, stored)
	}
}

func (f *feed[I]) CountDivergence() {
	s := f.list.lock()
	defer s.mu.Unlock()
	if !f.stopped() { // after a cut, the leader's log has changed, and not the follower's
		s.beyond++
	}
}

func (f *feed[I]) Close(failed bool) {
	defer f.list.lock().mu.Unlock()
	fs := f.list.feeds
	i := slices.Index(fs.open, f)
	if i < 0 {
		return // OpenFeed has dropped f
	}
	fs.open = slices.Delete(fs.open, i, i+1)
	if failed && f.isMemberLocked() {
		fs.failed = append(fs.failed, f)
	} else {
		f.dropLocked()
	}
}
