package debug_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
)

// One line makes the page. Serve it where only operators reach it.
func ExampleHandler() {
	roster := waitlist.NewRoster("fra-1", "ams-1", "lon-1")
	writes := waitlist.New[string](waitlist.Options{PeerName: roster.Label, TrackPeers: true})
	raft := waitlist.NewWatermarkList[uint64](0, waitlist.Options{PeerName: roster.Label})

	operators := http.NewServeMux()
	operators.Handle("/debug/waitlist", debug.Handler(
		debug.List("writes", writes),
		debug.List("raft log", raft),
	))
	// go http.ListenAndServe("127.0.0.1:6060", operators)
}

// In a terminal, curl shows the same page as text.
func ExampleHandler_curl() {
	clock := waitlist.NewFakeClock(time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC))
	roster := waitlist.NewRoster("fra-1", "ams-1", "lon-1")
	writes := waitlist.New[string](waitlist.Options{Timeout: 5 * time.Second, Clock: clock})
	defer writes.Close()

	quorum := waitlist.Majority(roster.IDs("fra-1", "ams-1", "lon-1")...)
	for i := range 3 {
		key := fmt.Sprintf("order/%d", i)
		if err := writes.Add(key, quorum, func(waitlist.Outcome[string]) {}, waitlist.Note("PUT")); err != nil {
			return
		}
		writes.Ack(key, roster.ID("fra-1"))
		clock.Advance(2 * time.Second)
	}
	writes.Ack("order/0", roster.ID("ams-1")) // late: it has timed out
	writes.Nack("order/1", roster.ID("ams-1"), errors.New("disk full"))

	page := debug.Handler(debug.List("writes", writes), debug.Names(roster.Name), debug.Clock(clock))
	r := httptest.NewRequest(http.MethodGet, "/debug/waitlist", nil)
	r.Header.Set("User-Agent", "curl/8.5.0")
	w := httptest.NewRecorder()
	page.ServeHTTP(w, r)
	fmt.Print(w.Body)
	// Output:
	// writes: 2 parked, 0 running, 0 settling
	// The oldest has waited 4.0 s. No response from lon-1 in 2 of 2. ams-1 nacked 1.
	//
	//   PEER                         MISSING  NACKED
	//   lon-1  ####################        2       0
	//   ams-1  ##########..........        1       1
	//   fra-1  ....................        0       0
	//
	//   END        EVER  SHARE
	//   timed out     1  100 %
	//
	//   KEY      WAITED  DEADLINE                MISSING       NACKED             ACKED  NOTE
	//   order/1   4.0 s  ########..  1.0 s left  lon-1         ams-1 (disk full)  fra-1  PUT
	//   order/2   2.0 s  ####......  3.0 s left  ams-1, lon-1  -                  fra-1  PUT
	//
	//   Added 3  AcksUnknown 1
}

// A broker adds a list for each partition that it leads.
func ExampleRegistry() {
	clock := waitlist.NewFakeClock(time.Now())
	partition := waitlist.NewWatermarkList[int64](0, waitlist.Options{Name: "orders-17", Clock: clock})
	operators := http.NewServeMux()

	var lists debug.Registry
	operators.Handle("/debug/waitlist", &lists)

	remove := lists.Add(debug.List("", partition))
	defer remove() // when the partition moves away

	_, _ = partition.SetQuorum(waitlist.Majority(1, 2, 3), nil)
	partition.Ack(50_200, 1)
	partition.Ack(50_200, 2)
	partition.Ack(502, 3)
	clock.Advance(10 * time.Second)

	w := httptest.NewRecorder()
	operators.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/debug/waitlist?format=text", nil))
	fmt.Print(w.Body)
	// Output:
	// Peer 3 is lagging in orders-17: 49,698 behind, at index 502
	// orders-17: One more failure would stop commits.
	//
	// orders-17: 0 parked, 0 running, 0 settling, watermark 50200
	// Nothing is parked.
	// One more failure would stop commits.
	//
	//   PEER  STATE
	//   3     lagging  49,698 behind, at index 502
	//   1     ok       0 behind, at index 50200
	//   2     ok       0 behind, at index 50200
}
