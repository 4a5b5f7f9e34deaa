package bank

import (
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// Verdict is how a transfer ended, as far as its client is concerned.
type Verdict string

const (
	Committed Verdict = "committed"
	Aborted   Verdict = "aborted"
	Unknown   Verdict = "unknown" // retry with the same idempotency key
)

// Result is the reply to one attempt at a transfer.
type Result struct {
	Verdict Verdict
	Reason  Reason
	Detail  string
}

// Reason tells a client why an attempt was aborted.
type Reason string

const (
	ReasonFunds        Reason = "insufficient funds"
	ReasonDone         Reason = "already done" // an earlier attempt at this request went through
	ReasonNoAccount    Reason = "no such account"
	ReasonOtherPayload Reason = "name of another transfer"
	ReasonBad          Reason = "bad request"
	ReasonBusy         Reason = "busy"               // try again
	ReasonUnreachable  Reason = "server unreachable" // try again
	ReasonDisk         Reason = "log disk full"      // try again: another coordinator takes over
	ReasonStopping     Reason = "coordinator stopping"
	ReasonOther        Reason = "other"
)

// Retryable reports whether the same request may succeed later.
func (r Reason) Retryable() bool {
	return r == ReasonBusy || r == ReasonUnreachable || r == ReasonDisk || r == ReasonStopping
}

// NoVote is a participant's reason for not preparing.
type NoVote struct {
	Reason Reason
	err    error
}

func (r *NoVote) Error() string { return fmt.Sprintf("%s: %v", r.Reason, r.err) }

func (r *NoVote) Unwrap() error { return r.err }

// Classify says why a server voted no. Only an error about the transfer's own data is final.
// Any other is retryable: it does not tell whether an earlier attempt has committed.
func Classify(err error) *NoVote {
	if no, ok := err.(*NoVote); ok {
		return no
	}
	code := SQLState(err)
	switch class := code[:min(2, len(code))]; {
	case class == "40", class == "53", code == "55P03": // deadlock; out of connections, memory or disk; lock timeout
		return &NoVote{ReasonBusy, err}
	case errors.As(err, new(*pgconn.ConnectError)): // the server has not seen the transfer
		return &NoVote{ReasonUnreachable, err}
	case code == "23514": // check_violation
		return &NoVote{ReasonFunds, err}
	case code == "23503": // foreign_key_violation
		return &NoVote{ReasonNoAccount, err}
	case class == "22", class == "23", class == "54": // invalid value; another constraint; value too large
		return &NoVote{ReasonOther, err}
	default:
		return &NoVote{ReasonUnreachable, err}
	}
}

// SQLState returns the SQLSTATE code of err, or "" if it is not from the server.
func SQLState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// Abort returns the result of an aborted attempt.
func Abort(r Reason, cause error) Result { return Result{Aborted, r, cause.Error()} }
