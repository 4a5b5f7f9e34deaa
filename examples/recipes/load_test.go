package recipes

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

const speed = 500 // messages a second, of each peer in a test of overload

// advisedLimit is for a peak that the peers can just serve.
var advisedLimit = finite.Limit(speed, timeout, 12*time.Millisecond)

// serve waits until the peer has served one more message, even if the sender has given up.
func (w *world) serve(peer string) {
	_ = w.servers[peer].Serve(context.Background(), 1) // fails only if its context ends
}

func (w *world) setSpeed(peer string, perSecond float64) { w.servers[peer].SetSpeed(perSecond) }

// freeze stops a peer for a while.
func (w *world) freeze(peer string, d time.Duration) { w.servers[peer].Freeze(d) }

// withoutFaults runs a scenario once, with peers of one speed behind deep buffers.
func withoutFaults(t *testing.T, scenario func(*world)) {
	runWorld(t, 0, func(w *world) {
		w.faultRate, w.pauses, w.buffered = 0, nil, deepBuffer
		for _, peer := range five {
			w.setSpeed(peer, speed)
		}
		scenario(w)
	})
}

// load is a stream of requests that arrive at their own pace, whatever becomes of them. Each has a deadline.
type load struct {
	*world
	request func(context.Context) error
	replies locked[replies]
}

type replies struct {
	succeeded int
	rejected  int // at no cost to the peers, or to the caller's deadline
	failed    int
}

// offer makes requests at a rate for a while, and returns the replies that came meanwhile.
func (l *load) offer(perSecond float64, d time.Duration) (got replies) {
	for end := l.now() + d; l.now() < end; time.Sleep(time.Duration(float64(time.Second) / perSecond)) {
		go func() {
			ctx, cancel := context.WithTimeout(l.ctx, timeout)
			defer cancel()
			err := l.request(ctx)
			l.replies.with(func(r *replies) {
				switch {
				case err == nil:
					r.succeeded++
				case errors.Is(err, waitlist.ErrFull), errors.Is(err, fanout.ErrBusy):
					r.rejected++
				default:
					r.failed++
				}
			})
		}()
	}
	l.replies.with(func(r *replies) { got, *r = *r, replies{} })
	return got
}

// checkGoodput offers a load, of which the peers can serve capacity a second. At least that share of it must succeed.
func (l *load) checkGoodput(perSecond float64, d time.Duration, capacity, share float64) replies {
	l.Helper()
	got := l.offer(perSecond, d)
	goodput := float64(got.succeeded) / (capacity * d.Seconds())
	l.Logf("goodput %.1f%%: %+v", 100*goodput, got)
	assert.GreaterOrEqual(l, goodput, share, "goodput")
	return got
}

// checkAllSucceed offers a load that the peers can serve.
func (l *load) checkAllSucceed(perSecond float64, d time.Duration) {
	l.Helper()
	got := l.checkGoodput(perSecond, d, perSecond, 0.9) // the rest is still in flight
	assert.Zero(l, got.rejected+got.failed, "%+v", got)
}

// shares is the least goodput at 1.1, 2 and 10 times the load that the peers can serve.
type shares [3]float64

var nearlyAll = shares{0.95, 0.95, 0.95}

// checkOverload offers more requests than the capacity that the peers can serve each second, and then fewer. All must
// succeed again after about a timeout. start returns the function that makes a request.
func checkOverload(t *testing.T, capacity float64, want shares, start func(*world) func(context.Context) error) {
	t.Parallel()
	for i, times := range []float64{1.1, 2, 10} {
		t.Run(fmt.Sprint(times, " times"), func(t *testing.T) {
			quick.Long(t, "2_times")
			withoutFaults(t, func(w *world) {
				l := &load{world: w, request: start(w)}
				l.offer(times*capacity, time.Duration(float64(timeout)/(times-1))) // until an unbounded queue would be too long
				l.checkGoodput(times*capacity, 4*timeout, capacity, want[i])
				l.offer(0.7*capacity, timeout*5/4)
				l.checkAllSucceed(0.7*capacity, 2*timeout)
			})
		})
	}
}

// limitedGroup returns a group with the options that the recipes advise for overload.
func limitedGroup() *fanout.Group[string] {
	return fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: timeout}, MaxInFlight: advisedLimit, PreferOutage: true})
}

// ping is an RPC that takes one turn of the peer.
func (w *world) ping(ctx context.Context, peer string) error {
	_, err := call(ctx, w, peer, func() (struct{}, error) { return struct{}{}, nil })
	return err
}

func TestCapacity_AdvisedValueHoldsThePeakWithItsRetainedOutcomes(t *testing.T) {
	const peak, retention = 20, 5 * time.Second
	withoutFaults(t, func(w *world) {
		list := waitlist.New[uint64](waitlist.Options{Capacity: int(peak*(timeout+retention).Seconds()) + 1})
		defer list.Close()
		l := &load{world: w, request: func(ctx context.Context) error {
			id := w.lastID.Add(1)
			time.AfterFunc(timeout*9/10, func() { list.Ack(id, 1) })
			_, err := list.Wait(ctx, id, waitlist.All(1), nil, waitlist.Retain(retention))
			return err
		}}
		l.checkAllSucceed(peak, 3*retention)
		assert.Positive(w, l.checkGoodput(3*peak, 3*retention, peak, 0.95).rejected)
	})
}
