package rules

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestMessage_IsNotShownInSnapshotsOrKeptByRetain(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	secret := &[64]string{"secret"}
	kept := weak.Make(secret)
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore[string], Message(secret), Retain(time.Hour)))
	parked, _ := f.Get("k")
	text, err := json.Marshal(parked)
	require.NoError(t, err)
	assert.NotContains(t, fmt.Sprint(string(text), parked, parked.LogValue()), "secret")

	runtime.GC()
	require.NotNil(t, kept.Value())
	f.Complete("k", nil)
	runtime.GC()
	assert.Nil(t, kept.Value())
	assert.True(t, f.Has("k"))
}

func TestMessage_IsRejectedByJoinAndByWatermarkList(t *testing.T) {
	log := NewWatermarkList(0, Options{Timeout: time.Hour})
	_, err := log.Wait(context.Background(), 1, Message(1))
	for _, err := range []error{err, log.Add(1, kit.Ignore[int], Message(1)), New[int](Options{Timeout: time.Hour}).Join(1, kit.Ignore[int], Message(1))} {
		assert.ErrorIs(t, err, ErrInvalidOption)
		assert.ErrorContains(t, err, "Message")
	}
}

func TestSizedMessage_LargerThanABatchIsRejected(t *testing.T) {
	l := New[int](Options{MaxBatchBytes: 1000})
	defer l.Close()
	tooLarge := SizedMessage("v", 1001)
	_, joinErr := l.AddOrJoin(1, kit.MajorityOf3, kit.Ignore[int], tooLarge)
	_, waitErr := l.Wait(t.Context(), 1, kit.MajorityOf3, nil, tooLarge)
	for _, err := range []error{l.Add(1, kit.MajorityOf3, kit.Ignore[int], tooLarge), joinErr, waitErr} {
		assert.ErrorIs(t, err, ErrTooLarge)
		assert.ErrorIs(t, err, ErrNotParked)
		assert.EqualError(t, err, "waitlist: not parked: message is too large: 1001 bytes, and MaxBatchBytes is 1000")
	}
	assert.Equal(t, Stats{Refused: 3}, l.Stats())
	assert.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore[int], SizedMessage("v", 1000)))
	assert.NoError(t, l.Add(2, kit.MajorityOf3, kit.Ignore[int], tooLarge, Message("v")),
		"only the last message option must apply")
}

func TestSizedMessage_NegativeSizeOrLimitIsInvalid(t *testing.T) {
	err := New[int](Options{}).Add(1, kit.MajorityOf3, kit.Ignore[int], SizedMessage("v", -1))
	assert.ErrorIs(t, err, ErrInvalidOption)
	assert.ErrorContains(t, err, "SizedMessage: the size is negative")
	assert.PanicsWithValue(t, "waitlist: Options.MaxBatchBytes is negative: -1", func() { New[int](Options{MaxBatchBytes: -1}) })
	assert.PanicsWithValue(t, "waitlist: Options.MaxBacklogBytes is negative: -1", func() { New[int](Options{MaxBacklogBytes: -1}) })
}
