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
// failure, or says that no dial has returned yet, or that there is no Run. Use it for readiness checks. It fails no request.
//
// The host of a frozen peer still accepts connections. For ConnErr to notice such a peer, dial must make a round trip.
func ConnErr[K comparable](l *waitlist.WaitingList[K], peer waitlist.PeerID) error {
	cause := errNoRun
	for _, s := range seam.SenderOf(l).Links().Of(uint64(peer)) {
		if s.Open {
			return nil
		}
		if cause == errNoRun || cause == errFirstDial {
			cause = s.Fault
		}
	}
	return fmt.Errorf("pipeline: no connection to peer %s: %w", peerName(l, peer), cause)
}

var (
	errNoRun     = errors.New("it has no Run")
	errFirstDial = errors.New("the first dial has not returned")
)

// status keeps the list's record of a Run up to date. Its calls do not overlap.
type status struct {
	link.Status
	link *link.Link

	// Since a connection last worked.
	failures int
	stalled  bool // so the next connection must deliver a frame, since the host of a frozen peer still accepts connections
}

func newStatus(links *link.Table, peer waitlist.PeerID) *status {
	first := link.Status{Fault: errFirstDial, Worked: time.Now()}
	return &status{Status: first, link: links.Add(uint64(peer), first)}
}

func (s *status) publish() { s.link.SetStatus(s.Status) }

// opened records a new connection. One reconnect is no fault, but after more the connection must first show that it works.
func (s *status) opened() {
	if s.Open = true; s.failures <= 1 && !s.stalled {
		s.Fault = nil
	}
	s.publish()
}

// worked records that the connection works. The caller publishes that.
func (s *status) worked(now time.Time) {
	s.Worked, s.Fault, s.failures, s.stalled = now, nil, 0, false
}

// failed records the end of a dial or a connection.
func (s *status) failed(cause error, stalled bool) {
	s.Open, s.Fault = false, cause
	s.failures, s.stalled = s.failures+1, s.stalled || stalled
	s.publish()
}
