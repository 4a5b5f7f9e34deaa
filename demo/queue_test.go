package main

import (
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func smallBox(limit int) *outbox[op] {
	return newOutbox(limit, func(buf []byte, items []op) ([]byte, int) {
		n := fit(items, maxBatch)
		return appendOps(buf, kindStore, items[:n]), n
	})
}

func TestOutbox_GivesBackWhatDoesNotFit(t *testing.T) {
	one := op{id: 1, key: strings.Repeat("k", 60)} // of weight 100
	for limit, fits := range map[int]int{0: 0, 99: 0, 100: 1, 101: 1, 299: 2, 300: 3, 1000: 5} {
		box := smallBox(limit)
		refused := box.put(one, one, one, one, one)
		assert.Len(t, refused, 5-fits, "limit %d", limit)
		assert.Len(t, box.items, fits)
		assert.Equal(t, 100*fits, box.bytes)
	}
}

func TestOutbox_KeepsOrderAcrossARefusal(t *testing.T) {
	box := smallBox(200)
	large, small := op{id: 1, key: strings.Repeat("k", 161)}, op{id: 2}
	assert.Equal(t, []op{large, small}, box.put(large, small), "what follows does not overtake")
	assert.Empty(t, box.put(small))
}

func TestOutbox_HasRoomAgainForWhatItHasSent(t *testing.T) {
	box := smallBox(1000)
	for range 1000 {
		require.Empty(t, box.put(op{key: strings.Repeat("k", 900)}))
		require.NotEmpty(t, box.next(nil))
		require.Zero(t, box.bytes)
	}
	assert.Empty(t, box.next(nil))
	assert.Nil(t, box.items, "an empty box holds no memory")
}

// A pump takes frames out of the queue to delay them. They count as well.
func TestPump_DelaysNoMoreThanItMayHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		box := smallBox(64 << 20)
		large := op{key: strings.Repeat("k", maxOp)}
		for range 1000 {
			require.Empty(t, box.put(large))
		}
		stop, gone := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(gone)
			_ = pump(near, box, faults{delay: 1000 * time.Hour}, stop)
			near.Close()
		}()
		synctest.Wait() // the pump sleeps
		taken := 1000 - box.Len()
		assert.LessOrEqual(t, taken*maxOp, maxDelayed+maxBatchBytes)
		assert.GreaterOrEqual(t, taken*maxOp, maxDelayed/2)
		close(stop)
		<-gone
	})
}
