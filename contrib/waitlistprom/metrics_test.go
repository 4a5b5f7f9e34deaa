package waitlistprom_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/internal/watch/watchtest"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
)

// busy returns metrics of lists that have seen everything which a metric counts.
func busy(t *testing.T) *waitlistprom.Metrics {
	m := waitlistprom.New(waitlistprom.Options{PeerName: waitlistprom.RosterNames(watchtest.Roster)})
	writes, commits := watchtest.Busy(t, m.Instrument)
	waitlistprom.Watch(m, writes)
	waitlistprom.Watch(m, commits)
	waitlistprom.Watch(m, watchtest.Hedged(t))
	return m
}

func TestScrape_ReportsTheMetricsOfAKnownWorkload(t *testing.T) {
	s := scrapeText(t, registry(t, busy(t)))
	for _, want := range []struct {
		value  float64
		metric string // name and labels
	}{
		{2, `waitlist_parked list=writes`},
		{0, `waitlist_running list=writes`},
		{1, `waitlist_settling list=writes`},
		{0.5, `waitlist_oldest_age_seconds list=writes`},
		{7, `waitlist_added_total list=writes`},
		{1, `waitlist_joined_total list=writes`},
		{2, `waitlist_ended_total list=writes end=reached`},
		{1, `waitlist_ended_total list=writes end=completed`},
		{1, `waitlist_ended_total list=writes end=timed_out`},
		{1, `waitlist_ended_total list=writes end=unreachable`},
		{0, `waitlist_ended_total list=writes end=closed`},
		{1, `waitlist_refused_total list=writes`},
		{1, `waitlist_ignored_acks_total list=writes result=duplicate`},
		{1, `waitlist_ignored_acks_total list=writes result=not_member`},
		{1, `waitlist_ignored_acks_total list=writes result=unknown`},
		{0, `waitlist_ignored_acks_total list=writes result=beyond`},
		{1, `waitlist_ignored_acks_total list=commits result=beyond`},
		{1, `waitlist_reminders_total list=writes`},
		{0, `waitlist_callback_panics_total list=writes`},
		{1, `waitlist_callback_panics_total list=commits`},
		{1, `waitlist_parked list=commits`},
		{1, `waitlist_ended_total list=commits end=reached`},

		{2, `waitlist_wait_duration_seconds list=writes end=reached`},
		{1, `waitlist_wait_duration_seconds list=writes end=timed_out`},
		{2, `waitlist_peer_decided_total list=writes end=reached peer=bob`},
		{1, `waitlist_peer_decided_total list=writes end=unreachable peer=bob`},
		{6, `waitlist_peer_requests_total list=writes peer=eve`},
		{0, `waitlist_peer_refused_total list=writes peer=eve`},
		{1, `waitlist_peer_refused_total list=writes peer=ann`},
		{1, `waitlist_peer_refused_total list=writes peer=bob`},
		{1, `waitlist_peer_missing_total list=writes end=timed_out peer=bob`},
		{1, `waitlist_peer_missing_total list=writes end=timed_out peer=eve`},
		{1, `waitlist_peer_missing_total list=writes end=unreachable peer=eve`},
		{1, `waitlist_peer_failures_total list=writes peer=ann`},
		{4, `waitlist_peer_successes_total list=writes peer=ann`},

		{0, `waitlist_peer_successes_total list=reads peer=ann`},
		{1, `waitlist_peer_canceled_total list=reads peer=ann`},
		{0.25, `waitlist_peer_rpc_time_seconds_total list=reads peer=bob`},
		{1, `waitlist_hedges_sent_total list=reads`},
		{1, `waitlist_hedges_won_total list=reads`},
		{0, `waitlist_hedges_denied_total list=reads`},
	} {
		words := strings.FieldsFunc(want.metric, func(r rune) bool { return r == ' ' || r == '=' })
		require.Equal(t, want.value, s.value(words[0], words[1:]...), want.metric)
	}
	require.Empty(t, s.metrics("waitlist_peer_missing_total", "end", "reached"), "a success must not count slower peers as missing")
	require.Empty(t, s.metrics("waitlist_peer_missing_total", "end", "completed"))
}

