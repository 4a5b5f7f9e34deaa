package page

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	cdppage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
)

// hostile are keys that a client may choose to run something in the operator's browser.
var hostile = []string{
	`<script>alert(1)</script>`,
	`"><img src="http://evil.example/x.png" onerror="alert(1)">`,
	`</code></table></style><svg onload=alert(1)>`,
	`'><iframe src="javascript:alert(1)"></iframe>`,
	`<style>@import "http://evil.example/x.css";</style>`,
	`<meta http-equiv=refresh content="0;url=http://evil.example/">`,
}

// witness notes what a tab does that it should not.
type witness struct {
	dialogs atomic.Int32
	outside atomic.Value // the last address that is not the page's
}

// watch begins to listen.
func watch(b *tab, own string) *witness {
	w := &witness{}
	require.NoError(b.t, chromedp.Listen(b.ctx, func(ev any) {
		switch ev := ev.(type) {
		case *cdppage.EventJavascriptDialogOpening:
			w.dialogs.Add(1)
		case *network.EventRequestWillBeSent:
			if url := ev.Request.URL; !strings.HasPrefix(url, own) && !strings.HasPrefix(url, "data:,") {
				w.outside.Store(url)
			}
		case *log.EventEntryAdded:
			w.outside.Store(fmt.Sprint(ev.Entry.Text))
		}
	}))
	return w
}

func TestPage_AHostileKeyIsTextAndRunsNothing(t *testing.T) {
	b := open(t)
	list := waitlist.New[string](waitlist.Options{})
	t.Cleanup(func() { require.NoError(t, list.Close()) })
	for _, key := range hostile {
		require.NoError(t, list.Add(key, waitlist.AtLeast(1, 1, 2), func(waitlist.Outcome[string]) {}, waitlist.Note(key)))
		list.Nack(key, 1, errors.New(key))
	}
	url, _ := serve(t,
		debug.List(hostile[0], list),
		debug.Names(func(id waitlist.PeerID) (string, bool) { return hostile[id], true }))
	w := watch(b, url)
	b.do(chromedp.Navigate(url + "?text=%3C&peer=" + "%3Cscript%3Ealert(2)%3C%2Fscript%3E"))
	b.do(chromedp.Navigate(url))

	require.Equal(t, hostile, eval[[]string](b, keys))
	require.Equal(t, hostile, eval[[]string](b, `[...document.querySelectorAll(".note")].map(e => e.textContent)`))
	require.Equal(t, hostile[0], eval[string](b, `document.querySelector("h2").textContent`))
	require.Zero(t, eval[int](b, `document.querySelectorAll("script, img, iframe, body style, body meta, [onload], [onerror]").length`))
	require.Zero(t, w.dialogs.Load())
	require.Nil(t, w.outside.Load(), "nothing is loaded from elsewhere and no policy is broken")

	b.do(chromedp.Click(chromedp.CSS(`.oldest .peer`)), chromedp.WaitReady(chromedp.CSS(`option[selected][value*="evil.example"], option[selected][value*="onload"]`)))
	require.Len(t, eval[[]string](b, keys), len(hostile), "a hostile name can be filtered by")
	require.Zero(t, w.dialogs.Load())
	require.Nil(t, w.outside.Load())
}

func TestPage_ItsPolicyStopsAScriptThatEscapingHasMissed(t *testing.T) {
	b := open(t)
	w := newWorld(t)
	b.do(chromedp.Navigate(w.url))
	require.Equal(t, "untouched", eval[string](b, `(() => {
		window.touched = "untouched";
		const s = document.createElement("script");
		s.textContent = "window.touched = 'by an inline script'";
		document.body.append(s);
		return window.touched;
	})()`))
}
