package waitlist_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestOptions_ThatMakeNoSenseNameTheirField(t *testing.T) {
	for field, opts := range map[string]Options{
		"Timeout":       {Timeout: -1},
		"SweepInterval": {SweepInterval: -time.Hour},
		"Capacity":      {Capacity: -1},
		"Shards":        {Shards: -1, Name: "orders"},
	} {
		for name, build := range map[string]func(){
			"New":              func() { New[int](opts) },
			"NewWatermarkList": func() { NewWatermarkList[int](0, opts) },
		} {
			func() {
				defer func() {
					complaint := recover()
					require.Contains(t, complaint, "Options."+field+" is negative", name)
					require.Contains(t, complaint, opts.Name)
				}()
				build()
				t.Errorf("%s took a negative %s", name, field)
			}()
		}
	}
}

func TestOptions_ShardsAreRoundedUpToAPowerOfTwo(t *testing.T) {
	for given, want := range map[int]int{0: 128, 1: 1, 2: 2, 3: 4, 4: 4, 5: 8, 127: 128, 128: 128, 129: 256, math.MaxInt: MaxShards} {
		l := New[int](Options{Shards: given})
		require.Equal(t, want, NumShards(l), "%d", given)
		used := map[any]bool{}
		for key := range min(64*want, 1<<14) {
			used[ShardOf(l, key)] = true
		}
		require.Greater(t, 2*len(used), min(want, 1<<14), "each has its share of the keys")
		require.NoError(t, l.Add(1, Majority(1), Ignore))
		require.Equal(t, AckDecided, l.Ack(1, 1))
		Audit(t, l)
		require.NoError(t, l.Close())
	}
}

func TestOptions_ZeroIsReadyToUse(t *testing.T) {
	l := New[int](Options{})
	defer l.Close()
	before := time.Now()
	require.NoError(t, l.Add(1, OfThree, Ignore))
	p, _ := l.Get(1)
	require.Equal(t, 10*time.Second, p.Deadline.Sub(p.Since), "the default timeout")
	require.WithinRange(t, p.Since, before, time.Now())
}

func TestAddOptions_TheLastOfAKindCountsAndSessionsAddUp(t *testing.T) {
	var a, b Session
	l := New[int](Options{Timeout: time.Minute})
	defer l.Close()
	timeout := func(key int, opts ...AddOption) time.Duration {
		require.NoError(t, l.Add(key, OfThree, Ignore, opts...))
		p, _ := l.Get(key)
		return p.Deadline.Sub(p.Since)
	}
	require.Equal(t, time.Minute, timeout(1, InSession(&a)))
	require.Equal(t, time.Hour, timeout(2, Timeout(time.Second), InSession(&a), Timeout(time.Hour), InSession(&b)))
	require.Equal(t, time.Second, timeout(3, Timeout(-1), InSession(&b), Timeout(time.Second), InSession(nil)))
	require.Equal(t, 2, a.Len())
	require.Equal(t, 2, b.Len())
	require.Equal(t, time.Minute, timeout(4, InSession(&a), InSession(&a)))
	require.Equal(t, 3, a.Len(), "the same one twice is once")
	require.Equal(t, time.Minute, timeout(5, InSession(&a), InSession(&b), InSession(&b)))
	require.Equal(t, 3, b.Len())
}

func TestAddOptions_TheZeroOneSetsNothing(t *testing.T) {
	l := New[int](Options{})
	require.NoError(t, l.Add(0, Majority(1), Ignore, AddOption{}, Timeout(time.Second)))
	require.Zero(t, EntriesWithExtras(l), "neither takes memory")
	var s Session
	opts := make([]AddOption, 2)
	opts[0] = InSession(&s)
	require.NoError(t, l.Add(1, Majority(1), Ignore, opts...))
	require.Equal(t, 1, s.Len())
}