func TestScrape_HistogramHoldsSecondsOnTheListsClock(t *testing.T) {
	s := scrapeText(t, registry(t, busy(t)))
	h := s.metrics("waitlist_wait_duration_seconds", "list", "writes", "end", "reached")[0].GetHistogram()
	require.InDelta(t, 0.02, h.GetSampleSum(), 1e-9)
	for _, bucket := range h.GetBucket() {
		require.Equal(t, bucket.GetUpperBound() >= 0.02, bucket.GetCumulativeCount() == 2, bucket)
	}
	require.Len(t, h.GetBucket(), 16)
}

func TestScrape_HistogramIsNativeToo(t *testing.T) {
	s := scrapeNative(t, registry(t, busy(t)))
	h := s.metrics("waitlist_wait_duration_seconds", "list", "writes", "end", "timed_out")[0].GetHistogram()
	require.EqualValues(t, 3, h.GetSchema(), "buckets of 2^(1/8)")
	require.NotEmpty(t, h.GetPositiveSpan())
	require.NotEmpty(t, h.GetBucket(), "and classic")

	m := waitlistprom.New(waitlistprom.Options{Buckets: []float64{}})
	list := watched[int](m, waitlist.Options{Name: "native alone"})
	require.NoError(t, list.Add(1, waitlist.All(1), drop))
	list.Ack(1, 1)
	h = scrapeNative(t, registry(t, m)).metrics("waitlist_wait_duration_seconds")[0].GetHistogram()
	require.Empty(t, h.GetBucket())
	require.EqualValues(t, 1, h.GetSampleCount())
	require.NotEmpty(t, h.GetPositiveSpan())
}

func TestNames_FollowTheConventions(t *testing.T) {
	problems, err := testutil.GatherAndLint(registry(t, busy(t)))
	require.NoError(t, err)
	require.Empty(t, problems)
}

// exported returns the names of all metrics that the collector exports.
func exported(t *testing.T) []string { return scrapeText(t, registry(t, busy(t))).names() }

func TestNames_DocumentationListsExactlyWhatIsExported(t *testing.T) {
	for _, file := range []string{"doc.go", "../../docs/metrics.md"} {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, exported(t), metricsIn(string(source)), file)
	}
}

func TestPeers_DownPeerCountsAsRefused(t *testing.T) {
	m := waitlistprom.New(waitlistprom.Options{})
	list := watched[int](m, waitlist.Options{Name: "writes"})
	require.NoError(t, list.Add(1, waitlist.All(1, 2), drop))
	require.Equal(t, 1, list.PeerDown(2, errors.New("cut off")))
	s := scrapeText(t, registry(t, m))
	require.Equal(t, 1.0, s.value("waitlist_peer_refused_total", "peer", "2"))
	require.Equal(t, 1.0, s.value("waitlist_peer_missing_total", "peer", "1", "end", "unreachable"))
}

func TestScrape_OldestAgeIncludesAnUndecidedEntryThatRetainKeeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := waitlistprom.New(waitlistprom.Options{})
		list := watched[int](m, waitlist.Options{Name: "writes"})
		defer list.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := list.Wait(ctx, 1, waitlist.All(7), nil, waitlist.Retain(time.Minute), waitlist.Timeout(time.Hour))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		time.Sleep(time.Minute)

		s := scrapeText(t, registry(t, m))
		require.Zero(t, s.value("waitlist_parked"))
		require.Equal(t, 61.0, s.value("waitlist_oldest_age_seconds"))
		require.Equal(t, 61.0, s.value("waitlist_worst_list_oldest_age_seconds"))
	})
}

