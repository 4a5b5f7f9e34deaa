package rules

import (
	"testing"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// A connection's reader and the apply loop both see the next term.
func TestSession_ASecondEndLeavesNothingForAnotherLeadersEntries(t *testing.T) {
	const proposals = 50
	var (
		commits *WatermarkList[int]
		term    *Session
	)
	stepDownAndApply := func() {
		term.End(ErrTest)
		commits.Advance(proposals)
	}
	Collide(Rounds(2000), func() {
		commits, term = NewWatermarkList(0, Options{Timeout: Forever}), new(Session)
		for index := range proposals {
			require.NoError(t, commits.Add(index+1, Ignore[int], InSession(term)))
		}
	}, func() {
		require.EqualValues(t, proposals, commits.Stats().SessionEnded)
	}, stepDownAndApply, stepDownAndApply)
}
