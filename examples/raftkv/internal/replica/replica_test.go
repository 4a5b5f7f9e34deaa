//go:build unix

package replica

import (
	"net"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// asker fills the loop's queue when the leader applies its first entry, and then asks for three
// read indexes. It stops the loop at the first response.
type asker struct {
	*Replica
	answered []uint64
}

func (a *asker) Apply(_, _ uint64, _ []byte) error {
	for range maxBatch {
		a.TryDo(func() {})
	}
	for _, id := range []uint64{5, 7, 6} {
		a.AskReadIndex(id)
	}
	return nil
}

func (a *asker) ReadIndexReady(id, _ uint64) {
	a.answered = append(a.answered, id)
	a.Stop(ErrStopped)
}

func (*asker) Observe(_, _, _ uint64) {}

func TestAskReadIndex_PassesOnOnlyTheHighestIDEvenIfTheQueueIsFull(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	r, err := Open(1, t.TempDir(), map[uint64]string{1: l.Addr().String()}, l, 0)
	require.NoError(t, err)
	defer r.WAL.Close()
	defer r.Transport.Close()
	require.NoError(t, r.Raft.Campaign())

	a := &asker{Replica: r}
	require.ErrorIs(t, r.Run(a), ErrStopped)
	assert.Equal(t, []uint64{7}, a.answered)
}
