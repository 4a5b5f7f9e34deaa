package recipes

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
)

func TestTickedList_TimesOutByTicksHoweverLongTheyTake(t *testing.T) {
	simulate(t, func(w *world) {
		const byDefault = 3
		list, tick := newTickedList(byDefault)
		var ticked atomic.Int64
		go func() {
			for w.sleep(timeout / 20) {
				w.travel("a") // the process pauses
				ticked.Add(1)
				tick()
			}
		}()
		w.clients(func(_ context.Context, client int) error {
			id, limit, opts := w.lastID.Add(1), byDefault, []waitlist.AddOption(nil)
			if client > 0 {
				limit = 2 + w.intN(5)
				opts = append(opts, waitlist.Timeout(ticks(limit)))
			}
			start := ticked.Load()
			out, err := list.Wait(w.ctx, id, waitlist.All(1), func() error {
				w.send(func() { list.Ack(id, 1) }, "b")
				return nil
			}, opts...)
			if out.End == waitlist.EndTimedOut {
				assert.EqualValues(w, limit, ticked.Load()-start)
			}
			return err
		})
	})
}
