package waitlist_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestWaiters_FollowTheirEntryWhenTheShardIsCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const last = 500
		l := New[int](Options{Shards: 1})
		for key := range last + 1 {
			require.NoError(t, l.Add(key, OfThree, Ignore))
		}
		var outs Outcomes[int]
		var session Session
		require.NoError(t, l.Join(last, outs.Note, InSession(&session)))
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			out, _ := l.Wait(ctx, last, OfThree, nil, OrJoin())
			outs.Note(out)
		}()
		synctest.Wait()
		require.Equal(t, last, l.FailFunc(func(key int) bool { return key < last }, nil))

		cancel()
		synctest.Wait()
		require.Equal(t, 1, session.End(nil))
		require.Equal(t, []int{last, last}, outs.Keys())
		require.Equal(t, 1, l.FailAll(nil))
		Audit(t, l)
	})
}
