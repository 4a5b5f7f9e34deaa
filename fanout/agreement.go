package fanout

import "slices"

// agreement sorts values into factions of equal ones. Successes take turns from comparing to being counted, so Equal
// never reads a value that a successful call has returned. Failures and deadlines do not wait for a turn.
type agreement[T any] struct {
	equal   func(a, b T) bool
	turn    chan struct{}
	values  []T // one of each faction
	faction int // of the value whose turn it is
}

func (a *agreement[T]) takeTurn() { a.turn <- struct{}{} }
func (a *agreement[T]) endTurn()  { <-a.turn }

// forget frees the values of a call that has ended, unless it is someone's turn. That RPC calls it again.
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
