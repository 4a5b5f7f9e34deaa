package recipes

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// cell is one replica of a row. It keeps the highest version.
type cell struct{ locked[row] }

func (c *cell) put(r row) (kept row) {
	c.with(func(have *row) {
		if r.version > have.version {
			*have = r
		}
		kept = *have
	})
	return kept
}

func (c *cell) get() row { return c.put(row{}) }

func TestReadWithRepair_SeesEverySuccessAndRepairsStaleReplicas(t *testing.T) {
	simulate(t, func(w *world) {
		writes, reads, replicas := w.group(), w.group(), map[string]*cell{"a": {}, "b": {}, "c": {}}
		var acked cell // the newest write that has succeeded
		repairs := &hintQueue{pending: make(chan hint, 100)}
		go func() {
			for h, err := take(w.ctx, repairs.pending); err == nil; h, err = take(w.ctx, repairs.pending) {
				replicas[h.replica].put(h.row)
			}
		}()
		w.clients(func(ctx context.Context, _ int) error {
			if w.intN(2) == 0 {
				r := w.newRow()
				if w.fault() {
					r.value = "" // a tombstone
				}
				err := writeWithHints(ctx, writes, three, r, new(hintQueue), func(ctx context.Context, replica string, r row) error {
					_, err := call(ctx, w, replica, func() (row, error) { return replicas[replica].put(r), nil })
					return err
				})
				if err == nil {
					acked.put(r)
				}
				return err
			}
			before, first := acked.get(), w.intN(3)
			var responded set[string]
			order := []string{three[first], three[(first+1)%3], three[(first+2)%3]}
			got, err := readWithRepair(ctx, reads, order, repairs, func(ctx context.Context, replica string) (row, error) {
				r, err := call(ctx, w, replica, func() (row, error) { return replicas[replica].get(), nil })
				if err == nil {
					responded.add(replica)
				}
				return r, err
			})
			if err != nil {
				return err
			}
			assert.GreaterOrEqual(w, got.version, before.version, "a stale read")
			time.Sleep(time.Nanosecond) // for the repairs
			for _, replica := range three {
				if responded.has(replica) {
					assert.GreaterOrEqual(w, replicas[replica].get().version, got.version, "%s is not repaired", replica)
				}
			}
			return nil
		})
	})
}

// The capacity is that of the two nearest replicas. Under overload, the third adds to it.
func TestReadWithRepair_OverloadKeepsItsGoodput(t *testing.T) {
	checkOverload(t, speed, nearlyAll, func(w *world) func(context.Context) error {
		g, repairs := limitedGroup(), &hintQueue{pending: make(chan hint, 100)}
		replay(w, repairs)
		return func(ctx context.Context) error {
			_, err := readWithRepair(ctx, g, three, repairs, func(ctx context.Context, replica string) (row, error) {
				return row{version: uint64(min(1, w.intN(100)))}, w.ping(ctx, replica) // now and then it is stale
			})
			return err
		}
	})
}
