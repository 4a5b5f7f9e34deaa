package watchtest

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// Log is the list of one term.
type Log = waitlist.WatermarkList[int]

// Scraped is what one scrape says about the lists named "log".
type Scraped struct{ Added, Rejected, Lagging float64 }

// CheckTerms gives each of 50 terms a list, and never calls forget. Peer 3 is away in the first
// term. Each scraper reads the same adapter, and the scrapers run concurrently between the terms.
// CheckTerms must run in a synctest bubble.
func CheckTerms(t *testing.T, instrument func(waitlist.Options) waitlist.Options, watch func(*Log), scrapers ...func() Scraped) {
	const terms = 50
	clock := waitlist.NewFakeClock(time.Unix(1000, 0))
	var (
		log  *Log
		held []weak.Pointer[Log]
	)
	for term := range terms {
		log = waitlist.NewWatermarkList(0, instrument(waitlist.Options{Name: "log", Clock: clock, Timeout: time.Hour}))
		watch(log)
		watch(log)
		synctest.Wait()
		held = append(held, weak.Make(log))
		_, err := log.SetQuorum(waitlist.Majority(1, 2, 3), nil)
		require.NoError(t, err)
		require.NoError(t, log.Add(1, drop))
		log.Appended(1)
		for peer := range waitlist.PeerID(min(2+term, 3)) {
			log.Ack(1, peer+1)
		}
		if term == 0 {
			scrapers[0]()
			clock.Advance(time.Minute)
			require.Equal(t, Scraped{Added: 1, Lagging: 1}, scrapers[0](), "peer 3 must lag while it is away")
		}
		require.NoError(t, log.Close())
		var scrapes sync.WaitGroup
		for _, scrape := range scrapers {
			scrapes.Go(func() { assert.Equal(t, float64(term+1), scrape().Added, "term %d", term) })
		}
		scrapes.Wait()
	}

	for rejected := range 3 {
		for range 5 { // the list is idle for several scrapes between its rejections
			for _, scrape := range scrapers {
				require.Equal(t, Scraped{Added: terms, Rejected: float64(rejected)}, scrape())
			}
		}
		require.ErrorIs(t, log.Add(2, drop), waitlist.ErrClosed)
		watch(log)
	}
	runtime.GC()
	for term, list := range held[:terms-1] {
		assert.True(t, list.Value() == nil, "the list of term %d is still in memory", term)
	}
	runtime.KeepAlive(scrapers)
}
