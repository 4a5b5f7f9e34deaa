package fanout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/mask"
	"github.com/waitlist-go/waitlist/internal/safetext"
)

var (
	// ErrDisagree is the cause of a lost quorum if enough peers succeeded, but too few with equal values.
	ErrDisagree = errors.New("fanout: replies disagree")

	// ErrBusy is matched by the failure of a peer that was skipped because of [Config].MaxInFlight or MaxStragglers. Test
	// for it with [errors.Is]: the text of the failure says which limit the peer had reached.
	ErrBusy = errors.New("fanout: peer has too many stragglers")
)

// inFlightError is the failure of a peer that has reached MaxInFlight, and may have no stragglers at all.
type inFlightError struct{}

func (inFlightError) Error() string        { return "fanout: peer has too many RPCs in flight" }
func (inFlightError) Is(target error) bool { return target == ErrBusy }

// Error is the type of every error of [Call], [Batch] and [Gather]. Its text names the peers that failed or did not respond.
//
//	End             Cause                        also matches
//	0               why nothing was sent         ErrNotParked; ctx.Err(), ErrUnreachable or ErrBusy if that is why
//	EndUnreachable  a failure, or ErrDisagree    ErrUnreachable
//	EndFailed       a Fatal error, or FailAll's
//	EndCanceled     context.Cause(ctx)           ctx.Err()
//	EndTimedOut     ErrTimeout                   context.DeadlineExceeded
//	EndClosed       ErrClosed
//
// Switch on End to learn how the call ended, since a peer's error may itself match most of these. Only
// [waitlist.ErrNotParked] is reliable: unless End is 0, neither the error nor its Cause matches it.
type Error struct {
	End   waitlist.End // as the list counts it; 0 if nothing was sent
	Cause error        // what Unwrap returns, so that a gRPC status passes through
	Item  int          // the item of a Gather, or the one of a Batch that lost its quorum or was rejected; otherwise -1

	kind  error // a sentinel that the error matches besides Cause, or nil
	peers []peerError

	fromPeer      bool           // Cause is the failure of a peer
	class         waitlist.Class // of that failure
	blamesRequest bool           // the quorum was lost, and not to an outage
	masked        bool           // see maskRejection
}

// peerError is a peer that has failed or, if err is nil, has not responded.
type peerError struct {
	name any
	err  error
}

func (p peerError) busy() bool { return p.err == ErrBusy || p.err == inFlightError{} }

func (p peerError) String() string {
	if p.err == nil {
		return safetext.Name(p.name)
	}
	return safetext.Name(p.name) + ": " + safetext.Of(p.err)
}

// Error describes the cause, and what became of the peers that did not succeed. Peers that returned the cause come first.
// The text stays under 4 KiB: of many peers it names some and counts the rest.
func (e *Error) Error() string {
	var decisive, failed, silent []peerError
	cause := safetext.Of(e.Cause)
	for _, p := range e.peers {
		switch {
		case p.err == nil:
			silent = append(silent, p)
		case e.fromPeer && safetext.Of(p.err) == cause:
			decisive = append(decisive, p)
		default:
			failed = append(failed, p)
		}
	}
	var prefix string
	if e.End == 0 {
		prefix = "nothing sent: "
	}
	if e.Item >= 0 {
		prefix += fmt.Sprintf("item %d: ", e.Item)
	}
	var summary, parts []string
	if e.kind == waitlist.ErrUnreachable {
		summary = append(summary, bare(e.kind))
	}
	switch text := safetext.Cut(bare(e.Cause), safetext.MaxText); len(decisive) {
	case 0:
		summary = append(summary, text)
	case 1:
		summary = append(summary, text+" (from "+safetext.Name(decisive[0].name)+")")
	default:
		failed = append(decisive, failed...)
	}
	if summary != nil {
		parts = append(parts, strings.Join(summary, ": "))
	}
	if failed != nil {
		parts = append(parts, safetext.List(failed, "; ", safetext.MaxText, peerError.String))
	}
	if silent != nil {
		parts = append(parts, "no response from "+safetext.List(silent, ", ", safetext.MaxText/2, peerError.String))
	}
	return "fanout: " + prefix + strings.Join(parts, "; ")
}

// Class returns the class of the peer's error that is the Cause, and false if the Cause is no peer's error. A peer that
// was down or busy has failed in class 0.
func (e *Error) Class() (class waitlist.Class, ok bool) { return e.class, e.fromPeer }

// Unwrap returns Cause.
func (e *Error) Unwrap() error { return e.Cause }

// Is reports whether target is one of the errors that e matches besides its Cause.
func (e *Error) Is(target error) bool {
	return e.kind != nil && target == e.kind ||
		e.End == 0 && target == waitlist.ErrNotParked ||
		e.End == 0 && target == ErrBusy && slices.ContainsFunc(e.peers, peerError.busy) ||
		e.End == waitlist.EndTimedOut && target == context.DeadlineExceeded
}

// bare returns the text of an error without this library's prefix.
func bare(err error) string {
	return strings.TrimPrefix(strings.TrimPrefix(safetext.Sprint(err), "waitlist: "), "fanout: ")
}

func newError(end waitlist.End, cause error) *Error { return &Error{End: end, Cause: cause, Item: -1} }

func unreachable(cause error) *Error {
	return &Error{End: waitlist.EndUnreachable, Cause: cause, Item: -1, kind: waitlist.ErrUnreachable}
}

func fatal(cause error) *Error { return newError(waitlist.EndFailed, cause).ofClass(waitlist.Fatal) }

// canceled returns nil unless ctx has ended.
func canceled(ctx context.Context) *Error {
	err := ctx.Err()
	if err == nil {
		return nil
	}
	return &Error{End: waitlist.EndCanceled, Cause: context.Cause(ctx), Item: -1, kind: err}
}

func invalidOption(why string) *Error {
	return newError(0, fmt.Errorf("%w: %s", waitlist.ErrInvalidOption, why))
}

func invalidQuorum(format string, args ...any) *Error {
	return newError(0, fmt.Errorf("%w: %s", waitlist.ErrInvalidQuorum, fmt.Sprintf(format, args...)))
}

func repeatedPeer(name any) *Error { return invalidQuorum("peer %s is repeated", safetext.Name(name)) }

func (e *Error) clone() *Error {
	c := *e
	return &c
}

// maskRejection keeps the Cause from saying that nothing was sent, if something was. It runs user code, and writes to e
// only the first time.
func (e *Error) maskRejection() {
	if e.needsMask() {
		e.Cause, e.masked = mask.Hide(e.Cause, waitlist.ErrNotParked), true
	}
}

// maskRejections is maskRejection for the items of a Gather, whose causes may share an error as large as their number.
func maskRejections(errs []*Error) {
	memo := mask.Memo{Target: waitlist.ErrNotParked}
	for _, e := range errs {
		if e.needsMask() {
			e.Cause, e.masked = memo.Hide(e.Cause), true
		}
	}
}

func (e *Error) needsMask() bool { return e != nil && e.End != 0 && !e.masked }

// ofClass marks the Cause as a peer's failure.
func (e *Error) ofClass(class waitlist.Class) *Error {
	e.fromPeer, e.class = true, class
	return e
}

func (e *Error) at(item int) *Error {
	e.Item = item
	return e
}

// orNil converts e without making a non-nil error of a nil pointer.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}
