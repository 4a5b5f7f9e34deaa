package kit

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
)

// Unswept keeps what a test leaves parked from expiring in the middle of another.
var ManualSweepOptions = Options{ManualSweep: true}

// ParkAt parks a request at each of the indexes.
func ParkAt[I Integer](t testing.TB, w *WatermarkList[I], done Callback[I], indexes ...I) {
	t.Helper()
	for _, index := range indexes {
		require.NoError(t, w.Add(index, done))
	}
}

// SetRule sets a rule under which nothing is known of new members.
func MustSetQuorum[I Integer](t testing.TB, w *WatermarkList[I], q Quorum) (completed int) {
	t.Helper()
	completed, err := w.SetQuorum(q, nil)
	require.NoError(t, err)
	return completed
}

// AckAt hands in acks of one index and returns the last result.
func AckAt[I Integer](w *WatermarkList[I], index I, peers ...PeerID) (last AckResult) {
	for _, peer := range peers {
		last = w.Ack(index, peer)
	}
	return last
}

// AwaitCalls waits until every call that a list has claimed has returned.
func AwaitCallbacks[I Integer](w *WatermarkList[I]) {
	for w.Stats().Running > 0 {
		runtime.Gosched()
	}
}

// AuditMarks is Audit, and checks that no call is running and that nothing is parked that is reached.
func CheckWatermarkList[I Integer](t testing.TB, w *WatermarkList[I]) {
	t.Helper()
	CheckCounters(t, w)
	st := w.Stats()
	require.Zero(t, st.Running)
	require.Zero(t, st.AcksUnknown, "no key of a watermark list is unknown")
	n := 0
	for p := range w.All() {
		n++
		require.Greater(t, p.Key, w.Watermark(), "parked, but reached")
	}
	require.Equal(t, st.Parked, n)
}
