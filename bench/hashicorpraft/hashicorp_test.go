package hashicorpraft

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	hashicorp "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// noState is a state machine that does nothing.
type noState struct{}

func (noState) Apply(*hashicorp.Log) any { return nil }
func (noState) Snapshot() (hashicorp.FSMSnapshot, error) {
	return nil, hashicorp.ErrNothingNewToSnapshot
}
func (noState) Restore(io.ReadCloser) error { return nil }

// startHashicorp returns a cluster of three with stores in memory, which takes no snapshots. With
// batching, it uses the largest batches that the library allows. MaxRPCsInFlight keeps its default,
// since its godoc says that a deeper pipeline does badly with batches.
func startHashicorp(batching bool) startFunc {
	return func(tb testing.TB, frozen bool) writeFunc {
		var members hashicorp.Configuration
		var transports []*hashicorp.NetworkTransport
		for i := range 3 {
			config := &hashicorp.NetworkTransportConfig{MaxPool: 3, Timeout: time.Minute, Logger: hclog.NewNullLogger()}
			transport, err := hashicorp.NewTCPTransportWithConfig("127.0.0.1:0", nil, config)
			require.NoError(tb, err)
			transports = append(transports, transport)
			members.Servers = append(members.Servers, hashicorp.Server{ID: hashicorp.ServerID(fmt.Sprint(i)), Address: transport.LocalAddr()})
		}
		served := transports
		if frozen {
			served = transports[:2] // the third accepts connections, but no node responds on them
		}

		var nodes []*hashicorp.Raft
		for i, transport := range served {
			config := hashicorp.DefaultConfig()
			config.LocalID, config.LogOutput, config.SnapshotInterval = members.Servers[i].ID, io.Discard, time.Hour
			config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = time.Hour, time.Hour, time.Hour
			if batching {
				config.BatchApplyCh, config.MaxAppendEntries = true, 1024
			}
			store, snapshots := hashicorp.NewInmemStore(), hashicorp.NewDiscardSnapshotStore()
			require.NoError(tb, hashicorp.BootstrapCluster(config, store, store, snapshots, transport, members))
			node, err := hashicorp.NewRaft(config, noState{}, store, store, snapshots, transport)
			require.NoError(tb, err)
			nodes = append(nodes, node)
		}
		tb.Cleanup(func() {
			for _, transport := range transports {
				transport.Close()
			}
			for _, node := range nodes {
				require.NoError(tb, node.Shutdown().Error())
			}
		})
		// With a short timeout, a stall of the machine would depose the leader. So no timeout starts
		// the only election: the second node tells the first to start it.
		first := members.Servers[0]
		elect := &hashicorp.TimeoutNowRequest{RPCHeader: hashicorp.RPCHeader{ProtocolVersion: hashicorp.ProtocolVersionMax}}
		require.NoError(tb, transports[1].TimeoutNow(first.ID, first.Address, elect, new(hashicorp.TimeoutNowResponse)))
		select {
		case <-nodes[0].LeaderCh():
		case <-time.After(time.Minute): // the next election would be an hour away
			tb.Fatal("the first node did not win the election")
		}
		return func(_ context.Context, entry []byte) error { return nodes[0].Apply(entry, 0).Error() }
	}
}
