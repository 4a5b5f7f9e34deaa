package waitlist_test

// The contract in short. Package test/rules has the rest.

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestMain(m *testing.M) { kit.Main(m) }

var twoOfThree = waitlist.Majority(1, 2, 3)

// outcomes records the calls of a callback.
type outcomes []waitlist.Outcome[int]

func (o *outcomes) record(out waitlist.Outcome[int]) { *o = append(*o, out) }

func TestQuorumEndsARequestOnceAndTellsWhoAcked(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever})
	defer list.Close()
	var got outcomes
	require.NoError(t, list.Add(42, twoOfThree, got.record))

	assert.Equal(t, waitlist.AckCounted, list.Ack(42, 1))
	assert.Equal(t, waitlist.AckDuplicate, list.Ack(42, 1))
	assert.Equal(t, waitlist.AckNotMember, list.Ack(42, 9))
	require.Empty(t, got)

	assert.Equal(t, waitlist.AckDecided, list.Ack(42, 3))
	assert.Equal(t, waitlist.AckUnknown, list.Ack(42, 2), "too late")
	require.Len(t, got, 1)
	assert.NoError(t, got[0].Err)
	assert.Equal(t, []waitlist.PeerID{1, 3}, slices.Collect(got[0].Tally.Acked()))
}

func TestNacksEndARequestOnceItsQuorumIsOutOfReach(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever})
	defer list.Close()
	var got outcomes
	require.NoError(t, list.Add(42, twoOfThree, got.record))

	diskFull := errors.New("disk full")
	list.Nack(42, 1, diskFull)
	require.Empty(t, got)

	list.Nack(42, 2, diskFull)
	require.Len(t, got, 1)
	assert.ErrorIs(t, got[0].Err, waitlist.ErrUnreachable)
	assert.Equal(t, map[waitlist.PeerID]error{1: diskFull, 2: diskFull}, maps.Collect(got[0].Tally.Refused()))
}

func TestARequestIsRemovedBeforeItsCallbackRuns(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever, Capacity: 1})
	defer list.Close()
	var retry outcomes
	require.NoError(t, list.Add(42, twoOfThree, func(waitlist.Outcome[int]) {
		assert.False(t, list.Has(42))
		assert.NoError(t, list.Add(42, twoOfThree, retry.record), "the key and the capacity are free, and no lock is held")
	}))

	list.Ack(42, 1)
	list.Ack(42, 2)
	assert.True(t, list.Has(42), "the callback has added it again")
	assert.Empty(t, retry)
}

func TestARequestExpiresAtItsDeadline(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Now())
	list := waitlist.New[int](waitlist.Options{Clock: clock, Timeout: time.Second})
	defer list.Close()
	var got outcomes
	require.NoError(t, list.Add(42, twoOfThree, got.record))
	list.Ack(42, 1)

	clock.Advance(time.Second - time.Nanosecond)
	require.Empty(t, got)

	clock.Advance(time.Nanosecond)
	require.Len(t, got, 1)
	assert.ErrorIs(t, got[0].Err, waitlist.ErrTimeout)
	assert.Equal(t, []waitlist.PeerID{2, 3}, slices.Collect(got[0].Tally.Missing()))
	assert.Zero(t, list.Len())
}

func TestAWatermarkCompletesRequestsInIndexOrder(t *testing.T) {
	log := waitlist.NewWatermarkList(0, waitlist.Options{Timeout: waitlist.Forever})
	defer log.Close()
	var got outcomes
	for _, index := range []int{3, 2, 1} {
		require.NoError(t, log.Add(index, got.record))
	}

	log.Advance(2)
	require.Len(t, got, 2)
	assert.Equal(t, []int{1, 2}, []int{got[0].Key, got[1].Key})
}

func TestCloseEndsEveryRequestAndLeaksNothing(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: waitlist.Forever})
	var got outcomes
	require.NoError(t, list.Add(1, twoOfThree, got.record))
	sent, waited := make(chan struct{}), make(chan error)
	go func() {
		_, err := list.Wait(context.Background(), 2, twoOfThree, func() error { close(sent); return nil })
		waited <- err
	}()
	<-sent

	require.NoError(t, list.Close())
	<-list.Done()
	require.Len(t, got, 1)
	assert.ErrorIs(t, got[0].Err, waitlist.ErrClosed)
	assert.ErrorIs(t, <-waited, waitlist.ErrClosed)
	assert.ErrorIs(t, list.Add(3, twoOfThree, got.record), waitlist.ErrClosed)
	assert.NoError(t, kit.Leaks())
}
