package page

import (
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

var update = flag.Bool("update", false, "take docs/page.png anew")

// picture is what the README shows.
const picture = "../../docs/page.png"

func TestPicture_IsOfThePageAsItIs(t *testing.T) {
	b := open(t)
	w := newWorld(t)
	w.traffic(48_000)
	_, err := w.raft.SetQuorum(waitlist.Majority(w.roster.IDs("fra-1", "ams-1", "lon-1")...), nil)
	require.NoError(t, err)
	w.raft.Ack(120_000, w.roster.ID("fra-1"))
	w.clock.Advance(time.Minute)
	w.serve() // anew: its rates do not know of that
	b.size(1100, 1000)
	b.do(chromedp.Navigate(w.url + "?refresh=5"))
	<-w.loads
	w.trouble()
	if !*update {
		require.FileExists(t, picture, "take it with -update")
		return
	}
	for i := range 4000 {
		key := fmt.Sprint("recent/", i)
		require.NoError(t, w.writes.Add(key, waitlist.Majority(w.roster.IDs(replicas...)...), func(waitlist.Outcome[string]) {}))
		w.ack(key, "fra-1", "fra-2", "ams-2")
		w.nack(key, "ams-1", "disk full")
	}
	<-w.loads // the page has reloaded: now it has rates of the last five seconds
	b.do(chromedp.WaitVisible(chromedp.CSS(`.oldest`)))
	b.size(1100, eval[int64](b, `document.querySelector("#list-1").offsetTop - 1`)) // down to the first list
	png, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(picture, png, 0o644))
}
