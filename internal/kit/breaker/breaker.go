// Package breaker tests callers that pass the library's errors back to PeerDown, as a circuit
// breaker does. It checks after each round, because printing a long chain of errors never returns.
package breaker

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

const rounds = 100

// firstCause counts how often an error is printed.
type firstCause struct {
	error
	prints atomic.Int64
}

func (c *firstCause) Error() string {
	c.prints.Add(1)
	return "first cause: " + c.error.Error()
}

func (c *firstCause) Unwrap() error { return c.error }

// print returns the text of err, and how often err has printed c to make that text.
func (c *firstCause) print(err error) (text string, prints int64) {
	before := c.prints.Load()
	text = err.Error()
	return text, c.prints.Load() - before
}

// A Marker is a WaitingList or a fanout.Group.
type Marker[P any] interface {
	PeerDown(peer P, reason error) int
	PeerUp(peer P)
}

// CheckRejections passes each error of call to PeerDown, as it is and wrapped. Every rejection must
// then have the same text, and take the same work to print. call must need peer, which must fail.
func CheckRejections[P any](t testing.TB, m Marker[P], peer P, call func() error) {
	t.Helper()
	for form, wrap := range map[string]func(error) error{
		"as it is":    func(err error) error { return err },
		"with %w":     func(err error) error { return fmt.Errorf("breaker: %w", err) },
		"errors.Join": func(err error) error { return errors.Join(errors.New("breaker"), err) },
	} {
		m.PeerUp(peer)
		cause := &firstCause{error: call()}
		require.Error(t, cause.error)
		require.NotErrorIs(t, cause, waitlist.ErrNotParked, "the first call must reach the peer")
		m.PeerDown(peer, wrap(cause))
		wantText, wantPrints := cause.print(call())
		require.Contains(t, wantText, cause.Error())
		for round := range rounds {
			err := call()
			require.ErrorIs(t, err, waitlist.ErrNotParked)
			text, prints := cause.print(err)
			require.Equal(t, wantPrints, prints, "%s, round %d: prints of the first cause", form, round)
			require.Equal(t, wantText, text, "%s, round %d", form, round)
			m.PeerDown(peer, wrap(err))
		}
	}
}

// CheckLateRejections passes each error of call to PeerDown just after a PeerUp. The errors then
// form a chain, but printing one must print the first cause only once.
func CheckLateRejections[P any](t testing.TB, m Marker[P], peer P, call func() error) {
	t.Helper()
	cause := &firstCause{error: errors.New("refused")}
	m.PeerDown(peer, cause)
	for round := range rounds {
		err := call()
		_, prints := cause.print(err)
		require.EqualValues(t, 1, prints, "round %d: prints of the first cause", round)
		m.PeerUp(peer)
		m.PeerDown(peer, err)
	}
}

// CheckFormatted formats each error of call with %v, and makes it the reason of the peers. The
// errors must then stay short, and must not hold the first cause.
func CheckFormatted[P any](t testing.TB, m Marker[P], peers []P, call func() error) {
	t.Helper()
	cause := &firstCause{error: errors.New("refused")}
	markDown(m, peers, cause)
	for round := range rounds {
		err := call()
		require.Error(t, err)
		text, prints := cause.print(err)
		require.Less(t, len(text), 4<<10, "round %d: bytes of text", round)
		if round == 0 {
			require.Contains(t, text, "first cause: refused", "the error must quote the reason")
		} else {
			require.Zero(t, prints, "round %d: prints of the first cause", round)
		}
		markDown(m, peers, fmt.Errorf("%v", err))
	}
}

// CheckNeedsFormatting checks that the errors of call form a chain if they are not formatted.
func CheckNeedsFormatting[P any](t testing.TB, m Marker[P], peers []P, call func() error) {
	t.Helper()
	cause := &firstCause{error: errors.New("refused")}
	markDown(m, peers, cause)
	for range 3 {
		markDown(m, peers, call())
	}
	_, prints := cause.print(call())
	require.Positive(t, prints, "the scene must show why the errors are formatted")
}

func markDown[P any](m Marker[P], peers []P, reason error) {
	for _, peer := range peers {
		m.PeerDown(peer, reason)
	}
}
