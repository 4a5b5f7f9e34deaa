// Package safetext prints the keys, notes and errors of users, whatever they hold.
package safetext

import (
	"fmt"
	"reflect"
	"strconv"
	"unicode/utf8"

	"github.com/waitlist-go/waitlist/internal/guard"
)

// Limits on what Of prints.
const (
	MaxText      = 1024    // bytes of text, without what escaping adds
	MaxPrintCost = 1 << 14 // elements, fields and bytes of strings that fmt would visit
)

// Of returns a key, a note or an error as [fmt.Sprint] prints it, but cut to a limited length and
// escaped to valid UTF-8. It never panics.
func Of(v any) string {
	value := reflect.ValueOf(v)
	if inner, ok := v.(reflect.Value); ok {
		value = inner // fmt prints what it holds
	}
	switch {
	case value.Kind() == reflect.String && !printsItself(value.Type()):
		return cleanText(value.String()) // without a copy, if it is huge
	case !new(printCost).fits(value, true):
		return cleanText(fmt.Sprintf("%T(…)", v))
	}
	return cleanText(Sprint(v))
}

// OfError returns the text of an error for JSON, where nil is null.
func OfError(err error) *string {
	if err == nil {
		return nil
	}
	text := Of(err)
	return &text
}

// Sprint is [fmt.Sprint] for a value whose methods may panic, as those of a nil pointer do. fmt
// recovers from such a panic, and prints the panic's value. But fmt does not recover if printing
// that value panics too. Sprint does.
func Sprint(v any) (text string) {
	guard.Each(func(any) bool {
		text = fmt.Sprintf("%T(PANIC)", v)
		return true
	}, func() { text = fmt.Sprint(v) })
	return text
}

// Cut shortens s to limit bytes and an ellipsis, if it is longer.
func Cut(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	end := limit
	for end > limit-utf8.UTFMax && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end] + "…"
}

// cleanText cuts what is too long and escapes what is not UTF-8.
func cleanText(s string) string {
	if s = Cut(s, MaxText); !utf8.ValidString(s) {
		quoted := strconv.Quote(s)
		s = quoted[1 : len(quoted)-1]
	}
	return s
}

// printsItself reports whether fmt calls a method of a value of that type instead of
// looking into it.
func printsItself(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[fmt.Formatter]()) ||
		t.Implements(reflect.TypeFor[fmt.Stringer]()) ||
		t.Implements(reflect.TypeFor[error]())
}

// printCost adds up what fmt would visit if it printed a value. A slice or map that contains itself
// would make fmt overflow the stack, and a stack overflow cannot be recovered.
type printCost struct{ visited int }

// fits reports whether fmt can print the value within the limit. It follows the value as
// fmt does: into a pointer only at the top.
func (c *printCost) fits(v reflect.Value, top bool) bool {
	c.visited++
	if c.visited > MaxPrintCost {
		return false
	}
	if v.IsValid() && v.CanInterface() && printsItself(v.Type()) {
		return true
	}
	switch v.Kind() {
	case reflect.String:
		c.visited += v.Len()
		return c.visited <= MaxPrintCost
	case reflect.Interface:
		return v.IsNil() || c.fits(v.Elem(), false)
	case reflect.Pointer:
		if !top || v.IsNil() {
			return true
		}
		switch v.Elem().Kind() {
		case reflect.Struct, reflect.Slice, reflect.Array, reflect.Map:
			return c.fits(v.Elem(), false)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if !c.fits(v.Field(i), false) {
				return false
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			if !c.fits(v.Index(i), false) {
				return false
			}
		}
	case reflect.Map:
		for entries := v.MapRange(); entries.Next(); {
			if !c.fits(entries.Key(), false) || !c.fits(entries.Value(), false) {
				return false
			}
		}
	}
	return true
}
