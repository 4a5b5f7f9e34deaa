package pipeline

import (
	"errors"
	"fmt"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// ConnErr returns nil if a [Run] of l has an open connection to peer. Otherwise its error matches the cause of the last
// failure, or says that no dial has returned yet, or that there is no Run. It fails no request.
// For a readiness check of the whole node, use [Peers.Ready].
//
// The host of a frozen peer still accepts connections. For ConnErr to notice such a peer, dial must make a round trip.
func ConnErr[K comparable](l *waitlist.WaitingList[K], peer waitlist.PeerID) error {
	cause := linkFault(seam.SenderOf(l).Links(), peer, func(s link.Status) bool { return s.Open })
	if cause == nil {
		return nil
	}
	return fmt.Errorf("pipeline: no connection to peer %s: %w", peerNames(l)(peer), cause)
}

// linkFault returns nil if any link to peer is good enough, and otherwise the most telling cause.
func linkFault(links *link.Table, peer waitlist.PeerID, good func(link.Status) bool) error {
	cause := errNoRun
	for _, s := range links.Of(uint64(peer)) {
		if good(s) {
			return nil
		}
		if cause == errNoRun || cause == errFirstDial {
			cause = s.Fault
		}
	}
	return cause
}

var (
	errNoRun     = errors.New("it has no Run")
	errFirstDial = errors.New("the first dial has not returned")
)

// doubtLasts is how long a peer stays in doubt without new evidence, so that an idle list does not report it forever.
const doubtLasts = 2 * time.Minute

// status keeps the list's record of a Run up to date. Its calls do not overlap.
//
// A connection that lasts and owes nothing normally counts as working. But the host of a frozen peer still accepts
// connections, and so does a proxy in front of a dead one. So a peer that has left messages unanswered is in doubt, and
// must then deliver a frame. One connection that breaks at the wrong moment is not enough for that.
type status struct {
	link.Status
	link   *link.Link
	window *window // of the latest connection

	failures  int       // since a connection last worked
	fruitless int       // connections that owed responses and got none, since the peer was last heard
	doubted   time.Time // when it last gave cause for doubt, since then
}

func newStatus(links *link.Table, peer waitlist.PeerID) *status {
	first := link.Status{Fault: errFirstDial, Worked: time.Now()}
	return &status{Status: first, link: links.Add(uint64(peer), first)}
}

func (s *status) publish() {
	if w := s.window; w != nil {
		answered := w.traffic().answered
		s.Waiting = func() bool { now := w.traffic(); return now.owing() && now.answered == answered }
	}
	s.link.SetStatus(s.Status)
}

func (s *status) inDoubt(now time.Time) bool { return now.Sub(s.doubted) < doubtLasts }

// opened records a new connection. One reconnect is no fault, but after more the connection must first show that it works.
func (s *status) opened(now time.Time) {
	if s.Open = true; s.failures <= 1 && !s.inDoubt(now) {
		s.Fault = nil
	}
	s.publish()
}

// heard records that the peer is alive.
func (s *status) heard() { s.fruitless, s.doubted = 0, time.Time{} }

// worked records that the connection works. The caller publishes that.
func (s *status) worked(now time.Time) { s.Worked, s.Fault, s.failures = now, nil, 0 }

// failed records the end of a dial, or of a connection with that traffic.
func (s *status) failed(now time.Time, cause error, t traffic, stalled bool) {
	s.Open, s.Fault, s.Failed = false, cause, now
	s.failures++
	fruitless := t.owing() && t.answered == 0
	if fruitless {
		s.fruitless++
	}
	if stalled || fruitless && s.fruitless > 1 {
		s.doubted = now
	}
	s.publish()
}
