package wire

import (
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func smallBox(limit int) *Outbox[Op] {
	return NewOutbox(limit, func(buf []byte, items []Op) ([]byte, int) {
		n := Fit(items, MaxBatch)
		return AppendOps(buf, KindStore, items[:n]), n
	})
}

func TestOutbox_RejectsWritesBeyondItsByteLimit(t *testing.T) {
	one := Op{ID: 1, Key: strings.Repeat("k", 60)} // of weight 100
	for limit, fits := range map[int]int{0: 0, 99: 0, 100: 1, 101: 1, 299: 2, 300: 3, 1000: 5} {
		box := smallBox(limit)
		rejected := box.Put(one, one, one, one, one)
		assert.Len(t, rejected, 5-fits, "limit %d", limit)
		assert.Len(t, box.items, fits)
		assert.Equal(t, 100*fits, box.bytes)
	}
}

func TestOutbox_KeepsOrderAcrossARejection(t *testing.T) {
	box := smallBox(200)
	large, small := Op{ID: 1, Key: strings.Repeat("k", 161)}, Op{ID: 2}
	assert.Equal(t, []Op{large, small}, box.Put(large, small), "what follows does not overtake")
	assert.Empty(t, box.Put(small))
}

func TestOutbox_HasRoomAgainForWhatItHasSent(t *testing.T) {
	box := smallBox(1000)
	for range 1000 {
		require.Empty(t, box.Put(Op{Key: strings.Repeat("k", 900)}))
		require.NotEmpty(t, box.Next(nil))
		require.Zero(t, box.bytes)
	}
	assert.Empty(t, box.Next(nil))
	assert.Nil(t, box.items, "an empty box holds no memory")
}

// A pump takes frames out of the queue to delay them, so the queue's limit no longer covers them.
func TestPump_BoundsTheBytesOfDelayedFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		box := smallBox(64 << 20)
		large := Op{Key: strings.Repeat("k", MaxOp)}
		for range 1000 {
			require.Empty(t, box.Put(large))
		}
		stop, gone := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(gone)
			_ = pump(near, box, Faults{Delay: 1000 * time.Hour}, stop)
			near.Close()
		}()
		synctest.Wait() // the pump sleeps
		taken := 1000 - box.Len()
		assert.LessOrEqual(t, taken*MaxOp, maxDelayed+MaxBatchBytes)
		assert.GreaterOrEqual(t, taken*MaxOp, maxDelayed/2)
		close(stop)
		<-gone
	})
}
