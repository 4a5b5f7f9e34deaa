package debug

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

func TestRates_CompareWithTheLoadNearestToTenSecondsAgo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reached uint64
		h := Handler(List("fake", &fake[int]{stats: func() waitlist.Stats {
			return waitlist.Stats{Reached: reached, TimedOut: reached / 4}
		}}))
		look := func() listView { return getJSON(t, h, "").Lists[0] }
		wait := func(d time.Duration, n uint64) {
			time.Sleep(d)
			reached += n
		}
		require.Zero(t, look().Over, "no time has passed: no rates")
		wait(500*time.Millisecond, 100)
		require.Zero(t, look().Over)
		wait(time.Hour-500*time.Millisecond, 7100)
		l := look()
		require.InDelta(t, 3600, l.Over, 0, "the first page view compares with Handler")
		require.Equal(t, []string{"reached", "timed out"}, []string{l.Ends[0].End, l.Ends[1].End})
		require.InDelta(t, 2, l.Ends[0].Rate, 0)
		require.InDelta(t, 0.8, l.Ends[0].RecentShare, 0)

		wait(5*time.Second, 50)
		l = look()
		require.InDelta(t, 5, l.Over, 0, "nearer than an hour ago")
		require.InDelta(t, 10, l.Ends[0].Rate, 0)
		require.Equal(t, uint64(7250), l.Ends[0].Total)

		for range 60 { // refreshed every second for a minute, and nothing ends
			wait(time.Second, 0)
			l = look()
		}
		require.InDelta(t, 10, l.Over, 0)
		require.Zero(t, l.Ends[0].Rate)
		require.Zero(t, l.Ends[0].RecentShare)
		require.InDelta(t, 0.8, l.Ends[0].Share, 1e-3)
		require.Contains(t, get(t, h, "").Body.String(), "Last 10 s")
	})
}

func TestRates_KeepADozenLoadsHoweverOftenSomebodyLooks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l pageViews
		for range 1000 {
			time.Sleep(10 * time.Millisecond)
			l.take(waitlist.Stats{})
			require.LessOrEqual(t, len(l.earlier), int(window/spacing)+1)
		}
		time.Sleep(time.Hour)
		_, before := l.take(waitlist.Stats{})
		require.InDelta(t, time.Hour, time.Since(before.at), float64(time.Second))
		require.LessOrEqual(t, len(l.earlier), 2)
	})
}

func TestRates_ACounterThatFallsGivesNoRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reached, failed := uint64(100), uint64(0)
		h := Handler(List("fake", &fake[int]{stats: func() waitlist.Stats {
			return waitlist.Stats{Reached: reached, Failed: failed}
		}}))
		time.Sleep(2 * time.Second)
		reached, failed = 1, 10
		ends := getJSON(t, h, "").Lists[0].Ends
		require.Zero(t, ends[0].Rate)
		require.InDelta(t, 1, ends[1].RecentShare, 0)
	})
}

func TestShares_RejectedCallsCountAgainstSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stats waitlist.Stats
		h := Handler(List("fake", &fake[int]{stats: func() waitlist.Stats { return stats }}))
		time.Sleep(2 * time.Second)
		stats.Refused = 90
		require.Contains(t, get(t, h, "").Body.String(), `<tr class="bad" data-end="rejected">`)
		stats.Reached = 10
		l := getJSON(t, h, "").Lists[0]
		require.Equal(t, []endView{{End: "reached", Rate: 5, RecentShare: 0.1, Total: 10, Share: 0.1}}, l.Ends)
		require.Equal(t, &endView{End: "rejected", Rate: 45, RecentShare: 0.9, Total: 90, Share: 0.9}, l.Rejected)
		require.Regexp(t, `rejected +90 +90.0 %`, get(t, h, "?format=text").Body.String())
	})
}
