package oracle

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// tallyView is a Tally that can be compared.
type tallyView struct {
	acked, missing    []waitlist.PeerID
	nacked, responses []response
	decider           waitlist.PeerID
	decided           bool
	quorum            string
	end               waitlist.End
	cause             error
}

// conclude adds how the entry has ended, if it has.
func (v *tallyView) conclude(how endReason) {
	v.end, v.cause = how.end, how.cause
	if how.decider != nil {
		v.decider, v.decided = *how.decider, true
	}
}

func viewOf(t waitlist.Tally) tallyView {
	v := tallyView{acked: slices.Collect(t.Acked()), missing: slices.Collect(t.Missing()), quorum: t.Quorum().String()}
	for peer, reason := range t.Refused() {
		v.nacked = append(v.nacked, response{peer, reason})
	}
	for peer, value := range t.Responses() {
		v.responses = append(v.responses, response{peer, value})
	}
	v.end, v.cause = t.End(), t.Cause()
	v.decider, v.decided = t.Decider()
	return v
}

// noView is the view of the zero Tally.
var noView = viewOf(waitlist.Tally{})

// differs returns an error if t differs. It does not allocate otherwise.
func (want tallyView) differs(t waitlist.Tally) error {
	decider, decided := t.Decider()
	if decider == want.decider && decided == want.decided && yields(t.Acked(), want.acked) && yields(t.Missing(), want.missing) &&
		yieldsResponses(t.Responses(), want.responses) && yieldsResponses(t.Refused(), want.nacked) && t.Quorum().String() == want.quorum &&
		t.End() == want.end && t.Cause() == want.cause {
		return nil
	}
	return fmt.Errorf("tally %+v, want %+v", viewOf(t), want)
}

func yields(seq iter.Seq[waitlist.PeerID], want []waitlist.PeerID) bool {
	for p := range seq {
		if len(want) == 0 || want[0] != p {
			return false
		}
		want = want[1:]
	}
	return len(want) == 0
}

func yieldsResponses[T any](seq iter.Seq2[waitlist.PeerID, T], want []response) bool {
	for p, what := range seq {
		if len(want) == 0 || want[0] != (response{p, what}) {
			return false
		}
		want = want[1:]
	}
	return len(want) == 0
}

// expectedOutcome is the predicted outcome of a request.
type expectedOutcome struct {
	endReason
	since  time.Duration
	waited time.Duration
	view   tallyView

	namesMissing bool // Err says who has not responded
}

var sentinels = []error{
	waitlist.ErrNotParked, waitlist.ErrDuplicateKey, waitlist.ErrInvalidQuorum, waitlist.ErrFull, waitlist.ErrNilCallback,
	waitlist.ErrInvalidOption, waitlist.ErrUnknownKey, waitlist.ErrClosed, waitlist.ErrTimeout, waitlist.ErrSessionEnded,
	waitlist.ErrUnreachable, waitlist.ErrTruncated, waitlist.ErrNoReason, waitlist.ErrBelowWatermark, waitlist.ErrBehind,
}

// sentinelsIn returns those that an error matches, a bit for each. It does what errors.Is does, for all of them at once.
func sentinelsIn(err error) (found uint) {
	own, _ := err.(interface{ Is(error) bool })
	for i, s := range sentinels {
		if err == s || own != nil && own.Is(s) {
			found |= 1 << i
		}
	}
	switch x := err.(type) {
	case interface{ Unwrap() error }:
		found |= sentinelsIn(x.Unwrap())
	case interface{ Unwrap() []error }:
		for _, part := range x.Unwrap() {
			found |= sentinelsIn(part)
		}
	}
	return found
}

// notParked is the bit of ErrNotParked in sentinelsIn.
const notParked = 1

// matchesOnly checks that err matches all wanted errors, and no sentinel besides theirs.
func matchesOnly(err error, wanted ...error) error { return matchesAllBut(0, err, wanted...) }