func TestPeers_DecidedCountsRequestsIncludingJoins(t *testing.T) {
	m := waitlistprom.New(waitlistprom.Options{})
	list := watched[int](m, waitlist.Options{Name: "writes", Timeout: time.Hour})
	defer list.Close()
	require.NoError(t, list.Add(1, waitlist.All(7), drop, waitlist.Retain(time.Hour)))
	list.Ack(1, 7)
	for range 50 {
		require.NoError(t, list.Join(1, drop))
	}
	s := scrapeText(t, registry(t, m))
	require.Equal(t, 51.0, s.value("waitlist_peer_decided_total", "peer", "7", "end", "reached"))
}

func TestWatch_AnyKindOfListAndKey(t *testing.T) {
	type id struct{ term, index uint64 }
	m := waitlistprom.New(waitlistprom.Options{})
	waitlistprom.Watch(m, waitlist.New[id](waitlist.Options{Name: "structs"}))
	waitlistprom.Watch(m, waitlist.New[any](waitlist.Options{Name: "interfaces"}))
	waitlistprom.Watch(m, waitlist.NewWatermarkList[int32](0, waitlist.Options{Name: "int32"}))
	waitlistprom.Watch(m, waitlist.NewWatermarkList[uint](0, waitlist.Options{Name: "uint"}))
	waitlistprom.Watch(m, waitlist.New[int](waitlist.Options{}))
	s := scrapeText(t, registry(t, m))
	require.Equal(t, []string{"", "int32", "interfaces", "structs", "uint"}, s.values("waitlist_parked", "list"))
}

func TestForget_CountersStayAndGaugesGo(t *testing.T) {
	m := waitlistprom.New(waitlistprom.Options{})
	list := waitlist.New[int](m.Instrument(waitlist.Options{Name: "connection"}))
	forget := waitlistprom.Watch(m, list)
	require.NoError(t, list.Add(1, waitlist.All(1), drop))
	require.NoError(t, list.Add(2, waitlist.All(1), drop))
	require.NoError(t, list.Close())
	forget()
	s := scrapeText(t, registry(t, m))
	require.Equal(t, 2.0, s.value("waitlist_ended_total", "end", "closed"))
	require.Equal(t, 0.0, s.value("waitlist_parked"))
	require.Equal(t, 0.0, s.value("waitlist_oldest_age_seconds"))
}

func TestWatch_ForgetsTheClosedListsOfEarlierTerms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := waitlistprom.New(waitlistprom.Options{})
		scraper := func() func() watchtest.Scraped {
			r := registry(t, m)
			return func() (got watchtest.Scraped) {
				families, err := r.Gather()
				assert.NoError(t, err)
				s := scrape{}
				for _, family := range families {
					s[family.GetName()] = family
				}
				for _, peer := range s.metrics("waitlist_peer_lagging") {
					got.Lagging += peer.GetGauge().GetValue()
				}
				got.Added, got.Rejected = s.value("waitlist_added_total"), s.value("waitlist_refused_total")
				return got
			}
		}
		watchtest.CheckTerms(t, m.Instrument, func(log *watchtest.Log) { waitlistprom.Watch(m, log) }, scraper(), scraper())
	})
}

func TestWatch_ForgetsTheListsThatCloseWhileItReadsOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := waitlistprom.New(waitlistprom.Options{})
		watchtest.CheckChurn(t, func(list *watchtest.Writes) { waitlistprom.Watch(m, list) })
	})
}

func TestInstrument_KeepsTheHookThatWasThere(t *testing.T) {
	m := waitlistprom.New(waitlistprom.Options{})
	var ends []waitlist.End
	list := watched[int](m, waitlist.Options{OnEnd: func(e waitlist.Ended) { ends = append(ends, e.End) }})
	require.NoError(t, list.Add(1, waitlist.All(1), drop))
	list.Fail(1, nil)
	require.Equal(t, []waitlist.End{waitlist.EndFailed}, ends)
	require.Equal(t, 1.0, scrapeText(t, registry(t, m)).value("waitlist_wait_duration_seconds", "end", "failed"))
}

