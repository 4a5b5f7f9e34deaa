package kit

import (
	"runtime"
)

// A Termination is how a function ends: it returns, panics or calls runtime.Goexit.
type Termination int

// The ways in which a function can end.
const (
	Returns Termination = iota
	Panics
	Goexits
)

// PanicValue is the value with which [Termination.Perform] panics.
const PanicValue = "test panic"

// TerminationOf runs f on a new goroutine, and reports how f ended. If f panicked, value is the
// value of the panic.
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

// Perform returns, panics with [PanicValue] or calls runtime.Goexit, according to t.
func (t Termination) Perform() {
	switch t {
	case Panics:
		panic(PanicValue)
	case Goexits:
		runtime.Goexit()
	}
}
