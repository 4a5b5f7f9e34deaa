package recipes

import (
	"context"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

// writeID is a message that asks a peer for one turn.
type writeID uint64

func (writeID) size() int { return 8 }

var majorityOfThree = waitlist.Majority(roster.IDs(three...)...)

// startReplicas returns a list whose messages, each a writeID, go to three peers. It serves the
// tests of recipes that wrap a write.
func startReplicas(w *world, opts pipeline.Options) *waitlist.WaitingList[uint64] {
	opts.Logger = quiet
	writes := waitlist.New[uint64](waitlist.Options{Timeout: timeout, Shards: 2})
	peers := pipeline.NewPeers[writeID](writes, opts)
	context.AfterFunc(w.ctx, func() { _ = peers.Shutdown(w.ctx) }) // fails, as it cancels Runs
	for _, name := range three {
		peers.Start(roster.ID(name), func(ctx context.Context) (pipeline.Conn[writeID], error) {
			l, err := dial(ctx, w, name, func(id writeID) writeID {
				w.serve(name)
				return id
			})
			return pipeline.Conn[writeID]{
				Send: func(batch []writeID) (err error) {
					for i := 0; i < len(batch) && err == nil; i++ {
						err = l.Send(batch[i])
					}
					return err
				},
				Recv: func() (answered int, err error) {
					id, err := l.Recv()
					if err != nil {
						return 0, err
					}
					writes.Ack(uint64(id), roster.ID(name))
					return 1, nil
				},
				Close: l.Close,
			}, err
		})
	}
	return writes
}
