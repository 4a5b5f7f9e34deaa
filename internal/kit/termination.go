package kit

import (
	"runtime"
)

// Fate is how a function ends.
type Termination int

// The fates of a function.
const (
	Returns Termination = iota
	Panics
	Goexits // its goroutine
)

// OutcomeOf runs f on a goroutine of its own and tells how it ended.
func TerminationOf(f func()) (how Termination, value any) {
	done := make(chan struct{})
	go func() {
		how = Goexits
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
func (f Termination) Perform() {
	switch f {
	case Panics:
		panic("fate")
	case Goexits:
		runtime.Goexit()
	}
}
