package page

import (
	"flag"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

var update = flag.Bool("update", false, "take docs/page.png anew")

const (
	picture     = "../../docs/page.png"  // what the README shows
	pictureText = "testdata/picture.txt" // the text in the picture, which -update writes with it
)

// onVirtualTime calls f while the system clock, on which the page measures rates, agrees with the
// world's clock.
func (w *world) onVirtualTime(f func()) {
	_, _ = w.writes.Done(), w.raft.Done() // creates the channels outside the bubble
	synctest.Test(w.t, func(*testing.T) {
		time.Sleep(time.Until(w.clock.Now()))
		f()
	})
}

// pictureScene returns the page for the picture, which is the same in every run.
func pictureScene(t *testing.T) http.Handler {
	w := newWorld(t)
	w.traffic(48_000)
	_, err := w.raft.SetQuorum(waitlist.Majority(w.roster.IDs("fra-1", "ams-1", "lon-1")...), nil)
	require.NoError(t, err)
	w.raft.Ack(120_000, w.roster.ID("fra-1"))
	w.clock.Advance(time.Minute)
	var page http.Handler
	w.onVirtualTime(func() { page = w.page() }) // the rates start here
	w.trouble()
	for i := range 4000 {
		key := fmt.Sprint("recent/", i)
		require.NoError(t, w.writes.Add(key, waitlist.Majority(w.roster.IDs(replicas...)...), func(waitlist.Outcome[string]) {}))
		w.ack(key, "fra-1", "fra-2", "ams-2")
		w.nack(key, "ams-1", "disk full")
	}
	response := httptest.NewRecorder()
	w.onVirtualTime(func() { page.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/debug/waitlist", nil)) })
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		maps.Copy(w.Header(), response.Header())
		_, _ = w.Write(response.Body.Bytes())
	})
}

// The picture ends after the first list. Its text is compared, because pixels depend on the fonts.
func TestPicture_IsOfThePageAsItIs(t *testing.T) {
	b := open(t)
	url, _ := serveHandler(t, pictureScene(t))
	b.size(1100, 1000)
	b.do(chromedp.Navigate(url), chromedp.WaitVisible(chromedp.CSS(`#list-1`)))
	var text strings.Builder
	for line := range strings.Lines(eval[string](b, `
		[...document.querySelectorAll("header, header input, main > :not(#list-1)")]
			.map(e => e.placeholder ?? e.innerText).join("\n")`)) {
		if words := strings.Fields(line); len(words) > 0 {
			fmt.Fprintln(&text, strings.Join(words, " "))
		}
	}
	if *update {
		b.size(1100, eval[int64](b, `document.querySelector("#list-1").offsetTop - 1`))
		png, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(picture, png, 0o644))
		require.NoError(t, os.WriteFile(pictureText, []byte(text.String()), 0o644))
	}
	require.FileExists(t, picture)
	want, err := os.ReadFile(pictureText)
	require.NoError(t, err)
	require.Equal(t, strings.Fields(string(want)), strings.Fields(text.String()),
		"the picture is out of date; run go -C test/page test -run Picture -update")
}
