package waitlist

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/waitlist-go/waitlist/internal/safetext"
)

// The errors of this package. Match them with [errors.Is]; the errors that are returned may say more
// than the sentinel alone.
//
// Every error of Add and Join, and of a Wait whose outcome has no End, matches [ErrNotParked] and its
// reason. How a request ended is Outcome.End. Do not search for it in Outcome.Err, which may carry the
// errors of others, another list's ErrNotParked included.
var (
	// ErrNotParked is matched by every error that says that nothing was parked and that no callback
	// will be called.
	ErrNotParked = errors.New(prefix + "not parked")

	// ErrDuplicateKey refuses an Add whose key is parked already, or settling. What is there is
	// untouched. It also refuses a Join, and a Wait with [OrJoin], while the key is settling. The
	// request under the key was sent by somebody else: this error does not say what became of it.
	ErrDuplicateKey = errors.New(prefix + "key is already parked or settling")

	// ErrInvalidQuorum refuses a rule that makes no sense or can never be met.
	ErrInvalidQuorum = errors.New(prefix + "invalid quorum")

	// ErrInvalidOption refuses an option that the call cannot have, or whose function is nil, or whose
	// time is not positive. (A [Timeout] that is not is [ErrTimeout].) The error names the option.
	ErrInvalidOption = errors.New(prefix + "invalid option")

	// ErrFull refuses an Add beyond [Options].Capacity. Requests that are settling hold their places.
	ErrFull = errors.New(prefix + "capacity is used up")

	// ErrNilCallback refuses an Add without a callback.
	ErrNilCallback = errors.New(prefix + "nil callback")

	// ErrUnknownKey refuses a Join when nothing is parked under its key. What was there may have ended
	// a moment ago, in any way.
	ErrUnknownKey = errors.New(prefix + "nothing is parked under the key")

	// ErrClosed refuses an Add to a list that shuts down, and ends the requests that Shutdown or Close
	// gives back.
	ErrClosed = errors.New(prefix + "list is closed")

	// ErrTimeout refuses an Add that has no time left, and ends the requests whose deadline has come.
	// It has a method Timeout() bool that returns true, as the timeouts of package net do. It is no net.Error.
	ErrTimeout error = timeoutError{}

	// ErrSessionEnded refuses an Add into an ended [Session] and ends the requests that a Session still
	// held. Such errors match the cause given to [Session.End] too.
	ErrSessionEnded = errors.New(prefix + "session ended")

	// ErrUnreachable ends an entry whose quorum can no longer be reached. It also refuses an Add if too
	// many peers are down for its quorum. Its text quotes the peers' reasons, but it matches none of
	// them, since a peer's timeout is not yours. [Tally.Refused] has them.
	ErrUnreachable = errors.New(prefix + "quorum is unreachable")

	// ErrTruncated ends the requests of a [WatermarkList] that Truncate cuts off. Such errors match the
	// cause given to [WatermarkList.Truncate] too.
	ErrTruncated = errors.New(prefix + "truncated")

	// ErrNoReason replaces a nil error or reason in any call, so that Outcome.Err is nil only for a
	// request that succeeded.
	ErrNoReason = errors.New(prefix + "no reason given")

	// ErrBelowWatermark refuses a Truncate at or below the watermark.
	ErrBelowWatermark = errors.New(prefix + "watermark has already reached the index")

	// ErrBehind refuses a [WatermarkList.SetQuorum] if a new member lies below the watermark, or beyond
	// the end of the log. The error names the peer.
	ErrBehind = errors.New(prefix + "a joining peer does not hold what is committed")
)

// prefix begins the text of every error of this package, once.
const prefix = "waitlist: "

// bare is the text of an error that becomes part of another one.
func bare(err error) string { return strings.TrimPrefix(safetext.Sprint(err), prefix) }

type timeoutError struct{}

func (timeoutError) Error() string { return prefix + "timed out" }
func (timeoutError) Timeout() bool { return true }

// orNoReason replaces a nil error by ErrNoReason.
func orNoReason(err error) error {
	if err == nil {
		return ErrNoReason
	}
	return err
}

// refusal is the error of an Add that parked nothing.
type refusal struct{ reason error }

func (r *refusal) Error() string        { return ErrNotParked.Error() + ": " + bare(r.reason) }
func (r *refusal) Unwrap() error        { return r.reason }
func (r *refusal) Is(target error) bool { return target == ErrNotParked }

// The refusals without details are made once, so that refusing allocates nothing.
var (
	refusedDuplicate = &refusal{ErrDuplicateKey}
	refusedFull      = &refusal{ErrFull}
	refusedNil       = &refusal{ErrNilCallback}
	refusedClosed    = &refusal{ErrClosed}
	refusedTimeout   = &refusal{ErrTimeout}
	refusedUnknown   = &refusal{ErrUnknownKey}
)

// causedError is a sentinel of this package, or the error of a context, together with its cause. It matches both.
type causedError struct{ kind, cause error }

func (e *causedError) Error() string   { return safetext.Sprint(e.kind) + ": " + bare(e.cause) }
func (e *causedError) Unwrap() []error { return []error{e.kind, e.cause} }

func caused(kind, cause error) error { return &causedError{kind, orNoReason(cause)} }

// optionError says which option a call cannot have, and why.
type optionError struct{ option, why string }

func (e optionError) Error() string { return ErrInvalidOption.Error() + ": " + e.option + ": " + e.why }
func (e optionError) Unwrap() error { return ErrInvalidOption }

// behindError names the peer that joins and does not hold what is committed.
type behindError struct {
	peer PeerID
	why  string
}

func (e behindError) Error() string { return fmt.Sprintf("%v: peer %d %s", ErrBehind, e.peer, e.why) }
func (e behindError) Unwrap() error { return ErrBehind }

// unreachableError is the error of an entry that ended as EndUnreachable. It holds the refusals and not the
// tally, so that an error that somebody keeps does not keep payloads.
type unreachableError struct{ refusals []answer }

func unreachable(t Tally) error {
	e := &unreachableError{}
	for peer, reason := range t.Refused() {
		e.refusals = append(e.refusals, answer{peer: peer, reason: reason})
	}
	return e
}

func (e *unreachableError) Error() string {
	var text strings.Builder
	text.WriteString(ErrUnreachable.Error())
	for _, r := range e.refusals {
		fmt.Fprintf(&text, "; peer %d: %s", r.peer, bare(r.reason))
	}
	return text.String()
}

func (e *unreachableError) Unwrap() error { return ErrUnreachable }

// contextError matches a finished context's error and its cause.
func contextError(ctx context.Context) error {
	err, cause := orNoReason(ctx.Err()), context.Cause(ctx)
	if cause == nil || matches(err, cause) {
		return err
	}
	return &causedError{err, cause}
}

// matches is errors.Is for errors of any make. That panics if they hold what cannot be compared, such as a
// slice; then they do not match.
func matches(err, target error) (is bool) {
	defer func() { _ = recover() }()
	return errors.Is(err, target)
}
