package wire

import (
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// pumped sends frames with the ids 1 to n through the faults and returns the
// ids that arrive.
func pumped(t *testing.T, n uint64, f Faults) (ids []uint64) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		box := NewOutbox(OutboxBytes, func(buf []byte, items []Response) ([]byte, int) {
			return AppendIDs(buf, KindStored, items[0].ID), 1
		})
		for id := uint64(1); id <= n; id++ {
			require.Empty(t, box.Put(Response{Kind: KindStored, ID: id}))
		}
		stop, gone := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(gone)
			assert.NoError(t, pump(near, box, f, stop))
			near.Close()
		}()
		go func() {
			time.Sleep(time.Minute) // of the bubble
			close(stop)
		}()
		in := NewFrameReader(far)
		for {
			_, body, err := in.Next()
			if err != nil {
				break
			}
			got, err := DecodeIDs(body)
			require.NoError(t, err)
			ids = append(ids, got...)
		}
		<-gone
	})
	return ids
}

func TestPumpKeepsOrderWithoutFaults(t *testing.T) {
	ids := pumped(t, 1000, Faults{})
	require.Len(t, ids, 1000)
	assert.True(t, slices.IsSorted(ids))
}

func TestPumpDropsAndDuplicatesAtTheConfiguredRates(t *testing.T) {
	assert.Empty(t, pumped(t, 1000, Faults{Drop: 1}))
	assert.Len(t, pumped(t, 1000, Faults{Duplicate: 1}), 2000)
	assert.InDelta(t, 5000, len(pumped(t, 10000, Faults{Drop: 0.5})), 500)
	assert.InDelta(t, 15000, len(pumped(t, 10000, Faults{Duplicate: 0.5})), 500)
}

func TestPumpDelaysSoThatFramesOvertakeAndNoneIsLost(t *testing.T) {
	ids := pumped(t, 1000, Faults{Delay: 20 * time.Millisecond})
	assert.False(t, slices.IsSorted(ids))
	slices.Sort(ids)
	require.Len(t, slices.Compact(ids), 1000)
}
