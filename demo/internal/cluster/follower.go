package cluster

import (
	"fmt"
	"net"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// frameResponses encodes the leading responses of one kind. Log acks are cumulative, so it sends only the last.
func frameResponses(buf []byte, items []wire.Response, most int) ([]byte, int) {
	k := items[0].Kind
	var ids []uint64
	n := 0
	for ; n < len(items) && items[n].Kind == k; n++ {
		if k == wire.KindAppended {
			ids = append(ids[:0], items[n].ID)
		} else if ids = append(ids, items[n].ID); len(ids) == most {
			n++
			break
		}
	}
	return wire.AppendIDs(buf, k, ids...), n
}

// follow serves a connection from the leader.
func (n *Node) follow(c net.Conn, in *wire.FrameReader) error {
	out := wire.NewOutbox(n.ackBytes, func(buf []byte, items []wire.Response) ([]byte, int) {
		return frameResponses(buf, items, n.Faults.Batch())
	})
	return wire.Serve(c, in, out, n.Faults, func(k wire.Kind, body []byte) error {
		responses, err := n.apply(k, body)
		if err == nil && len(out.Put(responses...)) > 0 {
			err = wire.ErrQueueFull // the leader does not read; it will dial again
		}
		return err
	})
}

// apply applies a frame from the leader to the store.
func (n *Node) apply(k wire.Kind, body []byte) ([]wire.Response, error) {
	switch k {
	case wire.KindStore, wire.KindHint:
		ops, err := wire.DecodeOps(body)
		if err != nil {
			return nil, err
		}
		responses := make([]wire.Response, len(ops))
		for i, o := range ops {
			switch {
			case n.Store.Put(o) != nil:
				responses[i] = wire.Response{Kind: wire.KindNack, ID: o.ID}
			case k == wire.KindHint:
				responses[i] = wire.Response{Kind: wire.KindHinted, ID: o.ID}
			default:
				responses[i] = wire.Response{Kind: wire.KindStored, ID: o.ID}
			}
		}
		return responses, nil
	case wire.KindAppend:
		ops, err := wire.DecodeOps(body)
		if err != nil {
			return nil, err
		}
		return []wire.Response{{Kind: wire.KindAppended, ID: n.Store.Extend(ops)}}, nil
	case wire.KindSkip:
		ids, err := wire.DecodeIDs(body)
		if err != nil || len(ids) != 1 {
			return nil, wire.ErrMalformed
		}
		return []wire.Response{{Kind: wire.KindAppended, ID: n.Store.Skip(ids[0])}}, nil
	}
	return nil, fmt.Errorf("%w: kind %d from a leader", wire.ErrMalformed, k)
}
