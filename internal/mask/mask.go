// Package mask keeps an error from matching one target, and leaves the rest of it visible. It also
// declares the methods by which one package looks inside the errors of another.
package mask

import (
	"errors"
	"reflect"

	"github.com/waitlist-go/waitlist/internal/guard"
)

// Hide returns an error that has the text of err, and matches everything that err matches except
// target. If err does not match target, Hide returns err itself. Hide calls methods of err, so the
// caller must hold no lock.
func Hide(err, target error) error {
	if !guard.Is(err, target) {
		return err
	}
	return wrap(err, target)
}

func wrap(err, target error) error {
	if reflect.ValueOf(err).Comparable() {
		return masked{err, target} // a value, so that hiding twice gives equal errors
	}
	return &masked{err, target} // errors.Is would panic on comparing the value
}

// masked has no Unwrap method, since errors.Is would follow that to the target.
type masked struct{ err, target error }

var _ Masked = masked{}

func (m masked) Error() string        { return m.err.Error() }
func (m masked) Is(target error) bool { return target != m.target && errors.Is(m.err, target) }
func (m masked) As(target any) bool   { return errors.As(m.err, target) }
func (m masked) Unmask() error        { return m.err }
