package rules

import (
	"errors"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
)

// visitedError counts how often errors.Is examines it.
type visitedError struct{ visits int }

func (*visitedError) Error() string   { return "visited" }
func (v *visitedError) Is(error) bool { v.visits++; return false }

// The list checks whether a cause matches ErrNotParked. The cause may join one error per request,
// so repeating the check for each request would take quadratic time.
func TestFailAll_ChecksItsErrorForErrNotParkedOnceNotPerRequest(t *testing.T) {
	const requests = 100
	type lists struct {
		list    *WaitingList[int]
		log     *WatermarkList[int]
		session *Session
	}
	for name, end := range map[string]func(lists, error){
		"FailAll":               func(l lists, err error) { l.list.FailAll(err) },
		"FailFunc":              func(l lists, err error) { l.list.FailFunc(func(int) bool { return true }, err) },
		"Session.End":           func(l lists, err error) { l.session.End(err) },
		"WatermarkList.FailAll": func(l lists, err error) { l.log.FailAll(err) },
		"Truncate":              func(l lists, err error) { _, _ = l.log.Truncate(1, err) },
	} {
		for kind, last := range map[string]error{"plain": fs.ErrExist, "a rejection": rejectionByAnotherList()} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				opts := Options{Timeout: Forever, TrackPeers: true}
				l := lists{New[int](opts), NewWatermarkList(0, opts), new(Session)}
				var reasons []error
				record := func(out Outcome[int]) { reasons = append(reasons, out.Reason()) }
				for i := 1; i <= requests; i++ {
					require.NoError(t, l.list.Add(i, Majority(1), record, InSession(l.session)))
					require.NoError(t, l.log.Add(i, record))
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
