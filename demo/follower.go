package main

import (
	"fmt"
	"net"
)

// frameVerdicts sends as one batch what may go together. Of log indexes only
// the highest is worth sending, as it speaks for those below.
func frameVerdicts(buf []byte, items []verdict, most int) ([]byte, int) {
	k := items[0].kind
	var ids []uint64
	n := 0
	for ; n < len(items) && items[n].kind == k; n++ {
		if k == kindAppended {
			ids = append(ids[:0], items[n].id)
		} else if ids = append(ids, items[n].id); len(ids) == most {
			n++
			break
		}
	}
	return appendIDs(buf, k, ids...), n
}

// follow stores what a leader sends, and tells it so.
func (n *node) follow(c net.Conn, in *frameReader) error {
	out := newOutbox(n.ackBytes, func(buf []byte, items []verdict) ([]byte, int) {
		return frameVerdicts(buf, items, n.faults.batch())
	})
	return converse(c, in, out, n.faults, func(k kind, body []byte) error {
		verdicts, err := n.obey(k, body)
		if err == nil && len(out.put(verdicts...)) > 0 {
			err = errQueueFull // the leader does not read; it will dial again
		}
		return err
	})
}

// obey does what a frame of a leader says.
func (n *node) obey(k kind, body []byte) ([]verdict, error) {
	switch k {
	case kindStore, kindHint:
		ops, err := decodeOps(body)
		if err != nil {
			return nil, err
		}
		verdicts := make([]verdict, len(ops))
		for i, o := range ops {
			switch {
			case n.store.put(o) != nil:
				verdicts[i] = verdict{kind: kindRefused, id: o.id}
			case k == kindHint:
				verdicts[i] = verdict{kind: kindHinted, id: o.id}
			default:
				verdicts[i] = verdict{kind: kindStored, id: o.id}
			}
		}
		return verdicts, nil
	case kindAppend:
		ops, err := decodeOps(body)
		if err != nil {
			return nil, err
		}
		return []verdict{{kind: kindAppended, id: n.store.extend(ops)}}, nil
	case kindSkip:
		ids, err := decodeIDs(body)
		if err != nil || len(ids) != 1 {
			return nil, errMalformed
		}
		return []verdict{{kind: kindAppended, id: n.store.skip(ids[0])}}, nil
	}
	return nil, fmt.Errorf("%w: kind %d from a leader", errMalformed, k)
}
