package rules

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestOptions_ZeroIsReadyToUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		defer l.Close()
		before := time.Now()
		require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore))
		p, _ := l.Get(1)
		require.Equal(t, 10*time.Second, p.Deadline.Sub(p.Since), "the default timeout")
		require.WithinRange(t, p.Since, before, time.Now())
	})
}

func TestName_IsThatOfTheOptions(t *testing.T) {
	for _, name := range []string{"", "orders"} {
		require.Equal(t, name, New[int](Options{Timeout: time.Hour, Name: name}).Name())
		require.Equal(t, name, NewWatermarkList(0, Options{Timeout: time.Hour, Name: name}).Name())
	}
}

// Every method of a list that is the zero value, twice, so that no lock was left held.
func TestZeroList_PanicsInEveryMethodAndHangsInNone(t *testing.T) {
	context := reflect.ValueOf(t.Context())
	for _, zero := range []any{new(WaitingList[int]), new(WatermarkList[int])} {
		list := reflect.ValueOf(zero)
		called := 0
		for i := range list.NumMethod() {
			method, name := list.Method(i), list.Type().Method(i).Name
			if name == "CheckInvariants" || name == "Poison" {
				continue // only there with a build tag, for the tests
			}
			called++
			var args, zeros []reflect.Value
			for p := range method.Type().NumIn() {
				switch in := method.Type().In(p); {
				case method.Type().IsVariadic() && p == method.Type().NumIn()-1:
				case in.Kind() == reflect.Interface && context.Type().Implements(in):
					args = append(args, context)
				case in.Kind() == reflect.Func:
					args = append(args, reflect.MakeFunc(in, func([]reflect.Value) []reflect.Value { panic("called") }))
				case in == reflect.TypeFor[Quorum]():
					args = append(args, reflect.ValueOf(kit.MajorityOf3))
				default:
					args = append(args, reflect.Zero(in))
				}
			}
			for p := range args {
				zeros = append(zeros, reflect.Zero(method.Type().In(p)))
			}
			for _, args := range [][]reflect.Value{args, zeros} {
				require.PanicsWithValue(t, "waitlist: this list was not made by New or NewWatermarkList", func() { method.Call(args) }, "%s.%s", list.Type(), name)
			}
		}
		require.Greater(t, called, 15)
	}
}
