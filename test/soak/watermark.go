package main

import (
	"context"
	"time"

	"github.com/waitlist-go/waitlist"
)

// A watermarkDriver is the driver of a WatermarkList.
type watermarkDriver struct {
	*driver[int64]
	list *waitlist.WatermarkList[int64]
}

func newWatermarkDriver(s *shared, rng random) *watermarkDriver {
	l := &watermarkDriver{driver: newDriver[int64](s, rng, "WatermarkList")}
	l.list = waitlist.NewWatermarkList(int64(0), l.listOptions())
	l.driver.list, l.driver.randomCall, l.driver.addAndEnd = l.list, l.randomCall, l.addAndEnd
	return l
}

func (l *watermarkDriver) randomCall(rng random) {
	watermark := l.list.Watermark()
	switch n := rng.IntN(100); {
	case n < 50:
		l.add(rng, watermark+int64(rng.IntN(200))-5)
	case n < 52:
		l.wait(rng, watermark+int64(rng.IntN(20)))
	case n < 60:
		l.list.Advance(watermark + int64(rng.IntN(20)))
	case n < 90:
		l.list.Ack(watermark+int64(rng.IntN(20)), waitlist.PeerID(1+rng.IntN(5)))
	case n < 94:
		l.changeLogOrQuorum(rng, watermark)
	default:
		l.callCommonMethod(rng)
	}
}

// changeLogOrQuorum calls SetQuorum, Appended, BeginTerm or Truncate, at random.
func (l *watermarkDriver) changeLogOrQuorum(rng random, watermark int64) {
	switch rng.IntN(4) {
	case 0:
		_, _ = l.list.SetQuorum(quorums[rng.IntN(len(quorums))], map[waitlist.PeerID]int64{4: watermark, 5: watermark + 3})
	case 1:
		l.list.Appended(watermark + int64(rng.IntN(100)))
	case 2:
		l.list.BeginTerm(watermark + 1)
	case 3:
		l.trackCount(waitlist.EndTruncated, func(c *trackedCall) int {
			ended, _ := l.list.Truncate(watermark+int64(rng.IntN(200)), c)
			return ended
		})
	}
}

func (l *watermarkDriver) add(rng random, index int64) {
	r := &request{ledger: &l.ledger}
	defer r.recordIfExited()
	opts := l.drawAddOptions(rng, r, false)
	r.recordReturn(l.list.Add(index, l.callback(rng, r), opts...))
}

// addAndEnd adds a request at an index that no worker uses, and ends it. It returns the error of
// Add.
func (l *watermarkDriver) addAndEnd(r *request) error {
	index := l.list.Watermark() + 1_000_000
	err := l.list.Add(index, func(out waitlist.Outcome[int64]) { r.recordOutcome(out.End, out.Err, out.Value, out.Tally) })
	r.recordReturn(err)
	l.trackCount(waitlist.EndTruncated, func(c *trackedCall) int {
		ended, _ := l.list.Truncate(index, c)
		return ended
	})
	return err
}

func (l *watermarkDriver) wait(rng random, index int64) {
	r := &request{ledger: &l.ledger, isWait: true}
	defer r.recordIfExited()
	opts := l.drawAddOptions(rng, r, false)
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rng.IntN(int(time.Millisecond))))
	defer cancel()
	out, err := l.list.Wait(ctx, index, opts...)
	r.recordWait(out.End, err, out.Value, out.Tally)
}
