package watchtest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/raftwait"
)

// Raft has an adapter watch a host with that many logs. Each log serves a write and a read. One log
// then loses its leader, rejects a write, and stays without a leader for 90 seconds.
func Raft(t *testing.T, logs int, instrument func(waitlist.Options) waitlist.Options, watch func(*waitlist.WaitingList[uint64])) {
	clock := waitlist.NewFakeClock(time.Unix(1000, 0))
	host := raftwait.NewHost[int](raftwait.Options{Clock: clock, Instrument: instrument})
	t.Cleanup(func() { require.NoError(t, host.Close()) })
	for _, list := range host.Lists() {
		watch(list)
	}
	var log *raftwait.Log[int]
	apply := func(_ context.Context, id uint64) error {
		log.Complete(id, 0)
		return nil
	}
	for i := range logs {
		log = host.Open(fmt.Sprint("shard-", i), 1, 1)
		log.Observe(raftwait.State{Term: 1, Leader: 1, Commit: 1})
		_, err := log.Propose(t.Context(), apply)
		require.NoError(t, err)
		require.NoError(t, log.Read(t.Context(), func(id uint64) { log.ReadIndex(id, 1) }))
	}
	log.Observe(raftwait.State{Term: 2, Commit: 1})
	_, err := log.Propose(t.Context(), apply)
	require.ErrorIs(t, err, raftwait.ErrNoLeader)
	clock.Advance(90 * time.Second)
}
