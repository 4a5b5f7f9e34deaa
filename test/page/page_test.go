package page

import (
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// What the tests read from a page, by script.
const (
	keys = `[...document.querySelectorAll("#list-0 .oldest tbody code")].map(e => e.textContent)`

	// parts is how long the bars are, in percent of their track, as they are drawn.
	parts = `function parts(selector) {
		return [...document.querySelectorAll(selector)].map(svg =>
			[...svg.querySelectorAll("rect")].map(r =>
				Math.round(100 * r.getBoundingClientRect().width / svg.getBoundingClientRect().width)));
	};`
)

func TestPage_ShowsWhatIsParkedTheOldestFirst(t *testing.T) {
	b := open(t)
	w := newWorld(t)
	w.trouble()
	b.do(chromedp.Navigate(w.url))

	require.Equal(t, []string{
		"orders/88410", "orders/88417", "orders/88424", "orders/88431", "orders/88438", "orders/88445",
	}, eval[[]string](b, keys))
	require.Equal(t, []string{"6", "1", "2"}, eval[[]string](b, `[...document.querySelectorAll("#list-0 dd")].map(e => e.textContent)`))
	require.Equal(t, []string{"4.7 s", "3.9 s", "3.1 s"},
		eval[[]string](b, `[...document.querySelectorAll("#list-0 td.age")].slice(0, 3).map(e => e.textContent)`))
	require.Equal(t, "ams-1 disk full", eval[string](b, `document.querySelector("#list-0 td.refused").textContent.trim()`))
	require.Equal(t, "PUT from 10.2.0.17", eval[string](b, `document.querySelector(".note").textContent`))
	require.Equal(t, "9 parked · waitlist", eval[string](b, `document.title`))
	require.Equal(t, "watermark 120418", eval[string](b, `document.querySelector("#list-1 .badge").textContent`))
	require.Equal(t,
		"The oldest has waited 4.7 s. No response from lon-1 in 6 of 6. ams-1 nacked 4.",
		eval[string](b, `document.querySelector(".headline").textContent`))
}

func TestPage_BarLengthsMatchTheirValues(t *testing.T) {
	b := open(t)
	w := newWorld(t)
	w.trouble()
	b.do(chromedp.Navigate(w.url))

	require.Equal(t, []string{"lon-1", "ams-2", "ams-1", "fra-2", "fra-1"},
		eval[[]string](b, `[...document.querySelectorAll("#list-0 .peers tbody a")].map(e => e.textContent)`),
		"who is missing most comes first")
	require.Equal(t, [][]int{{100, 0}, {50, 0}, {33, 67}, {33, 0}, {0, 0}}, eval[[][]int](b, parts+`parts("#list-0 .peers svg")`))
	// Each timeout is 5 s. The oldest entry has waited 4.74 s, and each later one 0.79 s less.
	require.Equal(t, [][]int{{95}, {79}, {63}, {47}, {32}, {16}}, eval[[][]int](b, parts+`parts("#list-0 .oldest svg")`))
	require.Equal(t, [][]int{{30}, {70}}, eval[[][]int](b, parts+`parts("#list-0 .ends svg")`), "three have been reached, seven have timed out")

	require.NotEqual(t,
		eval[string](b, `getComputedStyle(document.querySelector("#list-0 .late rect")).fill`),
		eval[string](b, `getComputedStyle(document.querySelector("#list-0 .early rect")).fill`),
		"what is nearly over has another colour")
}

func TestPage_TheFormFilters(t *testing.T) {
	b := open(t)
	w := newWorld(t)
	w.trouble()
	b.do(
		chromedp.Navigate(w.url),
		chromedp.SendKeys(chromedp.CSS(`input[name=text]`), "ORDERS/8843"),
		chromedp.Click(chromedp.CSS(`form button`)),
		chromedp.WaitVisible(chromedp.CSS(`input[value="ORDERS/8843"]`)),
	)
	require.Equal(t, []string{"orders/88431", "orders/88438"}, eval[[]string](b, keys))
	require.Contains(t, eval[string](b, `document.querySelector(".headline").textContent`), "2 of 6 looked at match.")

	b.do( // a click on a peer adds to the filter
		chromedp.Click(`//*[@id="list-0"]//table[@class="peers"]//a[text()="fra-2"]`),
		chromedp.WaitReady(chromedp.CSS(`option[value="fra-2"][selected]`)),
	)
	require.Equal(t, []string{"orders/88438"}, eval[[]string](b, keys))
	require.Equal(t, "ORDERS/8843", eval[string](b, `document.querySelector("input[name=text]").value`))

	b.do(chromedp.Navigate(w.url + "?text=nobody"))
	require.Empty(t, eval[[]string](b, keys))
	require.Contains(t, eval[string](b, `document.querySelector(".headline").textContent`), "None of the 6 requests looked at matches")
}

func TestPage_RefreshesByItselfIfAsked(t *testing.T) {
	b := open(t)
	w := newWorld(t)
	w.traffic(100)
	b.do(chromedp.Navigate(w.url + "?refresh=1&n=7"))
	for range 3 { // the first load, and two that nobody has asked for
		select {
		case query := <-w.loads:
			require.Equal(t, "/debug/waitlist?refresh=1&n=7", query)
		case <-b.ctx.Done():
			t.Fatal("the page does not reload")
		}
	}
	b.do(chromedp.WaitVisible(chromedp.CSS(`.ends.rated`))) // an earlier load to compare with

	b.do(chromedp.Navigate(w.url))
	require.Zero(t, eval[int](b, `document.querySelectorAll("meta[http-equiv]").length`), "and only then")
}

func TestPage_LinkToTheTextFormatKeepsTheFilter(t *testing.T) {
	b := open(t)
	w := newWorld(t)
	w.trouble()
	b.do(
		chromedp.Navigate(w.url+"?text=88410"),
		chromedp.Click(`//header//a[text()="text"]`),
		chromedp.WaitVisible(chromedp.CSS(`pre`)),
	)
	require.Contains(t, eval[string](b, `document.body.textContent`), "orders/88410")
	require.NotContains(t, eval[string](b, `document.body.textContent`), "orders/88417")
}
