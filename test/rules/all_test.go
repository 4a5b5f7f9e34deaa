package rules

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// showsUndecided checks that no entry is shown with answers that would have ended it. All makes its snapshots from
// copies, while others go on.
func showsUndecided[K comparable](t *testing.T, list List[K], inside func()) {
	for p := range list.All() {
		acked, refused := slices.Collect(p.Tally.Acked()), []PeerID(nil)
		for peer := range p.Tally.Refused() {
			refused = append(refused, peer)
		}
		if !assert.Equal(t, Undecided, p.Tally.Quorum().Verdict(acked, refused), "%v: %v", p.Key, p.Tally) {
			return
		}
		inside()
	}
}

// manyPeers returns peers from 1 on, more than an entry has bits for.
func manyPeers() (peers []PeerID) {
	for peer := range PeerID(70) {
		peers = append(peers, peer+1)
	}
	return peers
}

func TestAll_OfAWatermarkListShowsOneMoment(t *testing.T) {
	list := NewWatermarkList(0, Options{Timeout: Forever})
	rules := []Quorum{Majority(1, 2, 3), All(manyPeers()...), Majority(2, 3, 4, 5)}
	_, err := list.SetQuorum(rules[0], nil)
	require.NoError(t, err)
	last := 0
	write := func() {
		for range 20 {
			last++
			assert.NoError(t, list.Add(last, Ignore, Note(last)))
			assert.NoError(t, list.Add(last, Ignore))
			list.Ack(last-last%7, PeerID(1+last%5))
		}
		_, err := list.SetQuorum(rules[last/20%3], nil)
		assert.NoError(t, err)
	}
	look := func() { showsUndecided(t, list, func() {}) }
	Collide(Sized(4000, 15), func() {}, func() {}, write, look)
	Audit(t, list)
}

func TestAll_OfAWaitingListShowsWhatWasParked(t *testing.T) {
	list := New[int](Options{Timeout: Forever, Shards: 2})
	rules := []Quorum{Majority(1, 2, 3), All(manyPeers()...), All(2, 3)}
	var last atomic.Int64
	write := func() {
		for range 20 {
			key := int(last.Add(1))
			assert.NoError(t, list.Add(key, rules[key%3], Ignore))
			list.Ack(key-key%7, PeerID(1+key%3))
			list.Nack(key-key%5, 3, nil)
			_, err := list.SetQuorum(key-key%11, rules[key%2])
			assert.NoError(t, err)
		}
	}
	look := func() {
		showsUndecided(t, list, func() {
			for p := range list.All() { // also inside its own loop, and broken off
				list.Fail(p.Key, nil)
				break
			}
		})
	}
	Collide(Sized(1000, 15), func() {}, func() {}, write, look)
	Audit(t, list)
}

func TestAll_ShowsWhoWasDownWhenItLooked(t *testing.T) {
	list := New[int](Options{Timeout: time.Hour, Shards: 1})
	for key := range 10 {
		require.NoError(t, list.Add(key, OfThree, Ignore))
	}
	list.PeerDown(2, nil)
	for p := range list.All() {
		list.PeerUp(2)
		require.Equal(t, []PeerID{1, 3}, slices.Collect(p.Tally.Missing()))
	}
}
