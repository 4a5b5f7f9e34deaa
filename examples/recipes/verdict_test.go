package recipes

import (
	"context"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/fanout"
)

type itemResult = fanout.Result[struct{}]

// ring puts an item on three consecutive peers.
func ring(item int) []string { return []string{five[item%5], five[(item+1)%5], five[(item+2)%5]} }

func TestWriteBatch_SenderDropsNothingThatARetryCouldStore(t *testing.T) {
	simulate(t, func(w *world) {
		g := w.group()
		w.clients(func(ctx context.Context, _ int) error {
			const items = 3
			var stored, rejected set[at[int]]
			for item := range items {
				if w.faulty() && w.intN(4) == 0 {
					for _, replica := range ring(item)[w.intN(3):] {
						rejected.add(at[int]{replica, item})
					}
				}
			}
			status, err := writeBatch(ctx, g, items, ring, func(ctx context.Context, replica string, items []int) ([]itemResult, error) {
				return call(ctx, w, replica, func() ([]itemResult, error) {
					results := make([]itemResult, len(items))
					for i, item := range items {
						switch here := (at[int]{replica, item}); {
						case rejected.has(here) && w.fault():
							return nil, httpError(409)
						case rejected.has(here):
							results[i].Err = httpError(409)
						case w.fault():
							results[i].Err = []httpError{408, 429, 503}[w.intN(3)]
						default:
							stored.add(here)
						}
					}
					return results, nil
				})
			})
			for item := range items {
				if status != http.StatusServiceUnavailable && count(&stored, item) < 2 {
					assert.Equal(w, http.StatusConflict, status, "item %d is not stored", item)
					assert.GreaterOrEqual(w, count(&rejected, item), 2, "a retry could store item %d", item)
				}
			}
			return err
		})
	})
}

func TestWriteBatch_ConflictHidesNoErrorThatIsWorthARetry(t *testing.T) {
	for other, want := range map[error]int{nil: 409, httpError(409): 409, httpError(408): 503, httpError(429): 503, errOutage: 503} {
		g := fanout.New[string](fanout.Config{PreferOutage: true})
		status, _ := writeBatch(t.Context(), g, 2, func(int) []string { return three },
			func(context.Context, string, []int) ([]itemResult, error) {
				return []itemResult{{Err: httpError(409)}, {Err: other}}, nil
			})
		require.Equal(t, want, status, "the other item got %v", other)
	}
}
