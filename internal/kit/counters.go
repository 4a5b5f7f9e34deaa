package kit

import (
	"testing"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
)

// TotalEnded returns how many requests have ended.
func TotalEnded(st Stats) (sum uint64) {
	for _, n := range st.Ends() {
		sum += n
	}
	return sum
}

// EndedAs returns how many requests have ended with the given End.
func EndedAs(st Stats, end End) uint64 {
	for e, n := range st.Ends() {
		if e == end {
			return n
		}
	}
	return 0
}

// CheckInvariants checks the internal invariants of a list or a session. It does nothing unless the
// build tag waitlistproof is set.
func CheckInvariants(t testing.TB, listOrSession any) {
	t.Helper()
	if l, ok := listOrSession.(interface{ CheckInvariants() error }); ok {
		require.NoError(t, l.CheckInvariants())
	}
}

// CheckCounters checks that the Stats of a list add up and agree with Len, and then calls
// [CheckInvariants]. No other goroutine may be using the list.
func CheckCounters(t testing.TB, l interface {
	Len() int
	Stats() Stats
}) {
	t.Helper()
	st := l.Stats()
	require.Equal(t, st.Added, uint64(st.Parked)+TotalEnded(st), "Added must equal Parked plus the ended requests: %+v", st)
	require.Equal(t, st.Parked, l.Len(), "Len must equal Stats.Parked")
	CheckInvariants(t, l)
}

// RequireFreeCapacity checks that the list accepts exactly n more requests. It uses keys from 1000
// to 2001, and completes the requests that it adds.
func RequireFreeCapacity(t *testing.T, l *WaitingList[int], n int) {
	t.Helper()
	for i := range n {
		require.NoError(t, l.Add(1000+i, MajorityOf3, Ignore))
	}
	require.ErrorIs(t, l.Add(2000, MajorityOf3, Ignore), ErrFull)
	_, err := l.Wait(t.Context(), 2001, MajorityOf3, func() error {
		t.Error("a rejected Wait must not call send")
		return nil
	})
	require.ErrorIs(t, err, ErrFull)
	CheckCounters(t, l)
	for i := range n {
		require.True(t, l.Complete(1000+i, nil))
	}
}
