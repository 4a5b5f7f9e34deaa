package fanout

import (
	"time"

	"github.com/waitlist-go/waitlist"
)

// observation is what an RPC that has returned shows about its peer. TrackPeers, Adaptive and
// MaxInFlight read it.
type observation struct {
	finding finding
	failure error // nil after a success
	class   waitlist.Class
	overdue bool // it failed after the call's deadline
	silent  bool // it timed out, by that deadline or its own
	took    time.Duration
	itemResults
}

// served reports whether the RPC, or one of its items, had a result other than an outage.
func (o *observation) served() bool {
	return o.finding == responsive && (o.items == 0 || o.itemOutages < o.items)
}

// itemResults counts the results of a Gather's RPC that succeeded.
type itemResults struct {
	items       int
	itemOutages int // items with an error that blames the peer
	itemBlames  int // items with an error that blames the request

	lastOutage, lastBlame error // of those items
}

type finding uint8

const (
	noEvidence finding = iota // it was canceled
	responsive                // a success, or an error that blames the request
	faulty
)

// findingOf returns what an error of that class shows.
func findingOf(class waitlist.Class) finding {
	if class > 0 || class == waitlist.Fatal {
		return responsive
	}
	return faulty
}

func (o *itemResults) addItemError(err error, class waitlist.Class) {
	if findingOf(class) == faulty {
		o.itemOutages, o.lastOutage = o.itemOutages+1, err
	} else {
		o.itemBlames, o.lastBlame = o.itemBlames+1, err
	}
}
