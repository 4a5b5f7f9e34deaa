package mask

import (
	"slices"
	"unsafe"

	"github.com/waitlist-go/waitlist/internal/guard"
)

// Memo is [Hide] for many errors that may be, or may wrap, the same large one. It visits each error in their trees once.
// It is not safe for concurrent use.
type Memo struct {
	Target  error // must be a pointer
	matches map[identity]bool
}

// Hide is [Hide] with the memo's target.
func (m *Memo) Hide(err error) error {
	if m.matches == nil {
		m.matches = map[identity]bool{}
	}
	var matches bool
	if guard.Each(guard.Ignore, func() { matches = m.is(err) }); !matches {
		return err
	}
	return wrap(err, m.Target)
}

// is follows the rules of [errors.Is].
func (m *Memo) is(err error) bool {
	id := identify(err)
	if matches, seen := m.matches[id]; seen {
		return matches
	}
	m.matches[id] = false // this stands if a method of err panics
	matcher, ok := err.(interface{ Is(error) bool })
	matches := err == m.Target || ok && matcher.Is(m.Target)
	switch err := err.(type) {
	case interface{ Unwrap() error }:
		matches = matches || m.is(err.Unwrap())
	case interface{ Unwrap() []error }:
		matches = matches || slices.ContainsFunc(err.Unwrap(), m.is)
	}
	m.matches[id] = matches
	return matches
}

// Same reports whether a and b are copies of one interface value. Unlike ==, it cannot panic on an error such as a slice
// of errors. Equal errors that were made separately may not be the same.
func Same(a, b error) bool { return identify(a) == identify(b) }

// identity is the two words of an interface value.
type identity [2]unsafe.Pointer

func identify(err error) identity { return *(*identity)(unsafe.Pointer(&err)) }
