package rules

import (
	"math"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// postSized adds a request of each size. Keys and messages count up from 1.
func postSized(t *testing.T, l *WaitingList[int], sizes ...int) {
	for i, size := range sizes {
		require.NoError(t, l.Add(i+1, OfThree, Ignore[int], SizedMessage(i+1, size)))
	}
}

func TestOutbox_BatchStaysWithinMaxBatchBytes(t *testing.T) {
	const mib = 1 << 20
	for name, opts := range map[string]Options{"start": {}, "queue": {}, "catch-up": {MaxBacklogBytes: 1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](opts)
				defer l.Close()
				var s *sender[int]
				if name != "start" {
					s = stalledSender[int](t, l)
				}
				postSized(t, l, mib, mib, 0, 1, 2*mib, mib, mib+1)
				if name == "start" {
					s = startSender[int](t, l, 3)
				}
				for _, want := range [][]int{{1, 2, 3}, {4}, {5}, {6}, {7}, nil} {
					assert.Equal(t, want, s.next())
				}
			})
		})
	}
}

func TestOutbox_SumOfSizesDoesNotOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{MaxBatchBytes: math.MaxInt, MaxBacklogBytes: math.MaxInt})
		defer l.Close()
		s := stalledSender[int](t, l)
		postSized(t, l, math.MaxInt, math.MaxInt)
		assert.Equal(t, []int{1}, s.next())
		assert.Equal(t, []int{2}, s.next())
	})
}

func TestOutbox_BacklogStaysWithinMaxBacklogBytes(t *testing.T) {
	for name, c := range map[string]struct{ sizes, want []int }{
		"at the limit":         {[]int{4, 6}, []int{1, 2}},
		"beyond it":            {[]int{4, 6, 1}, nil},
		"room for one message": {[]int{100}, []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](Options{MaxBacklogBytes: 10})
				defer l.Close()
				s := stalledSender[int](t, l)
				postSized(t, l, c.sizes...)
				ackByOthers(l, 1, 2, 3)
				assert.Equal(t, c.want, s.drain())
			})
		})
	}
}

func TestSizedMessage_LargerThanABatchIsRejected(t *testing.T) {
	l := New[int](Options{MaxBatchBytes: 1000})
	defer l.Close()
	tooLarge := SizedMessage("v", 1001)
	_, joinErr := l.AddOrJoin(1, OfThree, Ignore[int], tooLarge)
	_, waitErr := l.Wait(t.Context(), 1, OfThree, nil, tooLarge)
	for _, err := range []error{l.Add(1, OfThree, Ignore[int], tooLarge), joinErr, waitErr} {
		assert.ErrorIs(t, err, ErrTooLarge)
		assert.ErrorIs(t, err, ErrNotParked)
		assert.EqualError(t, err, "waitlist: not parked: message is too large: 1001 bytes, and MaxBatchBytes is 1000")
	}
	assert.Equal(t, Stats{Refused: 3}, l.Stats())
	assert.NoError(t, l.Add(1, OfThree, Ignore[int], SizedMessage("v", 1000)))
	assert.NoError(t, l.Add(2, OfThree, Ignore[int], tooLarge, Message("v")), "the last message counts")
}

func TestSizedMessage_NegativeSizeOrLimitIsInvalid(t *testing.T) {
	err := New[int](Options{}).Add(1, OfThree, Ignore[int], SizedMessage("v", -1))
	assert.ErrorIs(t, err, ErrInvalidOption)
	assert.ErrorContains(t, err, "SizedMessage: the size is negative")
	assert.PanicsWithValue(t, "waitlist: Options.MaxBatchBytes is negative: -1", func() { New[int](Options{MaxBatchBytes: -1}) })
	assert.PanicsWithValue(t, "waitlist: Options.MaxBacklogBytes is negative: -1", func() { New[int](Options{MaxBacklogBytes: -1}) })
}
