package main

import (
	"context"
	"time"

	"github.com/waitlist-go/waitlist"
)

// marks is the life of a WatermarkList.
type marks struct {
	*life[int64]
	list *waitlist.WatermarkList[int64]
}

func newMarks(w *world, d dice) *marks {
	l := &marks{life: newLife[int64](w, d, "WatermarkList")}
	l.list = waitlist.NewWatermarkList(int64(0), l.listOptions())
	l.life.list, l.life.act, l.life.probe = l.list, l.act, l.parkOne
	return l
}

func (l *marks) act(d dice) {
	mark := l.list.Watermark()
	switch n := d.IntN(100); {
	case n < 50:
		l.add(d, mark+int64(d.IntN(200))-5)
	case n < 52:
		l.wait(d, mark+int64(d.IntN(20)))
	case n < 60:
		l.list.Advance(mark + int64(d.IntN(20)))
	case n < 90:
		l.list.Ack(mark+int64(d.IntN(20)), waitlist.PeerID(1+d.IntN(5)))
	case n < 94:
		l.changes(d, mark)
	default:
		l.onBoth(d)
	}
}

// changes makes the calls that come with another leader, or other members.
func (l *marks) changes(d dice, mark int64) {
	switch d.IntN(4) {
	case 0:
		_, _ = l.list.SetQuorum(rules[d.IntN(len(rules))], map[waitlist.PeerID]int64{4: mark, 5: mark + 3})
	case 1:
		l.list.Appended(mark + int64(d.IntN(100)))
	case 2:
		l.list.BeginTerm(mark + 1)
	case 3:
		l.does(waitlist.EndTruncated, func(c *claim) int {
			ended, _ := l.list.Truncate(mark+int64(d.IntN(200)), c)
			return ended
		})
	}
}

func (l *marks) add(d dice, index int64) {
	r := &request{ledger: &l.ledger}
	defer r.left()
	opts := l.options(d, r, false)
	r.returned(l.list.Add(index, l.callback(d, r), opts...))
}

// parkOne uses an index that nobody else does.
func (l *marks) parkOne(r *request) error {
	index := l.list.Watermark() + 1_000_000
	err := l.list.Add(index, func(out waitlist.Outcome[int64]) { r.ended(out.End, out.Err, out.Value, out.Tally) })
	r.returned(err)
	l.does(waitlist.EndTruncated, func(c *claim) int {
		ended, _ := l.list.Truncate(index, c)
		return ended
	})
	return err
}

func (l *marks) wait(d dice, index int64) {
	r := &request{ledger: &l.ledger, isWait: true}
	defer r.left()
	opts := l.options(d, r, false)
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(d.IntN(int(time.Millisecond))))
	defer cancel()
	out, err := l.list.Wait(ctx, index, opts...)
	r.waited(out.End, err, out.Value, out.Tally)
}
