package kit

import (
	"runtime"
)

// Fate is how a function ends.
type Fate int

// The fates of a function.
const (
	Returns Fate = iota
	Panics
	Exits // its goroutine
)

// OutcomeOf runs f on a goroutine of its own and tells how it ended.
func OutcomeOf(f func()) (how Fate, value any) {
	done := make(chan struct{})
	go func() {
		how = Exits
		defer close(done)
		defer func() {
			if value = recover(); value != nil {
				how = Panics
			}
		}()
		f()
		how = Returns
	}()
	<-done
	return how, value
}

// Leave ends the function that calls it as its fate says.
func (f Fate) Leave() {
	switch f {
	case Panics:
		panic("fate")
	case Exits:
		runtime.Goexit()
	}
}
