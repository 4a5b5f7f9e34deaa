package rules

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestWatermarkWait_AllWaitsAtOneIndexAreWoken(t *testing.T) {
	n := quick.FullOrShort(1000, 50)
	for name, move := range map[string]func(w *WatermarkList[int]){
		"Advance": func(w *WatermarkList[int]) { assert.Equal(t, n, w.Advance(42)) },
		"Ack":     func(w *WatermarkList[int]) { assert.Equal(t, AckDecided, w.Ack(43, 1)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := NewWatermarkList(0, Options{})
				kit.MustSetQuorum(t, w, All(1))
				var woken atomic.Int32
				for range n {
					go func() {
						if out, err := w.Wait(t.Context(), 42); err == nil && out.End == EndReached {
							woken.Add(1)
						}
					}()
				}
				synctest.Wait()
				require.Equal(t, n, w.Len())
				move(w)
				synctest.Wait()
				assert.EqualValues(t, n, woken.Load())
				kit.CheckWatermarkList(t, w)
				require.NoError(t, w.Close())
			})
		})
	}
}

func TestWatermarkWait_TimesOutExactlyAtItsDeadline(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	w := NewWatermarkList[int](0, Options{Clock: clock})
	waited := make(chan Outcome[int])
	go func() {
		out, _ := w.Wait(t.Context(), 1, Timeout(time.Second))
		waited <- out
	}()
	require.NoError(t, clock.WaitArmed(t.Context(), 1))
	next, armed := clock.Next()
	require.True(t, armed)
	require.Equal(t, time.Second, next)
	clock.Advance(time.Second)
	require.Equal(t, EndTimedOut, (<-waited).End)
	require.NoError(t, w.Close())
}

func TestWatermarkWait_EndsOnceIfCancellationRacesWithAdvance(t *testing.T) {
	w := NewWatermarkList(0, Options{Timeout: time.Hour})
	index, claimed := 0, 0
	var ctx context.Context
	var cancel context.CancelFunc
	var out Outcome[int]
	seen := map[End]int{}
	kit.Race(kit.Rounds(20_000), func() {
		index++
		ctx, cancel = context.WithCancel(context.Background())
	}, func() {
		want := map[End]int{EndReached: 1}[out.End]
		if st := w.Stats(); st.Reached-uint64(seen[EndReached]) == 1 && claimed == 0 {
			want = 0 // Advance ran first, so the Wait succeeded without being parked
		}
		require.Equal(t, want, claimed, "%v", out)
		seen[out.End]++
		require.Zero(t, w.Len())
		if out.End == EndReached {
			require.NoError(t, out.Err)
		} else {
			require.ErrorIs(t, out.Err, context.Canceled)
		}
	},
		func() { out, _ = w.Wait(ctx, index) },
		func() { claimed = w.Advance(index) },
		func() { cancel() },
	)
	st := w.Stats()
	assert.EqualValues(t, seen[EndReached], st.Reached)
	assert.EqualValues(t, seen[EndCanceled], st.Canceled)
	assert.EqualValues(t, seen[0], st.Refused)
	kit.CheckCounters(t, w)
}
