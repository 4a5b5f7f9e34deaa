package waitlist

import (
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// feeds connects a WatermarkList to each of its pipeline.RunLog calls. It implements [seam.Log].
// test/spec/feed.pml models it.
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
	changed chan struct{} // has room for one signal
	cut     chan struct{} // closed when isCut is set

	// Guarded by the list's lock.
	report  matchIndex[I] // the latest, which counts once the peer is a member
	commits bool          // a new watermark is a change
	isCut   bool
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

func (fs *feeds[I]) OpenFeed(peer uint64, link *link.Link) seam.Feed[I] {
	f := &feed[I]{list: fs.list, peer: PeerID(peer), link: link, changed: make(chan struct{}, 1), cut: make(chan struct{})}
	defer fs.list.lock().mu.Unlock()
	fs.forgetFailedLocked(func(old *feed[I]) bool { return old.peer == f.peer })
	fs.open = append(fs.open, f)
	return f
}

func (fs *feeds[I]) forgetFailedLocked(match func(*feed[I]) bool) {
	for _, f := range fs.failed {
		if match(f) {
			f.link.Remove()
		}
	}
	fs.failed = slices.DeleteFunc(fs.failed, match)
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
		if f.report.known && !f.isCut {
			fs.list.progress.ack(f.report.index, f.peer) // changes nothing for a member that stays
		}
	}
	fs.committedLocked()
	fs.forgetFailedLocked(func(f *feed[I]) bool { return !f.isMemberLocked() })
}

// cutLocked stops all feeds, because indexes that they have sent may get other entries.
func (fs *feeds[I]) cutLocked() {
	if fs == nil {
		return
	}
	for _, f := range fs.open {
		if !f.isCut {
			f.isCut = true
			close(f.cut)
		}
	}
}

func (f *feed[I]) wake() {
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

func (f *feed[I]) isMemberLocked() bool     { return f.list.progress.member(f.peer) >= 0 }
func (f *feed[I]) Changed() <-chan struct{} { return f.changed }
func (f *feed[I]) Cut() <-chan struct{}     { return f.cut }

func (f *feed[I]) WatchCommits(watch bool) {
	defer f.list.lock().mu.Unlock()
	f.commits = watch
}

func (f *feed[I]) Position() seam.Position[I] {
	defer f.list.lock().mu.Unlock()
	p := &f.list.progress
	return seam.Position[I]{End: p.given, Watermark: p.watermark(), Known: p.bounded && !f.isCut, Member: f.isMemberLocked()}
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
	if beyond || f.isCut {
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
	for _, each := range f.list.feeds.open {
		if each.peer == f.peer { // an earlier RunLog of the peer may not have returned yet
			each.report = matchIndex[I]{}
		}
	}
	if !f.isCut {
		f.list.progress.withdraw(f.peer, stored)
	}
}

func (f *feed[I]) Close(failed bool) {
	defer f.list.lock().mu.Unlock()
	fs := f.list.feeds
	fs.open = slices.DeleteFunc(fs.open, func(other *feed[I]) bool { return other == f })
	replaced := slices.ContainsFunc(fs.open, func(other *feed[I]) bool { return other.peer == f.peer })
	if failed && f.isMemberLocked() && !replaced {
		fs.failed = append(fs.failed, f)
	} else {
		f.link.Remove()
	}
}
