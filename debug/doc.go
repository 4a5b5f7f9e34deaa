// Package debug serves a status page for the waiting lists of a process: which peers are
// unhealthy, which requests are stuck, and how requests end.
//
//	http.Handle("/debug/waitlist", debug.Handler(debug.List("writes", writes)))
//
// Use a [Registry] for lists that are added and removed at run time.
//
// The page shows keys, notes, peer names and peers' errors, and has no authentication.
// Protect it as you would net/http/pprof. It uses no JavaScript and no external resources.
//
// # Unhealthy peers
//
// The page opens with the peers that are down, silent, failing, slow or lagging, even if nothing
// is parked. A peer with a pipeline.Run is always listed, and its connection can make it silent or
// lagging. Otherwise silent, failing and slow need Options.TrackPeers. A state comes from the list's
// recent traffic, so it is the same in every load and in the metrics; docs/operating.md has the
// rules. For a watermark list the page also says when one more failure would stop commits.
//
// The handler has no goroutine. It measures rates since an earlier request for the page: the one
// nearest to ten seconds ago.
//
// # Query parameters
//
//	format=html, json, text  default: see below
//	n=50                     how many of each list's oldest requests to examine: 1 to 1000
//	peer=NAME                only requests that this peer has not acked; a name or an id
//	text=TEXT                only requests whose key, note or reason contains TEXT, ignoring case
//	list=NAME                only this list
//	page=1                   which page of 20 lists, worst first
//	refresh=5                reload every 5 seconds: 1 to 3600; 0: never
//
// Filters apply to the n oldest requests only. An invalid value gets status 400, an unknown
// list 404, a method other than GET or HEAD 405, and a query longer than 8 KiB 414.
//
// Without format, the Accept header chooses among text/html, application/json and
// text/plain. If it names none of them, curl, Wget and HTTPie get text and other clients HTML.
//
// # Paging
//
// Paged output ranks the lists worst first: those with failing or slow requests, then those
// with unhealthy peers. Filters drop a list unless it has a matching request, or matches
// itself: text by its name, peer by being unhealthy in it. If there are several pages, each
// list shows three requests; select it with list=NAME for more. A page number past the end
// gives the last page.
//
// # JSON
//
//	unhealthy_peers  peer, name, state, detail, the list where it is worst off, and a count of lists
//	at_risk          list and risk ("at risk" or "stalled"), for logs with a lagging member
//	page, pages      which page this is, of how many
//	total_lists      lists on all pages
//	lists            name, closed, watermark, risk, stats (a waitlist.Stats), ends, rejected,
//	                 health (every peer), peers (counts over the oldest requests), oldest
//
// The first two cover all pages and hold the worst 100 at most; total_unhealthy_peers and
// total_at_risk are their full counts. In a list, looked_at is how many of the oldest requests
// were examined, before filtering, and rates_over_seconds is the interval that per_second and
// recent_share cover, or 0 if there are no rates yet. Shares include rejected calls.
//
// A peer in health or unhealthy_peers may have failures, last_error and, given recent
// traffic, error_rate. In a fanout group it may also have canceled, latency_seconds, stragglers
// and avoided, and its list has hedges: sent, won, denied and delay_seconds.
//
// The fields peer, key, watermark and match are strings even if they hold a number, because
// many parsers round integers above 2^53. Counts, lag, rates, shares and durations are numbers.
// Times are in RFC 3339 and durations in seconds. Requests appear as
// [waitlist.Parked.MarshalJSON] writes them, plus their age and peer names. An unknown match
// has no lag field. The text format may change.
//
// # Cost
//
// A load reads Stats and the peers of every list, and calls Oldest(n) on each list that it
// shows or filters. Paged output also calls Oldest(1) on each list with parked requests.
// Oldest scans everything that is parked. The page keeps about a dozen copies of a list's
// Stats. Its only effect on a list is that a watermark list reads the clock as its log grows.
//
// Keys and notes are printed while their requests are in flight, so anything they point to
// must not change while the entry is parked.
package debug
