package recipes

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
)

func TestPoll_MissesNoRow(t *testing.T) {
	simulate(t, func(w *world) {
		const period, slowestLoad = timeout / 4, timeout / 10
		polls := waitlist.New[string](waitlist.Options{Timeout: period / 10, Shards: 2})
		var store set[string]
		go func() {
			for n := 1; w.sleep(period); n++ { // key n is stored after n periods
				key := fmt.Sprint(n)
				store.add(key)
				polls.Complete(key, nil)
				polls.Complete(fmt.Sprint(n+1), nil) // a stray wake-up
			}
		}()
		w.clients(func(ctx context.Context, _ int) error {
			n := w.now()/period + time.Duration(w.intN(3))
			key := fmt.Sprint(int(max(n, 1)))
			r, err := poll(ctx, polls, key, func(key string) (row, bool) {
				defer time.Sleep(w.upTo(slowestLoad)) // the row may arrive meanwhile
				if !store.has(key) {
					return row{}, false
				}
				return row{key: key}, true
			})
			if err == nil {
				assert.Equal(w, key, r.key)
			} else {
				assert.Error(w, ctx.Err(), "gave up before its caller")
				assert.Less(w, w.now(), max(n, 1)*period+period+3*slowestLoad, "slept through the row")
			}
			return err
		})
	})
}
