package oracle

import (
	"context"
	"reflect"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// nearIndexes is how many keys name an index near the watermark.
const nearIndexes = 74

// indexOf returns the index that an operation names. Most lie a little below the watermark or above it. Some are the least
// or the greatest that an I can be. An index that overflows wraps around.
func indexOf[I waitlist.Integer](o op, watermark I) I {
	if o.key < nearIndexes {
		return watermark - 3 + I(o.key)
	}
	lowest, highest := I(0), ^I(0)
	if highest < 0 {
		lowest = I(1) << (8*reflect.TypeFor[I]().Size() - 1)
		highest = ^lowest
	}
	return []I{lowest, lowest + 1, highest, highest - 1, 0}[o.key-nearIndexes]
}

// matchOf returns the match argument of SetQuorum.
func matchOf[I waitlist.Integer](o op, watermark I) map[waitlist.PeerID]I {
	if o.n == 0 {
		return nil
	}
	held := map[waitlist.PeerID]I{}
	for i := range min(o.n, len(peers)) {
		held[peers[(o.peer+i)%len(peers)]] = indexOf(op{key: 2 + (o.key+i)%6}, watermark)
	}
	return held
}

// watermarkList makes the list of a driver, and returns it with its feeds.
func watermarkList[I waitlist.Integer](d *driver[I], start I) (*waitlist.WatermarkList[I], *feedDriver[I]) {
	l := waitlist.NewWatermarkList(start, d.options())
	d.list = l
	feeds := &feedDriver[I]{list: l, open: map[waitlist.PeerID]seam.Feed[I]{}, replaced: map[waitlist.PeerID]seam.Feed[I]{}}
	d.performSpecific = func(o op, r *request[I]) (res result[I]) {
		watermark := l.Watermark()
		at := indexOf(o, watermark)
		switch o.kind {
		case opAdd:
			r.key = at
			res.err = l.Add(at, d.callback(r), d.addOptions(r)...)
		case opWait:
			r.key, r.n = at, max(r.n, waitNestsWhileBlocked) // it sends nothing
			return d.performWait(r, func(ctx context.Context, _ func() error) (waitlist.Outcome[I], error) {
				return l.Wait(ctx, at, d.addOptions(r)...)
			})
		case opAdvance:
			res.n = l.Advance(at)
		case opAck:
			res.ack = l.Ack(at, peers[o.peer])
		case opSetQuorum:
			res.n, res.err = l.SetQuorum(quorums[o.quorum].real, matchOf(o, watermark))
		case opAppended:
			l.Appended(at)
		case opBeginTerm:
			l.BeginTerm(at)
		case opTruncate:
			res.n, res.err = l.Truncate(at, reasons[o.err])
		case opReport:
			res.ok = feeds.report(peers[o.peer], at)
		case opWithdraw:
			feeds.of(peers[o.peer]).Withdraw(at)
		case opCloseFeed:
			feeds.close(peers[o.peer], o.n == 1)
		case opReplaceFeed:
			feeds.replace(peers[o.peer], o.n == 1)
		case opFinishReplaced:
			feeds.finishReplaced(peers[o.peer], at, o.n == 1)
		}
		return res
	}
	return l, feeds
}
