package page

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
	"github.com/waitlist-go/waitlist/raftwait"
)

var shots = flag.String("shots", "", "save screenshots of the scenes in this `directory`")

// firstScreen returns the texts of the elements that can be read without scrolling.
func (b *tab) firstScreen(selector string) []string {
	return eval[[]string](b, fmt.Sprintf(`[...document.querySelectorAll(%q)]
		.filter(e => e.checkVisibility() && e.getBoundingClientRect().bottom <= innerHeight)
		.map(e => e.textContent)`, selector))
}

func (b *tab) shoot(name string) {
	if *shots != "" {
		png, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
		require.NoError(b.t, err)
		require.NoError(b.t, os.WriteFile(filepath.Join(*shots, name+".png"), png, 0o644))
	}
}

func TestScene_AMajorityHidesNoFailure(t *testing.T) {
	b := open(t)
	w := newWorld(t)
	w.traffic(200)
	b.do(chromedp.Navigate(w.url))
	require.Empty(t, b.firstScreen("#unhealthy"))

	for i := range 1000 {
		w.write(fmt.Sprint(i))
		w.ack(fmt.Sprint(i), replicas[:4]...)
	}
	_, err := w.raft.SetQuorum(waitlist.Majority(1, 2, 3), map[waitlist.PeerID]uint64{1: 170_200, 2: 170_200, 3: 120_502})
	require.NoError(t, err)
	w.clock.Advance(10 * time.Second)
	b.do(chromedp.Navigate(w.url))
	require.Equal(t, "0 parked · waitlist", eval[string](b, `document.title`))
	require.Equal(t, []string{
		"silent lon-1 in writes: no response to 1,000 requests",
		"lagging ams-1 in raft log: 49,698 behind, at index 120502",
		"raft log: One more failure would stop commits.",
	}, b.firstScreen("#unhealthy li, .risk"))
	b.shoot("majority")

	w.writes.PeerDown(w.roster.ID("lon-1"), errors.New("connection refused"))
	b.size(390, 800)
	b.prefer("dark")
	b.do(chromedp.Navigate(w.url))
	require.Contains(t, b.firstScreen("#unhealthy li"), "down lon-1 in writes: connection refused; no response to 1,000 requests")
	b.shoot("phone")
}

func TestScene_TheStuckPartitionOfTenThousandComesFirst(t *testing.T) {
	b := open(t)
	clock := waitlist.NewFakeClock(time.Now())
	var lists debug.Registry
	lists.Add(debug.Clock(clock))
	lists.Add(debug.Names(waitlist.NewRoster("broker-1", "broker-2", "broker-3").Name))
	for i := range 10_000 {
		log := waitlist.NewWatermarkList(0, waitlist.Options{Clock: clock})
		match := map[waitlist.PeerID]int{1: 900, 2: 900, 3: 900}
		if i == 7777 {
			match[3] = 880
		}
		_, err := log.SetQuorum(waitlist.All(1, 2, 3), match)
		require.NoError(t, err)
		require.NoError(t, log.Add(900, func(waitlist.Outcome[int]) {}))
		lists.Add(debug.List(fmt.Sprint("orders-", i), log))
	}
	clock.Advance(8 * time.Second)
	url, _ := serveHandler(t, &lists)
	b.do(chromedp.Navigate(url))
	require.Equal(t, "orders-7777", b.firstScreen(".lists a")[0])
	require.Equal(t, []string{"lagging broker-3 in orders-7777: 20 behind, at index 880"}, b.firstScreen("#unhealthy li"))
	size := eval[int](b, `performance.getEntriesByType("navigation")[0].decodedBodySize`)
	require.Positive(t, size)
	require.Less(t, size, 200_000)
	b.shoot("broker")

	b.do(chromedp.Click(chromedp.CSS(`a[rel=next]`)), chromedp.WaitReady(chromedp.CSS(`a[rel=prev]`)))
	require.Equal(t, "orders-19", b.firstScreen(".lists a")[0])
	b.do(chromedp.Click(chromedp.CSS(`#unhealthy li a`)), chromedp.WaitReady(chromedp.CSS(`option[value="broker-3"][selected]`)))
	require.Equal(t, []string{"orders-7777"}, eval[[]string](b, `[...document.querySelectorAll("h2")].map(e => e.textContent)`))
}

