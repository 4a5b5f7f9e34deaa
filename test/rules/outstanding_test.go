package rules

import (
	"maps"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestOutstanding_YieldsWhatThePeerOwes(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	settled := OnSettled(time.Hour, func(Tally) {})
	for _, key := range []string{"parked", "acked", "nacked", "ended"} {
		require.NoError(t, s.Add(key, kit.MajorityOf3, kit.Ignore[string], Message(key+"!")))
	}
	require.NoError(t, s.Add("settling", kit.MajorityOf3, kit.Ignore[string], Message("settling!"), settled))
	require.NoError(t, s.Add("retained", kit.MajorityOf3, kit.Ignore[string], Message("retained!"), Retain(time.Hour)))
	require.NoError(t, s.Add("no message", kit.MajorityOf3, kit.Ignore[string], Note("a note")))
	require.NoError(t, s.Add("others", kit.MajorityOfOthers, kit.Ignore[string], Message("others!")))
	s.Ack("acked", 3)
	s.Nack("nacked", 3, kit.ErrTest)
	for _, peer := range kit.PeerRange(1, 2) {
		s.AckBatch([]string{"ended", "settling", "retained"}, peer)
	}
	assert.Equal(t, map[string]any{"parked": "parked!", "settling": "settling!"}, maps.Collect(s.Outstanding(3)))

	s.PeerDown(3, kit.ErrTest) // which settles the entry that waited only for it
	assert.Equal(t, []string{"parked"}, outstandingKeys(s.WaitingList, 3))
}

func TestOutstanding_KeepsTheOrderWhileTheClockStandsStill(t *testing.T) {
	n := quick.FullOrShort(5000, 500)
	list := New[int](Options{Clock: NewFakeClock(time.Unix(0, 0))})
	wide := Majority(kit.PeerRange(1, 100)...)
	var want []int
	for i := range n {
		key := i * 7919 % n
		require.NoError(t, list.Add(key, wide, kit.Ignore[int], Message(nil)))
		want = append(want, key)
	}
	want = slices.DeleteFunc(want, func(key int) bool { return key%5 != 0 && list.Complete(key, nil) }) // the others move
	require.Equal(t, want, outstandingKeys(list, 100))
	for key := range list.Outstanding(100) {
		require.Equal(t, want[0], key)
		break
	}

	var got []int
	for key := range list.Outstanding(100) { // the body may change the list, and does not change the snapshot
		list.FailAll(kit.ErrTest)
		require.NoError(t, list.Add(-1, wide, kit.Ignore[int], Message(nil)))
		got = append(got, key)
	}
	require.Equal(t, want, got)
}

func TestOutstanding_HasNoGapBesideConcurrentAdds(t *testing.T) {
	n := quick.FullOrShort(5000, 300)
	list := New[int](Options{Timeout: Forever})
	var adder sync.WaitGroup
	defer adder.Wait()
	adder.Go(func() {
		for key := range n {
			assert.NoError(t, list.Add(key, kit.MajorityOf3, kit.Ignore[int], Message(key)))
		}
	})
	for seen := 0; seen < n && !t.Failed(); runtime.Gosched() {
		keys := outstandingKeys(list, 1)
		if seen = len(keys); seen > 0 {
			require.Equal(t, seen-1, keys[seen-1])
		}
	}
}
