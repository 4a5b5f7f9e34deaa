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

func TestOutstanding_YieldsMessagesThatThePeerHasNotRespondedTo(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	settled := OnSettled(time.Hour, func(Tally) {})
	for _, key := range []string{"parked", "acked", "nacked", "ended"} {
		require.NoError(t, f.Add(key, kit.MajorityOf3, kit.Ignore[string], Message(key+"!")))
	}
	require.NoError(t, f.Add("settling", kit.MajorityOf3, kit.Ignore[string], Message("settling!"), settled))
	require.NoError(t, f.Add("retained", kit.MajorityOf3, kit.Ignore[string], Message("retained!"), Retain(time.Hour)))
	require.NoError(t, f.Add("no message", kit.MajorityOf3, kit.Ignore[string], Note("a note")))
	require.NoError(t, f.Add("others", kit.MajorityOfOthers, kit.Ignore[string], Message("others!")))
	f.Ack("acked", 3)
	f.Nack("nacked", 3, kit.ErrTest)
	for _, peer := range kit.PeerRange(1, 2) {
		f.AckBatch([]string{"ended", "settling", "retained"}, peer)
	}
	assert.Equal(t, map[string]any{"parked": "parked!", "settling": "settling!"}, maps.Collect(f.Outstanding(3)))

	f.PeerDown(3, kit.ErrTest) // This settles the entry that was waiting only for peer 3.
	assert.Equal(t, []string{"parked"}, outstandingKeys(f.WaitingList, 3))
}

func TestOutstanding_KeepsTheOrderOfEntriesAddedAtTheSameTime(t *testing.T) {
	n := quick.FullOrShort(5000, 500)
	list := New[int](Options{Clock: NewFakeClock(time.Unix(0, 0))})
	wide := Majority(kit.PeerRange(1, 100)...)
	var want []int
	for i := range n {
		key := i * 7919 % n
		require.NoError(t, list.Add(key, wide, kit.Ignore[int], Message(nil)))
		want = append(want, key)
	}
	// Ending most of the entries moves the remaining ones in memory.
	want = slices.DeleteFunc(want, func(key int) bool { return key%5 != 0 && list.Complete(key, nil) })
	require.Equal(t, want, outstandingKeys(list, 100))
	for key := range list.Outstanding(100) {
		require.Equal(t, want[0], key)
		break
	}

	var got []int
	// The loop runs on a snapshot, so changes that its body makes to the list must not affect it.
	for key := range list.Outstanding(100) {
		list.FailAll(kit.ErrTest)
		require.NoError(t, list.Add(-1, wide, kit.Ignore[int], Message(nil)))
		got = append(got, key)
	}
	require.Equal(t, want, got)
}

func TestOutstanding_SkipsNoEntryDuringConcurrentAdds(t *testing.T) {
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
