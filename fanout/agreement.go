package fanout

import "slices"

// agreement sorts the values of a call into factions, which are groups of equal values.
//
// Successful RPCs take turns. An RPC holds the turn from before its value is compared until its
// vote has been counted. As a result, Equal never reads a value that a successful call has already
// returned. Failures and deadlines do not wait for a turn.
type agreement[T any] struct {
	equal   func(a, b T) bool
	turn    chan struct{}
	values  []T // one value from each faction
	faction int // the faction of the value whose turn it is
}

func (a *agreement[T]) takeTurn() { a.turn <- struct{}{} }
func (a *agreement[T]) endTurn()  { <-a.turn }

// forget frees the values of a call that has ended. If an RPC holds the turn, forget does nothing,
// and that RPC calls forget again when it finishes.
func (a *agreement[T]) forget() {
	select {
	case a.turn <- struct{}{}:
		a.values = nil
		a.endTurn()
	default:
	}
}

// place finds the faction of a value, or starts a new one.
func (a *agreement[T]) place(value T) {
	a.faction = slices.IndexFunc(a.values, func(other T) bool { return a.equal(other, value) })
	if a.faction < 0 {
		a.faction, a.values = len(a.values), append(a.values, value)
	}
}
