package cluster

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestMain(m *testing.M) {
	wire.Patience = 24 * time.Hour
	kit.RunAndCheckLeaks(m)
}

// A leader that sends and does not read must not fill a follower's memory, and no
// ack may vanish without a word: the connection ends, and everything is sent again.
func TestFollower_EndsTheConnectionOfALeaderThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, err := newNode(3, 0, wire.Faults{}, NewStore(0))
		require.NoError(t, err)
		defer n.stop()
		acks := 100_000
		if quick.Enabled() {
			n.ackBytes, acks = n.ackBytes/100, acks/100
		}
		near, far := net.Pipe()
		defer far.Close()
		ended := make(chan error, 1)
		go func() { ended <- n.follow(near, wire.NewFrameReader(near)) }()
		frame := wire.AppendOps(nil, wire.KindStore, make([]wire.Op, acks))
		for sent := 0; ; sent += acks {
			if _, err := far.Write(frame); err != nil {
				assert.Greater(t, (sent+acks)*wire.Response{}.Weight(), n.ackBytes, "not before it is full")
				break
			}
			require.Less(t, sent*wire.Response{}.Weight(), 2*n.ackBytes)
			synctest.Wait() // the follower blocks on its first acks, so its write buffer takes no more out of the queue
		}
		assert.ErrorIs(t, <-ended, wire.ErrQueueFull)
	})
}
