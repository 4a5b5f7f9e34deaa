package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/waitlist-go/waitlist/examples/pebblestore/kvpb"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

var largeRow = rowOf(1, strings.Repeat("x", maxValueBytes))

func newStorage(t testing.TB, fs vfs.FS, dir, name string) *storage {
	require.NoError(t, createStorage(fs, dir, identityOf(name)))
	s, err := openStorage(fs, dir, identityOf(name))
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, s.db.Close()) })
	return s
}

func TestStorage_LossOfPowerLosesNoAckedWrite(t *testing.T) {
	for seed := range uint64(quick.Sized(100, 4)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			fs, rng := vfs.NewCrashableMem(), rand.New(rand.NewPCG(seed, 0))
			s := newStorage(t, fs, "db", "a")
			var mu sync.Mutex
			acked := map[string]uint64{}
			var writes errgroup.Group
			defer writes.Wait()
			writes.SetLimit(16)
			for i := range 50 + rng.Uint64N(200) { // enough for Pebble to start a new log
				key := fmt.Sprint(rng.IntN(8))
				row := rowOf(1+i+rng.Uint64N(30), strings.Repeat("v", rng.IntN(8<<10)))
				if rng.IntN(20) == 0 { // moves rows from the log to tables and blob files
					_, err := s.db.AsyncFlush()
					require.NoError(t, err)
				}
				writes.Go(func() error {
					plant(t, s, key, row)
					mu.Lock()
					defer mu.Unlock()
					acked[key] = max(acked[key], row.Version)
					return nil
				})
			}

			mu.Lock()
			promised := maps.Clone(acked)
			mu.Unlock()
			crashed := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * int(seed%2), RNG: rng})
			rows := syncedRows(t, crashed, "a")
			for key, version := range promised {
				assert.GreaterOrEqual(t, rows[key].GetVersion(), version, "key %s", key)
			}
		})
	}
}

func TestStorage_WriteNeverSharesASyncThatBeganBeforeIt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		fs := vfs.NewCrashableMem()
		s := newStorage(t, fs, "db", "a")
		syncLog, syncs, finish := s.syncLog, 0, make(chan struct{})
		s.syncLog = func() error {
			syncs++
			err := syncLog()
			<-finish
			return err
		}
		var writes sync.WaitGroup
		for _, key := range []string{"first", "second", "third"} {
			writes.Go(func() { plant(t, s, key, rowOf(1, "v")) })
			synctest.Wait()
		}
		close(finish)
		writes.Wait()
		assert.Len(t, syncedRows(t, fs, "a"), 3)
		assert.Equal(t, 2, syncs, "the later writes share the next sync")
	})
}

func TestStorage_WriteIsNotAckedBecauseOfARowThatIsNotSynced(t *testing.T) {
	for _, visible := range []uint64{1, 2} {
		fs := vfs.NewCrashableMem()
		s := newStorage(t, fs, "db", "a")
		_, err := s.setIfNewer([]byte("k"), rowOf(visible, "v"))
		require.NoError(t, err)
		require.Empty(t, syncedRows(t, fs, "a"))

		plant(t, s, "k", rowOf(1, "v"))
		assert.Equal(t, visible, syncedRows(t, fs, "a")["k"].GetVersion())
	}
}

// Pebble reports some failed reads only when the value or the iterator is released.
func TestStorage_FailedReadPassesNeitherForVersionZeroNorForTheLastPage(t *testing.T) {
	for _, files := range []string{".blob", ".sst"} {
		var broken atomic.Bool
		s := newStorage(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if broken.Load() && op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, files) {
				return errOutage
			}
			return nil
		})), "db", "a")
		key := []byte("k")
		plant(t, s, "k", rowOf(9, strings.Repeat("v", 5000)))
		require.NoError(t, s.db.Flush())

		broken.Store(true)
		_, err := s.read(t.Context(), &kvpb.ReadRequest{Key: key})
		assert.ErrorIs(t, err, errOutage, "a read of %s", files)
		_, err = s.write(t.Context(), &kvpb.WriteRequest{Key: key, Row: rowOf(2, "older")})
		assert.ErrorIs(t, err, errOutage, "a write to %s", files)
		_, err = s.scan(t.Context(), &kvpb.ScanRequest{})
		assert.ErrorIs(t, err, errOutage, "a scan of %s", files)
		broken.Store(false)
		row, err := s.get(key)
		require.NoError(t, err)
		assert.EqualValues(t, 9, row.Version)
	}
}

func TestStorage_SmallWriteDoesNotLoadTheLargeRowOfANearbyKey(t *testing.T) {
	s := newStorage(t, vfs.NewMem(), "db", "a")
	plant(t, s, "k", rowOf(1, ""))
	plant(t, s, "large", largeRow)
	require.NoError(t, s.db.Flush())
	plant(t, s, "k", rowOf(2, ""))
	assert.Less(t, int(s.db.Metrics().BlockCache.Size), len(largeRow.Value))
}

func TestStorage_LargeRowCanBeReadWithoutTheExperimentalOption(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := newStorage(t, fs, "db", "a")
	plant(t, s, "large", largeRow)
	require.NoError(t, s.db.Flush())
	require.NotZero(t, s.db.Metrics().BlobFiles.LiveCount)

	opts := pebbleOptions(fs.CrashClone(vfs.CrashCloneCfg{}))
	opts.Experimental.ValueSeparationPolicy = nil
	db, err := pebble.Open("db", opts)
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.Compact(t.Context(), []byte("a"), []byte("z"), false))
	row := new(kvpb.Row)
	require.NoError(t, getMessage(db, rowKey([]byte("large")), row))
	assert.Zero(t, compareRows(largeRow, row))
}

func TestStorage_NeitherAnEmptyDiskNorAnothersOpensUnderAName(t *testing.T) {
	fs := vfs.NewCrashableMem()
	_, err := openStorage(fs, "db", identityOf("a"))
	assert.ErrorContains(t, err, "replace the member under a new name")

	require.NoError(t, createStorage(fs, "db", identityOf("a")))
	for range 2 { // the names are first in Pebble's log, and then in a table
		assert.ErrorIs(t, createStorage(fs, "db", identityOf("b")), pebble.ErrDBNotPristine)
		_, err = openStorage(fs, "db", identityOf("b"))
		assert.ErrorContains(t, err, `expected replica "b" of cluster "test", but found replica "a"`)
	}
	assert.Empty(t, syncedRows(t, fs, "a"))
}
