// Package stack enlarges the stack of a new goroutine ahead of need.
//
// A goroutine usually starts with 2 KiB of stack. When that overflows, the runtime copies the stack
// and adjusts each frame on it, so the cost rises with the depth of the calls. Growing the stack
// while it has only one frame is several times cheaper than growing it from inside a callback.
//
// The functions do nothing but reserve a large frame. On a stack that has room for that frame, they
// cost one empty call.
package stack

// GrowTo4KiB gives a new goroutine a stack of at least 4 KiB.
func GrowTo4KiB() { reserve[[1536]byte](false) }

// GrowTo8KiB gives a new goroutine a stack of at least 8 KiB.
func GrowTo8KiB() { reserve[[4096]byte](false) }

// reserve has a local variable of type Frame, for which the runtime makes room on entry. Callers
// pass false, so no time is spent on clearing the variable. The compiler cannot know that, and so
// does not remove the variable.
//
//go:noinline
func reserve[Frame [1536]byte | [4096]byte](use bool) {
	if use {
		var frame Frame
		keep(&frame)
	}
}

//go:noinline
func keep[Frame any](*Frame) {}