func TestScene_ASearchFindsOneOfThousandsOfUnavailableLogs(t *testing.T) {
	b := open(t)
	clock := waitlist.NewFakeClock(time.Now())
	host := raftwait.NewHost[int](raftwait.Options{Clock: clock})
	defer host.Close()
	var lists debug.Registry
	for _, list := range host.Lists() {
		lists.Add(debug.List("", list, debug.Clock(clock)))
	}
	url, _ := serveHandler(t, &lists)
	loseLeaders := func(from, to int) {
		for i := from; i < to; i++ {
			log := host.Open(fmt.Sprint("shard-", i), 1, 9)
			log.Observe(raftwait.State{Term: 1, Leader: 1, Commit: 9})
			log.Observe(raftwait.State{Term: 2, Commit: 9})
			clock.Advance(10 * time.Microsecond)
		}
	}
	search := func(text string) {
		b.do(
			chromedp.Navigate(url),
			chromedp.SendKeys(chromedp.CSS(`input[name=text]`), text),
			chromedp.Click(chromedp.CSS(`form button`)),
			chromedp.WaitVisible(chromedp.CSS(fmt.Sprintf(`input[value=%q]`, text))),
			chromedp.WaitReady(chromedp.CSS(`.counters`)), // the end of the list
		)
	}

	loseLeaders(0, 20_000)
	search("shard-217:")
	require.Equal(t, []string{"shard-217: no leader (term 2, leader 0, commit 9, applied 9)"}, b.firstScreen(".note"))
	require.Empty(t, b.firstScreen(".stopped"))
	b.shoot("search")

	loseLeaders(20_000, 26_000)
	search("shard-25217:")
	require.Equal(t, []string{"raft_unavailable"}, b.firstScreen("h2"))
	require.Equal(t, []string{
		"None of the 25,000 requests looked at matches the filter.",
		"The search stopped after the 25,000 oldest requests. Newer ones may match.",
	}, b.firstScreen(".headline, .stopped"))
	b.shoot("search-stopped")
}

func TestScene_TheMissingMembersOfTenThousandComeFirst(t *testing.T) {
	b := open(t)
	clock, agents := waitlist.NewFakeClock(time.Now()), waitlist.NewRoster[string]()
	var ids []waitlist.PeerID
	for i := range 10_000 {
		ids = append(ids, agents.ID(fmt.Sprint("agent-", i)))
	}
	changes := waitlist.New[int](waitlist.Options{Clock: clock, Timeout: time.Minute, PeerName: agents.Label})
	defer changes.Close()
	quorum := waitlist.AtLeast(9500, ids...)
	for version := range 20 {
		require.NoError(t, changes.Add(version, quorum, func(waitlist.Outcome[int]) {}))
		for _, id := range ids[:9400] {
			changes.Ack(version, id)
		}
		changes.Nack(version, ids[9999], errors.New("unknown field"))
		clock.Advance(time.Second)
	}
	url, _ := serve(t, debug.List("changes", changes), debug.Clock(clock))
	b.size(1240, 1500)
	b.do(chromedp.Navigate(url))
	require.Equal(t, []string{"The oldest has waited 20 s. No response from 599 peers in 20 of 20. agent-9999 nacked 20."}, b.firstScreen(".headline"))
	require.Equal(t, "agent-9400", b.firstScreen(".peers a")[0])
	require.Less(t, eval[int](b, `performance.getEntriesByType("navigation")[0].decodedBodySize`), 100_000)
	b.shoot("wide")
}
