package waitlist_test

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// ownerLog is a seam.Owner that notes its calls.
type ownerLog []string

func (o *ownerLog) PeerDown(uint64, error) bool { *o = append(*o, "down"); return false }
func (o *ownerLog) Ended(end uint8, _ error)    { *o = append(*o, waitlist.End(end).String()) }
func (o *ownerLog) Settled()                    { *o = append(*o, "settled") }

func TestSeam_OwnerDecidesItsEntry(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	list := waitlist.New[uint64](waitlist.Options{Clock: clock, Capacity: 1})
	engine, quorum := seam.Own(list, nil), waitlist.AtLeast(1, 1, 2, 3)
	rule, err := seam.Rule(&quorum)
	require.NoError(t, err)
	var first, second ownerLog
	_, err = engine.Park(1, rule, []uint64{0b100}, &first)
	require.NoError(t, err)

	engine.Record(1, 1, nil)
	parked, ok := list.Get(1)
	require.True(t, ok, "the list does not judge responses")
	assert.Equal(t, []waitlist.PeerID{2}, slices.Collect(parked.Tally.Missing()))
	list.PeerDown(1, io.EOF) // has responded
	list.PeerDown(2, io.EOF)
	_, err = engine.Park(2, rule, nil, &second)
	assert.Same(t, waitlist.ErrFull, err)

	assert.True(t, engine.End(1, uint8(waitlist.EndReached), 1, nil, false))
	assert.False(t, engine.End(1, uint8(waitlist.EndCanceled), 0, nil, false))
	assert.Equal(t, ownerLog{"down", waitlist.EndReached.String()}, first)
	_, err = engine.Park(2, rule, nil, &second)
	require.NoError(t, err, "a settling entry uses no capacity")

	clock.Advance(engine.Timeout())
	assert.Equal(t, ownerLog{"settled"}, first[2:])
	assert.Equal(t, ownerLog{waitlist.EndTimedOut.String(), "settled"}, second)
}
