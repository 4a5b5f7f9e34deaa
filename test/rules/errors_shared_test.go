package rules

import (
	"errors"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
)

// visitedError counts how often a walk reaches it.
type visitedError struct{ visits int }

func (*visitedError) Error() string   { return "visited" }
func (v *visitedError) Is(error) bool { v.visits++; return false }

// An error may be as large as the number of requests that it ends, so a walk for each of them would be quadratic.
func TestErrors_SharedCauseIsWalkedOnceForAllRequests(t *testing.T) {
	const requests = 100
	type lists struct {
		list    *WaitingList[int]
		log     *WatermarkList[int]
		session *Session
	}
	for name, end := range map[string]func(lists, error){
		"FailAll":          func(l lists, err error) { l.list.FailAll(err) },
		"FailFunc":         func(l lists, err error) { l.list.FailFunc(func(int) bool { return true }, err) },
		"Session.End":      func(l lists, err error) { l.session.End(err) },
		"FailAll of a log": func(l lists, err error) { l.log.FailAll(err) },
		"Truncate":         func(l lists, err error) { _, _ = l.log.Truncate(1, err) },
	} {
		for kind, last := range map[string]error{"plain": fs.ErrExist, "a rejection": rejectionByAnotherList()} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				opts := Options{Timeout: Forever, TrackPeers: true}
				l := lists{New[int](opts), NewWatermarkList(0, opts), new(Session)}
				var reasons []error
				note := func(out Outcome[int]) { reasons = append(reasons, out.Reason()) }
				for i := 1; i <= requests; i++ {
					require.NoError(t, l.list.Add(i, Majority(1), note, InSession(l.session)))
					require.NoError(t, l.log.Add(i, note))
				}
				v := new(visitedError)
				end(l, errors.Join(v, fs.ErrClosed, last))
				assert.Equal(t, 1, v.visits)
				require.Len(t, reasons, requests)
				for _, reason := range reasons {
					require.ErrorIs(t, reason, fs.ErrClosed)
					require.NotErrorIs(t, reason, ErrNotParked)
				}
			})
		}
	}
}

func TestReason_IsTheNackOfAPeerThatWentDownLater(t *testing.T) {
	l := New[int](Options{Timeout: Forever})
	var out Outcome[int]
	require.NoError(t, l.Add(1, Majority(1, 2, 3), func(o Outcome[int]) { out = o }))
	l.NackAs(1, 1, fs.ErrExist, Inconclusive)
	l.PeerDown(1, fs.ErrClosed)
	l.NackAs(1, 2, fs.ErrInvalid, 1)
	l.Ack(1, 3)
	assert.Equal(t, fs.ErrExist, out.Reason())
}
