package kit

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
)

// ParkAt parks a request at each of the indexes.
func ParkAt[I Integer](t testing.TB, w *WatermarkList[I], done Callback[I], indexes ...I) {
	t.Helper()
	for _, index := range indexes {
		require.NoError(t, w.Add(index, done))
	}
}

// MustSetQuorum calls SetQuorum without match indexes, and fails the test on an error.
func MustSetQuorum[I Integer](t testing.TB, w *WatermarkList[I], q Quorum) (completed int) {
	t.Helper()
	completed, err := w.SetQuorum(q, nil)
	require.NoError(t, err)
	return completed
}

// AckAt acks index on behalf of each peer, and returns the result of the last Ack.
func AckAt[I Integer](w *WatermarkList[I], index I, peers ...PeerID) (last AckResult) {
	for _, peer := range peers {
		last = w.Ack(index, peer)
	}
	return last
}

// AwaitCallbacks waits until the callbacks of all claimed requests have returned.
func AwaitCallbacks[I Integer](w *WatermarkList[I]) {
	for w.Stats().Running > 0 {
		runtime.Gosched()
	}
}

// CheckWatermarkList calls [CheckCounters]. It also checks that no callback is running, and that
// every parked request is above the watermark.
func CheckWatermarkList[I Integer](t testing.TB, w *WatermarkList[I]) {
	t.Helper()
	CheckCounters(t, w)
	st := w.Stats()
	require.Zero(t, st.Running, "no callback may still be running")
	require.Zero(t, st.AcksUnknown, "a WatermarkList must not count an ack as unknown")
	n := 0
	for p := range w.All() {
		n++
		require.Greater(t, p.Key, w.Watermark(), "a parked request must be above the watermark")
	}
	require.Equal(t, st.Parked, n, "All must yield every parked request")
}
