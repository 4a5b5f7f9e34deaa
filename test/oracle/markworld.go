package oracle

import (
	"context"
	"reflect"

	"github.com/waitlist-go/waitlist"
)

// nearIndexes is how many keys name an index near the mark.
const nearIndexes = 74

// indexOf returns the index that an operation names. Most lie a little below the mark or above it. Some are the least
// or the greatest that an I can be. An index that overflows wraps around.
func indexOf[I waitlist.Integer](o op, mark I) I {
	if o.key < nearIndexes {
		return mark - 3 + I(o.key)
	}
	lowest, highest := I(0), ^I(0)
	if highest < 0 {
		lowest = I(1) << (8*reflect.TypeFor[I]().Size() - 1)
		highest = ^lowest
	}
	return []I{lowest, lowest + 1, highest, highest - 1, 0}[o.key-nearIndexes]
}

// heldBy tells what a SetQuorum says that some peers hold: nil, or for each of a few peers an index.
func heldBy[I waitlist.Integer](o op, mark I) map[waitlist.PeerID]I {
	if o.n == 0 {
		return nil
	}
	held := map[waitlist.PeerID]I{}
	for i := range min(o.n, len(peers)) {
		held[peers[(o.peer+i)%len(peers)]] = indexOf(op{key: 2 + (o.key+i)%6}, mark)
	}
	return held
}

// watermarkList makes the list of a world.
func watermarkList[I waitlist.Integer](w *world[I], start I) *waitlist.WatermarkList[I] {
	l := waitlist.NewWatermarkList(start, w.options())
	w.list = l
	w.own = func(o op, r *waiter[I]) (res result[I]) {
		mark := l.Watermark()
		at := indexOf(o, mark)
		switch o.kind {
		case opAdd:
			r.key = at
			res.err = l.Add(at, w.callback(r), w.addOptions(r)...)
		case opWait:
			r.key, r.n = at, max(r.n, 1) // it sends nothing
			return w.waiting(r, func(ctx context.Context, _ func() error) (waitlist.Outcome[I], error) {
				return l.Wait(ctx, at, w.addOptions(r)...)
			})
		case opAdvance:
			res.n = l.Advance(at)
		case opAck:
			res.ack = l.Ack(at, peers[o.peer])
		case opSetQuorum:
			res.n, res.err = l.SetQuorum(rulings[o.rule].quorum, heldBy(o, mark))
		case opAppended:
			l.Appended(at)
		case opBeginTerm:
			l.BeginTerm(at)
		case opTruncate:
			res.n, res.err = l.Truncate(at, reasons[o.err])
		}
		return res
	}
	return l
}
