// Package seam is what the other packages of this repository need from the engine beyond its public API. Package waitlist
// sets the variables when it is initialized. Its types appear here as any or as integers, since it imports this package.
package seam

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/threshold"
)

var (
	// Own returns the Engine of a new *waitlist.WaitingList[uint64], and sets the names of its peers.
	Own func(list any, names Names) Engine

	// PeerNames returns the names given to Own, or nil for any other list.
	PeerNames func(list any) Names

	// Rule returns the compiled form of a waitlist.Quorum, or its error.
	Rule func(quorum any) (*threshold.Rule, error)

	// Waited returns the time from the Since of a waitlist.Outcome to the response that decided it. It is known only
	// for callbacks on an Executor; other callbacks run right after the decision.
	Waited func(outcome any) (time.Duration, bool)
)

// Names returns the user's name for a peer.
type Names = func(id uint64) (name any, ok bool)

// Owner decides an entry in place of the list. The list records the entry's responses without judging them. It still ends
// the entry at its Timeout, and in Fail or Close. After its end the entry settles without using capacity, until
// Engine.Settle, the Timeout or Close. Its methods are called with no lock held.
type Owner interface {
	// PeerDown is called when a member without a response goes down. It reports whether that ended the entry.
	PeerDown(peer uint64, reason error) (ended bool)
	// Ended is called once, whoever ended the entry.
	Ended(end uint8, err error)
	// Settled is called once, after Ended.
	Settled()
}

// Engine is a list as the owners of its entries see it.
type Engine interface {
	// Park adds an owned entry, without regard to peers that are down, and returns its Since. It keeps uncalled, a set
	// of members or nil. The owner's methods may be called before Park returns.
	Park(key uint64, rule *threshold.Rule, uncalled []uint64, owner Owner) (time.Time, error)
	// Called takes a peer out of the uncalled members.
	Called(key, peer uint64)
	// Record records an ack, or a nack if there is a reason. answered says whether it counts in the peer's totals.
	Record(key, peer uint64, reason error, answered bool)
	// End ends an entry, and reports false if it had ended. decider is the index of a member, or -1.
	End(key uint64, end uint8, err error, decider int, cause error) bool
	// Settle removes an entry that has ended.
	Settle(key uint64)

	// Down returns why a peer is down, or nil.
	Down(peer uint64) error
	// Hold keeps Done open until Release. It reports false, and needs no Release, if the list is done.
	Hold() bool
	Release()
	// Reject counts a call that parked nothing. The result matches ErrNotParked and reason.
	Reject(reason error) error
	// CountPanic counts a panic of user code.
	CountPanic()
}
