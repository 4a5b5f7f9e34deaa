package watch

import (
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// awaitCleanups collects garbage until c has dropped its closed lists. If c never drops them, the
// test fails by its timeout.
func awaitCleanups(c *Collector) {
	for remaining := 1; remaining > 0; runtime.Gosched() {
		runtime.GC()
		c.mu.Lock()
		remaining = len(c.closed)
		c.mu.Unlock()
	}
}

func TestWatch_Frees60000ClosedListsWithoutForget(t *testing.T) {
	const lists = 60_000
	c := newCollector(2, nil)
	var held []weak.Pointer[waitlist.WatermarkList[int]]
	synctest.Test(t, func(t *testing.T) { // also waits for the sweeps
		for i := range lists {
			log := waitlist.NewWatermarkList(0, c.Instrument(waitlist.Options{Name: strconv.Itoa(i)}))
			Watch(c, log)
			held = append(held, weak.Make(log))
			require.NoError(t, log.Add(1, drop))
			require.NoError(t, log.Close())
		}
	})
	require.Equal(t, values{"0": 1, "1": 1, Other: lists - 2}, scrape(c, added))
	runtime.GC()
	for i, log := range held {
		require.True(t, log.Value() == nil, "list %d is still in memory", i)
	}
	awaitCleanups(c)

	watchNew(c, "new")
	require.Contains(t, scrape(c, parked), "new", "the closed lists must have freed their places")
}

func TestWatch_CountsTheLastRejectionsOfAListThatIsFreed(t *testing.T) {
	c := newCollector(1, nil)
	list := watchNew(c, "w")
	require.NoError(t, list.Close())
	require.Equal(t, values{"w": 0}, scrape(c, rejected))
	require.Error(t, list.Add(0, waitlist.All(1), drop))
	awaitCleanups(c)
	require.Equal(t, values{"w": 1}, scrape(c, rejected))
}

func TestWatch_CountsAClosedListOnceIfItIsWatchedAgain(t *testing.T) {
	c := newCollector(1, nil)
	list := watchNew(c, "w")
	require.NoError(t, list.Close())
	var forget func()
	for n := 1.0; n <= 3; n++ {
		require.Error(t, list.Add(0, waitlist.All(1), drop))
		forget = Watch(c, list)
		require.Equal(t, values{"w": n}, scrape(c, rejected))
		require.Equal(t, values{"w": 1}, scrape(c, added))
	}
	require.Error(t, list.Add(0, waitlist.All(1), drop))
	forget()
	require.Error(t, list.Add(0, waitlist.All(1), drop))
	require.Equal(t, values{"w": 4}, scrape(c, rejected), "only the rejections before forget count")
}

// A node has its metrics and a list, and the metrics' PeerName is a method of the node.
func TestWatch_FreesAClosedListThatTheCollectorLeadsTo(t *testing.T) {
	var list *waitlist.WaitingList[int]
	c := newCollector(1, func(waitlist.PeerID) string { return list.Name() })
	list = waitlist.New[int](waitlist.Options{})
	Watch(c, list)
	require.NoError(t, list.Close())
	c.Scrape()
	held := weak.Make(list)
	runtime.GC()
	require.True(t, held.Value() == nil, "the list is still in memory")
}
