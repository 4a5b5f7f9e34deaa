package safetext

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

type panicsInString struct{ value any }

func (p panicsInString) String() string { panic(p.value) }

type panicsInError struct{}

func (panicsInError) Error() string { panic("in Error") }

type panicsInFormat struct{}

func (panicsInFormat) Format(fmt.State, rune) { panic("in Format") }

type panicsInMarshal struct{ N int }

func (panicsInMarshal) MarshalJSON() ([]byte, error) { panic("not called") }
func (panicsInMarshal) MarshalText() ([]byte, error) { panic("not called") }

type ring struct {
	next *ring
	self any
}

type namedText string

// Texts that print themselves.
type (
	textWithString string
	textWithError  string
	textWithFormat string
)

func (textWithString) String() string                 { return "from String" }
func (textWithError) Error() string                   { return "from Error" }
func (textWithFormat) Format(state fmt.State, _ rune) { _, _ = state.Write([]byte("from Format")) }

type pointerStringer struct{ name string }

func (p *pointerStringer) String() string { return p.name }

// loopWithString prints itself, but not where fmt may not call its method.
type loopWithString []any

func (loopWithString) String() string { return "loop" }

// hostile are keys and notes that have made printers and encoders fail, with what is
// shown of them. What follows "0x…" is an address.
func hostile() map[string]struct {
	value any
	want  string
} {
	huge := quick.FullOrShort(1<<24, 1<<16)
	loop := &ring{}
	loop.next, loop.self = loop, loop
	selfSlice := []any{nil}
	selfSlice[0] = selfSlice
	selfMap := map[string]any{}
	selfMap["m"] = selfMap
	loopOf := loopWithString{nil}
	loopOf[0] = loopOf
	selfPointer := any(nil)
	selfPointer = &selfPointer
	deep := any(1)
	for range 10_000 {
		deep = []any{deep}
	}
	wide := []any{}
	for range 30 {
		wide = []any{wide, wide, wide}
	}
	type test = struct {
		value any
		want  string
	}
	return map[string]test{
		"nil":           {nil, "<nil>"},
		"String panics": {panicsInString{"boom"}, "%!v(PANIC=String method: boom)"},
		"String panics with an error that panics": {panicsInString{panicsInError{}}, "safetext.panicsInString(PANIC)"},
		"String panics, deep inside":              {[]any{panicsInString{panicsInString{1}}}, "[]interface {}(PANIC)"},
		"Error panics":                            {panicsInError{}, "%!v(PANIC=Error method: in Error)"},
		"Format panics":                           {panicsInFormat{}, "%!v(PANIC=Format method: in Format)"},
		"String of a nil pointer":                 {(*pointerStringer)(nil), "<nil>"},
		"Marshal panics":                          {panicsInMarshal{7}, "{7}"},
		"channel":                                 {make(chan int), "0x…"},
		"function":                                {func() {}, "0x…"},
		"loop with String":                        {loopOf, "loop"},
		"loop with String, exported":              {struct{ L loopWithString }{loopOf}, "{loop}"},
		"loop with String, hidden":                {struct{ l loopWithString }{loopOf}, "struct { l safetext.loopWithString }(…)"},
		"many long texts":                         {slices.Repeat([]string{strings.Repeat("x", 1024)}, 20), "[]string(…)"},
		"huge text in a struct":                   {struct{ S string }{strings.Repeat("x", 1<<20)}, "struct { S string }(…)"},
		"NaN":                                     {math.NaN(), "NaN"},
		"infinite":                                {math.Inf(-1), "-Inf"},
		"complex":                                 {complex(1, math.NaN()), "(1+NaNi)"},
		"ring":                                    {loop, "&{0x…"},
		"slice of itself":                         {selfSlice, "[]interface {}(…)"},
		"pointer to a slice of itself":            {&selfSlice, "*[]interface {}(…)"},
		"map of itself":                           {selfMap, "map[string]interface {}(…)"},
		"pointer to itself":                       {selfPointer, "0x…"},
		"deep":                                    {deep, "[]interface {}(…)"},
		"wide":                                    {wide, "[]interface {}(…)"},
		"huge slice":                              {make([]byte, huge), "[]uint8(…)"},
		"huge array behind a pointer":             {new([1 << 20]int), "*[1048576]int(…)"},
		"long text":                               {strings.Repeat("x", huge), strings.Repeat("x", MaxText) + "…"},
		"long named text":                         {namedText(strings.Repeat("x", huge)), strings.Repeat("x", MaxText) + "…"},
		"long text in a struct":                   {struct{ S string }{strings.Repeat("x", 2*MaxText)}, "{" + strings.Repeat("x", MaxText-1) + "…"},
		"text as long as may be":                  {strings.Repeat("x", MaxText), strings.Repeat("x", MaxText)},
		"text longer by a byte":                   {strings.Repeat("x", MaxText+1), strings.Repeat("x", MaxText) + "…"},
		"text with String":                        {textWithString("x"), "from String"},
		"text with Error":                         {textWithError("x"), "from Error"},
		"text with Format":                        {textWithFormat("x"), "from Format"},
		"slice as large as may be":                {make([]bool, MaxPrintCost-1), "[false" + strings.Repeat(" false", MaxText)[:MaxText-6] + "…"},
		"many nil interfaces":                     {make([]any, MaxPrintCost-1), "[<nil>" + strings.Repeat(" <nil>", MaxText)[:MaxText-6] + "…"},
		"slice larger by one":                     {make([]bool, MaxPrintCost), "[]bool(…)"},
		"slice with a text as large as may be":    {[]string{strings.Repeat("x", MaxPrintCost-2)}, "[" + strings.Repeat("x", MaxText-1) + "…"},
		"slice with a text larger by a byte":      {[]string{strings.Repeat("x", MaxPrintCost-1)}, "[]string(…)"},
		"huge key in a map":                       {map[string]int{strings.Repeat("x", MaxPrintCost): 1}, "map[string]int(…)"},
		"cut inside a rune":                       {"x" + strings.Repeat("é", MaxText), "x" + strings.Repeat("é", MaxText/2-1) + "…"},
		"not UTF-8":                               {"a\xff\x00b\"", `a\xff\x00b\"`},
		"not UTF-8 and long":                      {strings.Repeat("\x80", 2*MaxText), strings.Repeat(`\x80`, MaxText-utf8.UTFMax) + "…"},
		"not UTF-8 in a slice":                    {[]string{"\xfe"}, `[\xfe]`},
		"control characters":                      {"a\x00\n\u2028\"</script>", "a\x00\n\u2028\"</script>"},
		"invalid reflect.Value":                   {reflect.Value{}, "<invalid reflect.Value>"},
		"reflect.Value":                           {reflect.ValueOf(selfSlice), "reflect.Value(…)"},
		"reflect.Value of a text":                 {reflect.ValueOf("x"), "x"},
		"struct with a nil error":                 {struct{ E error }{}, "{<nil>}"},
		"pointer with a String":                   {&pointerStringer{"named"}, "named"},
		"error":                                   {errors.New("test reason"), "test reason"},
		"number":                                  {-7, "-7"},
	}
}

func TestOf_HostileValues(t *testing.T) {
	for name, test := range hostile() {
		got := Of(test.value)
		assert.True(t, utf8.ValidString(got), name)
		if address, found := strings.CutSuffix(test.want, "0x…"); found {
			assert.True(t, strings.HasPrefix(got, address+"0x"), "%s: %s", name, got)
			continue
		}
		assert.Equal(t, test.want, got, name)
	}
}
