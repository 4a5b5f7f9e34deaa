package kit

import (
	"errors"
	"fmt"

	. "github.com/waitlist-go/waitlist"
)

// MajorityOf3 is the quorum of most tests: any two of the peers 1, 2 and 3.
var MajorityOf3 = Majority(1, 2, 3)

// MajorityOfOthers shares no member with [MajorityOf3], so it is reachable while those are down.
var MajorityOfOthers = Majority(7, 8, 9)

// ErrTest is the error that tests pass to Nack, Fail and similar methods.
var ErrTest = errors.New("test reason")

// ManualSweepOptions creates a list that never sweeps by itself. A request that one test leaves
// parked then cannot time out during another test.
var ManualSweepOptions = Options{ManualSweep: true}

// Ignore is a callback that does nothing.
func Ignore[K comparable](Outcome[K]) {}

// PanicsWithKey is a callback that panics with a string such as "key 7".
func PanicsWithKey(out Outcome[int]) { panic(fmt.Sprint("key ", out.Key)) }

// PeerRange returns n consecutive peer IDs, starting at first.
func PeerRange(first PeerID, n int) []PeerID {
	peers := make([]PeerID, n)
	for i := range peers {
		peers[i] = first + PeerID(i)
	}
	return peers
}
