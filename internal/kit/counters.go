package kit

import (
	"testing"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
)

// SumOfEnds returns how many requests have ended.
func TotalEnded(st Stats) (sum uint64) {
	for _, n := range st.Ends() {
		sum += n
	}
	return sum
}

// EndsOf returns how many requests have ended in one way.
func EndedAs(st Stats, end End) uint64 {
	for e, n := range st.Ends() {
		if e == end {
			return n
		}
	}
	return 0
}

// CheckInvariants looks inside a list or a session, if the build tag waitlistproof is set.
func CheckInvariants(t testing.TB, inside any) {
	t.Helper()
	if l, ok := inside.(interface{ CheckInvariants() error }); ok {
		require.NoError(t, l.CheckInvariants())
	}
}

// Audit checks the counters and the inside of a list of either kind that nobody is using.
func CheckCounters(t testing.TB, l interface {
	Len() int
	Stats() Stats
}) {
	t.Helper()
	st := l.Stats()
	require.Equal(t, st.Added, uint64(st.Parked)+TotalEnded(st), "Added is Parked and the ends: %+v", st)
	require.Equal(t, st.Parked, l.Len())
	CheckInvariants(t, l)
}

// RequireRoom checks that exactly n more requests fit into a list.
func RequireFreeCapacity(t *testing.T, l *WaitingList[int], n int) {
	t.Helper()
	for i := range n {
		require.NoError(t, l.Add(1000+i, MajorityOf3, Ignore))
	}
	require.ErrorIs(t, l.Add(2000, MajorityOf3, Ignore), ErrFull)
	_, err := l.Wait(t.Context(), 2001, MajorityOf3, func() error { t.Error("sent"); return nil })
	require.ErrorIs(t, err, ErrFull)
	CheckCounters(t, l)
	for i := range n {
		require.True(t, l.Complete(1000+i, nil))
	}
}
