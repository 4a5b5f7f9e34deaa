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
		require.Equal(t, 10*time.Second, p.Deadline.Sub(p.Since), "the default timeout must be 10 seconds")
		require.WithinRange(t, p.Since, before, time.Now())
	})
}

func TestName_ReturnsTheConfiguredName(t *testing.T) {
	for _, name := range []string{"", "orders"} {
		require.Equal(t, name, New[int](Options{Timeout: time.Hour, Name: name}).Name())
		require.Equal(t, name, NewWatermarkList(0, Options{Timeout: time.Hour, Name: name}).Name())
	}
}

// Each method is called twice, so the test hangs if the first panic leaves a lock held.
func TestLists_EveryMethodOfAnUninitializedListPanics(t *testing.T) {
	context := reflect.ValueOf(t.Context())
	for _, zero := range []any{new(WaitingList[int]), new(WatermarkList[int])} {
		list := reflect.ValueOf(zero)
		called := 0
		for i := range list.NumMethod() {
			method, name := list.Method(i), list.Type().Method(i).Name
			if name == "CheckInvariants" || name == "Poison" {
				continue // These are test hooks, which exist only with a build tag.
			}
			called++
			var args, zeros []reflect.Value
			for p := range method.Type().NumIn() {
				switch in := method.Type().In(p); {
				case method.Type().IsVariadic() && p == method.Type().NumIn()-1:
				case in.Kind() == reflect.Interface && context.Type().Implements(in):
					args = append(args, context)
				case in.Kind() == reflect.Func:
					args = append(args, reflect.MakeFunc(in, func([]reflect.Value) []reflect.Value { panic("an uninitialized list called its function argument") }))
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
