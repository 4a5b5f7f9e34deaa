package page

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
)

// contrast is the least contrast between a text and what is behind it, and that text.
const contrast = `(() => {
	const channels = c => c.match(/[\d.]+/g).map(Number);
	const luminance = c => {
		const [r, g, b] = channels(c).map(v => v / 255).map(v => v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4);
		return 0.2126 * r + 0.7152 * g + 0.0722 * b;
	};
	const behind = e => {
		for (; e; e = e.parentElement) {
			const c = getComputedStyle(e).backgroundColor, a = channels(c)[3];
			if (a === undefined || a > 0) return c;
		}
	};
	let least = {Ratio: 99, Text: ""};
	const walk = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	while (walk.nextNode()) {
		const e = walk.currentNode.parentElement, text = walk.currentNode.textContent.trim();
		if (!text || !e.checkVisibility()) continue;
		const [a, b] = [luminance(getComputedStyle(e).color), luminance(behind(e))].sort((x, y) => y - x);
		const ratio = (a + 0.05) / (b + 0.05);
		if (ratio < least.Ratio) least = {Ratio: ratio, Text: text};
	}
	return least;
})()`

func TestPage_LightAndDarkAreBothLegible(t *testing.T) {
	b := open(t)
	w := newWorld(t)
	w.traffic(1000)
	w.trouble()
	grounds := map[string]string{}
	for _, scheme := range []string{"light", "dark"} {
		b.prefer(scheme)
		b.do(chromedp.Navigate(w.url))
		grounds[scheme] = eval[string](b, `getComputedStyle(document.body).backgroundColor`)
		least := eval[struct {
			Ratio float64
			Text  string
		}](b, contrast)
		require.GreaterOrEqual(t, least.Ratio, 4.5, "%s: %q cannot be read", scheme, least.Text)
		require.Less(t, least.Ratio, 21.0)
	}
	require.NotEqual(t, grounds["light"], grounds["dark"])
}

func TestPage_SilentLooksWorseThanLagging(t *testing.T) {
	b := open(t)
	w := newWorld(t)
	w.traffic(200)
	for i := range 100 {
		w.write(fmt.Sprint(i))
		w.ack(fmt.Sprint(i), replicas[:4]...)
	}
	matches := map[waitlist.PeerID]uint64{1: 170_200, 2: 170_200, 3: 120_502}
	_, err := w.raft.SetQuorum(waitlist.Majority(1, 2, 3), matches)
	require.NoError(t, err)
	w.clock.Advance(10 * time.Second)

	// standsOut is the distance between the colors of a state's badge and of the card behind it.
	standsOut := func(state string) float64 {
		return eval[float64](b, fmt.Sprintf(`(() => {
			const color = s => getComputedStyle(document.querySelector(s)).backgroundColor.match(/\d+/g);
			const badge = color("#unhealthy .state.%s"), card = color("#unhealthy");
			return Math.hypot(...[0, 1, 2].map(i => badge[i] - card[i]));
		})()`, state))
	}
	for _, scheme := range []string{"light", "dark"} {
		b.prefer(scheme)
		b.do(chromedp.Navigate(w.url))
		require.Greater(t, standsOut("silent"), 3*standsOut("lagging"), scheme)
		require.GreaterOrEqual(t, eval[float64](b, contrast+".Ratio"), 4.5, scheme)
		b.shoot("badges-" + scheme)
	}
}

// crowded is a list with everything that takes room.
type crowded struct {
	*waitlist.WatermarkList[uint64]
}

func (c crowded) Name() string { return strings.Repeat("a_long_name_without_spaces", 5) }

func (c crowded) Stats() waitlist.Stats {
	return waitlist.Stats{
		Parked: math.MaxInt, Running: math.MaxInt32, Settling: math.MaxInt32,
		Added: math.MaxUint64, Refused: math.MaxUint64, AcksUnknown: math.MaxUint64,
		Reached: math.MaxUint64 / 2, SessionEnded: math.MaxUint64 / 4, Unreachable: 1,
	}
}

func TestPage_APhoneNeverScrollsSideways(t *testing.T) {
	b := open(t)
	w := newWorld(t)
	w.traffic(1000)
	w.trouble()
	for i := range 3 {
		w.write(strings.Repeat(fmt.Sprintf("key%d", i), 100), waitlist.Note(strings.Repeat("note", 200)))
	}
	start := uint64(math.MaxUint64 - 100)
	log := waitlist.NewWatermarkList(start, waitlist.Options{})
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	_, err := log.SetQuorum(waitlist.Majority(1, 2, math.MaxUint64), nil)
	require.NoError(t, err)
	require.NoError(t, log.Add(math.MaxUint64, func(waitlist.Outcome[uint64]) {}, waitlist.Timeout(math.MaxInt64/4)))
	log.Ack(math.MaxUint64-2, 1)
	url, _ := serve(t, debug.List("writes", w.writes), debug.List("", crowded{log}), debug.Clock(w.clock),
		debug.Names(func(id waitlist.PeerID) (string, bool) {
			return "a-peer-with-a-long-name.of-a-region.example.org", id == 2
		}))
	for _, width := range []int64{320, 390, 480, 768, 860, 1024, 1240} {
		b.size(width, 800)
		b.do(chromedp.Navigate(url))
		require.Equal(t, width, eval[int64](b, `innerWidth`))
		require.LessOrEqual(t, eval[int64](b, `document.documentElement.scrollWidth`), width)
		require.Empty(t, eval[[]string](b, `[...document.querySelectorAll("body *")]
			.filter(e => e.checkVisibility() && e.getBoundingClientRect().right > innerWidth + 0.5)
			.map(e => e.outerHTML.slice(0, 120))`), "outside of a window of %d", width)
	}
}