func TestInstrument_CountsWaitsToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := waitlistprom.New(waitlistprom.Options{})
		list := watched[int](m, waitlist.Options{Name: "rpc"})
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err := list.Wait(ctx, 1, waitlist.All(7), nil)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		families, err := registry(t, m).Gather()
		require.NoError(t, err)
		s := scrape{}
		for _, f := range families {
			s[f.GetName()] = f
		}
		require.Equal(t, 1.0, s.value("waitlist_peer_missing_total", "end", "canceled", "peer", "7"))
		h := s.metrics("waitlist_wait_duration_seconds")[0].GetHistogram()
		require.Equal(t, 3.0, h.GetSampleSum())
		require.NoError(t, list.Close())
	})
}

func TestScrape_RacingEndsAndNewLists(t *testing.T) {
	m := waitlistprom.New(waitlistprom.Options{MaxPeers: 2, MaxLists: 2})
	r := registry(t, m)
	var wg sync.WaitGroup
	for g := range 4 {
		wg.Go(func() {
			list := waitlist.New[int](m.Instrument(waitlist.Options{Name: fmt.Sprint(g)}))
			forget := waitlistprom.Watch(m, list)
			for key := range 500 {
				peer := waitlist.PeerID(key % 5)
				_ = list.Add(key, waitlist.All(peer), drop)
				list.Nack(key, peer, nil)
			}
			forget()
		})
	}
	for range 20 {
		_, err := r.Gather()
		require.NoError(t, err)
	}
	wg.Wait()
	s, sum := scrapeText(t, r), 0.0
	for _, list := range s.values("waitlist_added_total", "list") {
		sum += s.value("waitlist_added_total", "list", list)
		require.Equal(t, s.value("waitlist_ended_total", "list", list, "end", "unreachable"), s.value("waitlist_wait_duration_seconds", "list", list))
	}
	require.Equal(t, 2000.0, sum)
}

func TestInstrument_RecordsAnEndWithoutAllocating(t *testing.T) {
	m := waitlistprom.New(waitlistprom.Options{})
	var ended waitlist.Ended
	list := waitlist.New[int](waitlist.Options{Name: "writes", OnEnd: func(e waitlist.Ended) { ended = e }})
	defer list.Close()
	require.NoError(t, list.Add(1, waitlist.All(1), drop))
	require.Equal(t, waitlist.AckDecided, list.Ack(1, 1))
	record := m.Instrument(waitlist.Options{Name: "writes"}).OnEnd
	require.Zero(t, testing.AllocsPerRun(100, func() { record(ended) }))
}

func TestWatch_RaftHostHasTheSameSeriesForAnyNumberOfLogs(t *testing.T) {
	series := map[int]int{}
	for _, logs := range []int{200, 2000} {
		m := waitlistprom.New(waitlistprom.Options{})
		watchtest.Raft(t, logs, m.Instrument, func(list *waitlist.WaitingList[uint64]) { waitlistprom.Watch(m, list) })
		s := scrapeText(t, registry(t, m))
		assert.EqualValues(t, logs, s.value("waitlist_wait_duration_seconds", "list", "raft_writes", "end", "completed"))
		assert.EqualValues(t, logs, s.value("waitlist_ended_total", "list", "raft_reads", "end", "completed"))
		assert.Equal(t, 1.0, s.value("waitlist_refused_total", "list", "raft_writes"))
		assert.Equal(t, 1.0, s.value("waitlist_parked", "list", "raft_unavailable"))
		assert.Equal(t, 90.0, s.value("waitlist_oldest_age_seconds", "list", "raft_unavailable"))
		series[logs] = testutil.CollectAndCount(m)
	}
	assert.Equal(t, series[200], series[2000])
}
