package recipes

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

type indexedRow struct {
	index uint64
	row   row
}

func (e indexedRow) size() int { return e.row.size() }

type rowStream struct{ *link[indexedRow, uint64] }

func (s rowStream) Send(index uint64, r row) error { return s.link.Send(indexedRow{index, r}) }

func TestPrimary_BoundsItsLogAndBackupsGetItWithoutGaps(t *testing.T) {
	simulate(t, func(w *world) {
		limit := 1 + w.intN(5)
		p, err := newPrimary(waitlist.Majority(roster.IDs(three...)...), limit, maxFrame, w.upTo(timeout))
		require.NoError(w, err)
		var stored set[at[row]]
		backups := map[string]*locked[[]row]{"a": {}, "b": {}, "c": {}}
		for name, backup := range backups {
			store := func(e indexedRow) (last uint64) {
				w.serve(name)
				backup.with(func(log *[]row) {
					if e.index > uint64(len(*log)) && assert.EqualValues(w, len(*log)+1, e.index, "a gap") {
						*log = append(*log, e.row)
						stored.add(at[row]{name, e.row})
					}
					last = uint64(len(*log))
				})
				return last
			}
			go func() {
				assert.ErrorIs(w, replicate(w.ctx, p, roster.ID(name), func(ctx context.Context) (stream, error) {
					l, err := dial(ctx, w, name, store, func() uint64 { return store(indexedRow{}) })
					return rowStream{l}, err
				}, 2*timeout, quiet), context.Canceled)
			}()
		}
		log := func() []row {
			p.mu.Lock()
			defer p.mu.Unlock()
			return slices.Clone(p.log)
		}
		w.clients(func(ctx context.Context, _ int) error {
			r := w.newRow()
			if w.fault() {
				r.value += strings.Repeat(" ", maxFrame)
			}
			err := p.write(ctx, r)
			assert.True(w, err != nil || count(&stored, r) >= 2, "succeeded without a majority")
			assert.LessOrEqual(w, len(log())-int(p.commits.Watermark()), limit, "uncommitted entries")
			return err
		})
		time.Sleep(recovery)
		for name, backup := range backups {
			backup.with(func(have *[]row) { assert.Equal(w, log(), *have, name) })
		}
		assert.NoError(w, shutdown(w.ctx, p.commits))
	})
}

// reports dials streams on which a backup reports these indexes, one for each, and which then break.
func reports(stored ...uint64) func(context.Context) (stream, error) {
	return func(ctx context.Context) (stream, error) {
		l := newLink[indexedRow, uint64](ctx)
		time.AfterFunc(time.Millisecond, func() { l.end(errOutage) })
		l.responses <- stored[0]
		stored = stored[min(1, len(stored)-1):]
		return rowStream{l}, nil
	}
}

func TestReplicate_StopsAtABackupThatHasLostOrInventedEntries(t *testing.T) {
	for _, stored := range []uint64{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			p, err := newPrimary(waitlist.All(1, 2), 1, maxFrame, timeout)
			require.NoError(t, err)
			require.NoError(t, p.append(row{}, func(error) {}))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			require.ErrorIs(t, replicate(ctx, p, 2, reports(1, stored), timeout, quiet), errDiverged)
		})
	}
}

func TestReplicate_AckBeforeSetQuorumIsNotLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, err := newPrimary(waitlist.All(1), 1, maxFrame, timeout)
		require.NoError(t, err)
		l := newLink[indexedRow, uint64](t.Context())
		l.responses <- 0
		err = streamLog(t.Context(), p, 2, func(context.Context) (stream, error) { return rowStream{l}, nil }, timeout)
		require.ErrorContains(t, err, "not in the quorum", "an open stream would never repeat its ack")
	})
}

func TestReplicate_GivesTheCauseOfAStreamWhoseSendSaysOnlyEOF(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, err := newPrimary(waitlist.All(1), 1, maxFrame, timeout)
		require.NoError(t, err)
		require.NoError(t, p.append(row{}, func(error) {}))
		err = streamLog(t.Context(), p, 1, func(ctx context.Context) (stream, error) {
			l := newLink[indexedRow, uint64](ctx)
			l.responses <- 0
			time.AfterFunc(time.Millisecond, func() { l.end(errOutage) })
			return endedStream{rowStream{l}}, nil
		}, timeout)
		require.Equal(t, errOutage, err)
	})
}

type endedStream struct{ rowStream }

func (endedStream) Send(uint64, row) error { return io.EOF }

func TestPrimary_LimitThatAdmitsNoWriteIsRejected(t *testing.T) {
	_, err := newPrimary(waitlist.All(1), 0, maxFrame, timeout)
	require.ErrorContains(t, err, "limit")
	_, err = newPrimary(waitlist.All(1), 1, maxFrame, 0)
	require.ErrorContains(t, err, "maxWait")
}

// startPrimary streams a log to three backups, and returns a write.
func startPrimary(w *world) func(context.Context) error {
	p, err := newPrimary(waitlist.Majority(roster.IDs(three...)...), tenth, maxFrame, timeout/10)
	require.NoError(w, err)
	for _, name := range three {
		var last atomic.Uint64
		store := func(e indexedRow) uint64 {
			w.serve(name)
			last.CompareAndSwap(e.index-1, e.index)
			return last.Load()
		}
		go replicate(w.ctx, p, roster.ID(name), func(ctx context.Context) (stream, error) {
			l, err := dial(ctx, w, name, store, last.Load)
			return rowStream{l}, err
		}, 2*timeout, quiet)
	}
	return func(ctx context.Context) error { return p.write(ctx, row{}) }
}

func TestPrimary_OverloadDoesNotFillTheLogForCallersThatHaveLeft(t *testing.T) {
	checkOverload(t, speed, nearlyAll, startPrimary)
}

func TestPrimary_CommitsResumeOnceALaggingBackupHasCaughtUp(t *testing.T) {
	withoutFaults(t, func(w *world) { checkCatchUp(&load{world: w, request: startPrimary(w)}) })
}
