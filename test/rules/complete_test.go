package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestComplete_HandsOverItsValueWhateverTheQuorum(t *testing.T) {
	var outs Outcomes[int]
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	for _, value := range []any{nil, 1, "text", ErrTest, []byte("x")} {
		require.NoError(t, l.Add(1, OfThree, outs.Note))
		require.Equal(t, AckCounted, l.Nack(1, 1, ErrTest))
		require.True(t, l.Complete(1, value))
		require.False(t, l.Complete(1, value))
		out := outs.One(t)
		require.Equal(t, value, out.Value)
		require.NoError(t, out.Err, "also if the value is an error")
		_, decided := out.Tally.Decider()
		require.False(t, decided)
	}
}

func TestExternal_OnlyItsOwnersEndIt(t *testing.T) {
	for _, ending := range Endings {
		var outs Outcomes[string]
		s := NewStage(Options{})
		require.NoError(t, s.Add("k", External(), outs.Note, InSession(s.Session), Timeout(time.Hour)))
		ending.Run(s, "k")
		if ending.End == EndReached || ending.End == EndUnreachable {
			require.Empty(t, outs.Take(), ending.Name)
			require.True(t, s.Complete("k", nil))
			out := outs.One(t)
			require.NoError(t, out.Err)
			require.Equal(t, "external", out.Tally.Quorum().String())
			continue
		}
		require.Equal(t, ending.End, outs.One(t).End, ending.Name)
	}
}
