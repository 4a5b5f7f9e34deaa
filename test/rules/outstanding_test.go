package rules

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func owed[K comparable](list *WaitingList[K], peer PeerID) (keys []K) {
	for key := range list.Outstanding(peer) {
		keys = append(keys, key)
	}
	return keys
}

func TestOutstanding_YieldsWhatThePeerOwes(t *testing.T) {
	s := NewStage(Options{})
	settled := OnSettled(time.Hour, func(Tally) {})
	for _, key := range []string{"parked", "acked", "nacked", "ended"} {
		require.NoError(t, s.Add(key, OfThree, Ignore[string], Message(key+"!")))
	}
	require.NoError(t, s.Add("settling", OfThree, Ignore[string], Message("settling!"), settled))
	require.NoError(t, s.Add("retained", OfThree, Ignore[string], Message("retained!"), Retain(time.Hour)))
	require.NoError(t, s.Add("no message", OfThree, Ignore[string], Note("a note")))
	require.NoError(t, s.Add("others", OfOthers, Ignore[string], Message("others!")))
	s.Ack("acked", 3)
	s.Nack("nacked", 3, ErrTest)
	for _, peer := range Span(1, 2) {
		s.AckBatch([]string{"ended", "settling", "retained"}, peer)
	}
	assert.Equal(t, map[string]any{"parked": "parked!", "settling": "settling!"}, maps.Collect(s.Outstanding(3)))

	s.PeerDown(3, ErrTest) // which settles the entry that waited only for it
	assert.Equal(t, []string{"parked"}, owed(s.WaitingList, 3))
}

func TestOutstanding_KeepsTheOrderWhileTheClockStandsStill(t *testing.T) {
	n := Sized(5000, 500)
	list := New[int](Options{Clock: NewFakeClock(time.Unix(0, 0))})
	wide := Majority(Span(1, 100)...)
	var want []int
	for i := range n {
		key := i * 7919 % n
		require.NoError(t, list.Add(key, wide, Ignore[int], Message(nil)))
		want = append(want, key)
	}
	want = slices.DeleteFunc(want, func(key int) bool { return key%5 != 0 && list.Complete(key, nil) }) // the others move
	require.Equal(t, want, owed(list, 100))
	for key := range list.Outstanding(100) {
		require.Equal(t, want[0], key)
		break
	}

	var got []int
	for key := range list.Outstanding(100) { // the body may change the list, and does not change the snapshot
		list.FailAll(ErrTest)
		require.NoError(t, list.Add(-1, wide, Ignore[int], Message(nil)))
		got = append(got, key)
	}
	require.Equal(t, want, got)
}

func TestOutstanding_HasNoGapBesideConcurrentAdds(t *testing.T) {
	n := Sized(5000, 300)
	list := New[int](Options{Timeout: Forever})
	var adder sync.WaitGroup
	defer adder.Wait()
	adder.Go(func() {
		for key := range n {
			assert.NoError(t, list.Add(key, OfThree, Ignore[int], Message(key)))
		}
	})
	for seen := 0; seen < n && !t.Failed(); runtime.Gosched() {
		keys := owed(list, 1)
		if seen = len(keys); seen > 0 {
			require.Equal(t, seen-1, keys[seen-1])
		}
	}
}

func TestMessage_IsNeverShownAndNotRetained(t *testing.T) {
	s := NewStage(Options{})
	secret := &[64]string{"secret"}
	kept := weak.Make(secret)
	require.NoError(t, s.Add("k", OfThree, Ignore[string], Message(secret), Retain(time.Hour)))
	parked, _ := s.Get("k")
	text, err := json.Marshal(parked)
	require.NoError(t, err)
	assert.NotContains(t, fmt.Sprint(string(text), parked, parked.LogValue()), "secret")

	runtime.GC()
	require.NotNil(t, kept.Value())
	s.Complete("k", nil)
	runtime.GC()
	assert.Nil(t, kept.Value())
	assert.True(t, s.Has("k"))
}

func TestMessage_JoinAndWatermarkListRejectIt(t *testing.T) {
	log := NewWatermarkList(0, Options{Timeout: time.Hour})
	_, err := log.Wait(context.Background(), 1, Message(1))
	for _, err := range []error{err, log.Add(1, Ignore[int], Message(1)), New[int](Options{Timeout: time.Hour}).Join(1, Ignore[int], Message(1))} {
		assert.ErrorIs(t, err, ErrInvalidOption)
		assert.ErrorContains(t, err, "Message")
	}
}
