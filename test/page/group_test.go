package page

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
	"github.com/waitlist-go/waitlist/fanout"
)

// troubledReads returns the page, in one format, of adaptive reads after ams-1 has begun to fail and fra-2 has slowed down.
func troubledReads(t *testing.T, failure error, format string) (page *httptest.ResponseRecorder) {
	synctest.Test(t, func(t *testing.T) {
		g := fanout.New[string](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
		defer g.List().Close()
		h := debug.Handler(debug.List("reads", g.List()))
		for _, trouble := range []bool{false, true} {
			time.Sleep(time.Minute)
			rpc := func(_ context.Context, peer string) (int, error) {
				if trouble && peer == "ams-1" {
					return 0, failure
				}
				if time.Sleep(2 * time.Millisecond); trouble && peer == "fra-2" {
					time.Sleep(98 * time.Millisecond)
				}
				return 0, nil
			}
			for range 6000 {
				_, err := fanout.Call(t.Context(), g, replicas, rpc, fanout.Options[string, int]{Adaptive: true})
				require.NoError(t, err)
			}
			page = httptest.NewRecorder()
			h.ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/?format="+format, nil))
		}
		require.NoError(t, g.List().Shutdown(t.Context()))
	})
	return page
}

func TestScene_AGroupShowsItsFailingAndSlowPeers(t *testing.T) {
	const reason = "<img src=x> dial tcp 10.2.0.7:7000: connection refused"
	require.Regexp(t, `fra-2 +slow +0 % +100 ms +\d +yes`, troubledReads(t, errors.New(reason), "text").Body.String())

	b, url := open(t), serveRecorded(t, troubledReads(t, errors.New(reason), "html"))
	for _, width := range []int64{320, 390, 861, 1100} {
		b.size(width, 1100)
		b.do(chromedp.Navigate(url))
		b.shoot(fmt.Sprint("group-", width))
		found := b.firstScreen("#unhealthy li")
		require.Len(t, found, 2)
		require.Regexp(t, `^failing ams-1 in reads: \d+ of \d+ recent requests failed; last error: `+reason, found[0])
		require.Equal(t, "slow fra-2 in reads: responds in 100 ms, other peers in 2.0 ms; it used to take 2.0 ms", found[1])
		require.Equal(t, []string{"100 %", "2.0 ms", "0", "yes"}, b.firstScreen(".group tr:first-child td.num"))
		require.Empty(t, b.firstScreen("img"))
		require.LessOrEqual(t, eval[int64](b, `document.documentElement.scrollWidth`), width)
	}
}

func TestScene_FullDisksAndAHungPeerAreNamed(t *testing.T) {
	full := errors.New("rpc error: code = ResourceExhausted desc = no space left on device")
	for name, scene := range map[string]struct {
		faults map[string]error // nil hangs
		want   []string
	}{
		"full-disks": {map[string]error{"fra-2": full, "ams-1": full}, []string{
			"failing fra-2 in writes: 100 % of recent requests failed, far more than on the best peer; last error: " + full.Error(),
			"failing ams-1 in writes: 100 % of recent requests failed, far more than on the best peer; last error: " + full.Error(),
		}},
		"hung": {map[string]error{"ams-1": nil}, []string{"silent ams-1 in writes: no response to 600 requests"}},
	} {
		page := httptest.NewRecorder()
		synctest.Test(t, func(t *testing.T) {
			g := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: 2 * time.Second, TrackPeers: true}})
			defer g.List().Close()
			h, tick := debug.Handler(debug.List("writes", g.List())), time.Tick(100*time.Millisecond)
			for n := range 1200 {
				_, _ = fanout.Call(t.Context(), g, replicas[:3], func(ctx context.Context, peer string) (int, error) {
					time.Sleep(2 * time.Millisecond)
					err, faulty := scene.faults[peer]
					if !faulty || n < 600 {
						return 0, nil
					} else if err == nil {
						<-ctx.Done()
					}
					return 0, cmp.Or(err, ctx.Err())
				}, fanout.Options[string, int]{Classify: func(error) waitlist.Class { return 1 }})
				<-tick
			}
			h.ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/?format=html", nil))
		})
		b := open(t)
		b.size(1100, 700)
		b.do(chromedp.Navigate(serveRecorded(t, page)))
		b.shoot(name)
		require.Equal(t, scene.want, b.firstScreen("#unhealthy li"))
	}
}

func serveRecorded(t *testing.T, page *httptest.ResponseRecorder) string {
	url, _ := serveHandler(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		maps.Copy(w.Header(), page.Header())
		_, _ = w.Write(page.Body.Bytes())
	}))
	return url
}
