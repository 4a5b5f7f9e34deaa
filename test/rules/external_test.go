package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestExternal_RequestIsNotEndedByAcksNacksOrPeerDown(t *testing.T) {
	for _, ending := range kit.Endings {
		var outs kit.Recorder[string]
		f := kit.NewKeyedFixture(Options{})
		require.NoError(t, f.Add("k", External(), outs.Record, InSession(f.Session), Timeout(time.Hour)))
		ending.Run(f, "k")
		if ending.End == EndReached || ending.End == EndUnreachable {
			require.Empty(t, outs.Take(), ending.Name)
			require.True(t, f.Complete("k", nil))
			out := outs.TakeOne(t)
			require.NoError(t, out.Err)
			require.Equal(t, "external", out.Tally.Quorum().String())
			continue
		}
		require.Equal(t, ending.End, outs.TakeOne(t).End, ending.Name)
	}
}
