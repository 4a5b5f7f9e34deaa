package recipes

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
)

func TestSharedRead_OneFetchAtATimeOutlivesItsCallers(t *testing.T) {
	simulate(t, func(w *world) {
		readers := waitlist.New[string](w.options())
		var fetching set[string]
		w.clients(func(ctx context.Context, client int) error {
			key, called := three[client%2], w.now()
			r, err := sharedRead(ctx, readers, key, func(ctx context.Context, key string) (row, error) {
				assert.True(w, fetching.add(key), "two fetches at once")
				defer fetching.remove(key)
				w.travel(key)
				w.serve(key)
				assert.NoError(w, ctx.Err(), "one caller has canceled the fetch of all")
				if w.fault() {
					return row{}, errOutage
				}
				return row{key: key, version: uint64(w.now())}, nil
			})
			if err == nil {
				assert.Equal(w, key, r.key)
				assert.GreaterOrEqual(w, time.Duration(r.version), called, "the fetch had ended before the call")
			}
			return err
		})
	})
}

func TestSharedRead_OverloadOfDistinctKeysKeepsItsGoodput(t *testing.T) {
	checkOverload(t, speed, nearlyAll, func(w *world) func(context.Context) error {
		readers := waitlist.New[string](waitlist.Options{Capacity: advisedLimit})
		return func(ctx context.Context) error {
			_, err := sharedRead(ctx, readers, w.newRow().value, func(ctx context.Context, _ string) (row, error) {
				ctx, cancel := context.WithTimeout(ctx, timeout)
				defer cancel()
				return row{}, w.ping(ctx, "a")
			})
			return err
		}
	})
}