// matchesAllBut is matchesOnly, except that err must not match the hidden sentinels.
func matchesAllBut(hidden uint, err error, wanted ...error) error {
	if (err == nil) != (len(wanted) == 0) {
		return fmt.Errorf("error %v, want %v", err, wanted)
	}
	var allowed uint
	for _, w := range wanted {
		if !errors.Is(err, w) && (w != waitlist.ErrNotParked || hidden&notParked == 0) {
			return fmt.Errorf("error %v does not match %v", err, w)
		}
		allowed |= sentinelsIn(w)
	}
	if got, want := sentinelsIn(err), allowed&^hidden; got != want {
		return fmt.Errorf("error %v matches the sentinels %b, want %b of %v", err, got, want, wanted)
	}
	return nil
}

// passesOn reports whether got is the error given or, if that is another request's rejection, all of it but ErrNotParked.
func (want *expectedOutcome) passesOn(given, got error) bool {
	if want.chosen || sentinelsIn(given)&notParked == 0 {
		return got == given
	}
	return matchesAllBut(notParked, got, given) == nil && got.Error() == given.Error()
}

// compareOutcome compares an outcome with the one predicted.
func compareOutcome[K comparable](r *request[K], want *expectedOutcome, out *waitlist.Outcome[K]) error {
	switch {
	case out.Key != r.key && r.key == r.key:
		return fmt.Errorf("key %v, want %v", out.Key, r.key)
	case out.End != want.end:
		return fmt.Errorf("%+v: ended as %v, want %v", *out, out.End, want.end)
	case out.Value != want.value:
		return fmt.Errorf("%+v: value %v, want %v", *out, out.Value, want.value)
	case !out.Since.Equal(kit.StartTime.Add(want.since)):
		return fmt.Errorf("%+v: since %v, want %v", *out, out.Since.Sub(kit.StartTime), want.since)
	case want.exact != nil && !want.passesOn(want.exact, out.Err):
		return fmt.Errorf("%v: error %v, want exactly %v", out.End, out.Err, want.exact)
	case want.reason == nil && out.Reason() != out.Err, want.reason != nil && !want.passesOn(want.reason, out.Reason()):
		return fmt.Errorf("%v: reason %v, want %v or else %v", out.End, out.Reason(), want.reason, out.Err)
	}
	if err := want.view.differs(out.Tally); err != nil {
		return fmt.Errorf("%v: %w", out.End, err)
	}
	if err := want.compareError(out.Err); err != nil {
		return fmt.Errorf("%v: %w", out.End, err)
	}
	return nil
}

func (want *expectedOutcome) compareError(err error) error {
	if timeout, ok := err.(interface{ Timeout() bool }); want.end == waitlist.EndTimedOut && !(ok && timeout.Timeout()) {
		return fmt.Errorf("%v is no timeout as package net has them", err)
	}
	for i := 0; want.namesMissing && i < len(want.view.missing); i++ {
		if name := peerName(want.view.missing[i]); !strings.Contains(err.Error(), name) {
			return fmt.Errorf("%v does not name %s", err, name)
		}
	}
	if want.end == waitlist.EndUnreachable {
		for _, s := range want.view.nacked {
			if reason := strings.TrimPrefix(fmt.Sprint(s.value), "waitlist: "); !strings.Contains(err.Error(), reason) {
				return fmt.Errorf("%v does not quote %v", err, reason)
			}
		}
	}
	if want.chosen {
		return matchesOnly(err, want.match...)
	}
	return matchesAllBut(notParked, err, want.match...)
}

// compareEnded checks the argument of OnEnd.
func (want *expectedOutcome) compareEnded(x waitlist.Ended) error {
	switch {
	case x.End != want.end:
		return fmt.Errorf("OnEnd was called with %v, want %v", x.End, want.end)
	case x.Waited != want.waited:
		return fmt.Errorf("OnEnd was called with %v after %v, want %v", x.End, x.Waited, want.waited)
	}
	if err := want.view.differs(x.Tally); err != nil {
		return fmt.Errorf("OnEnd: %v: %w", x.End, err)
	}
	return nil
}
