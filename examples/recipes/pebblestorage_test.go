package recipes

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// newPebble creates and opens a storage, whose name is the last element of dir.
func newPebble(t testing.TB, fs vfs.FS, dir string) *pebbleStorage {
	require.NoError(t, createPebbleStorage(fs, dir, identityOf(fs.PathBase(dir))))
	return reopenPebble(t, fs, dir)
}

func reopenPebble(t testing.TB, fs vfs.FS, dir string) *pebbleStorage {
	s, err := openPebbleStorage(fs, dir, identityOf(fs.PathBase(dir)))
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, s.close()) })
	return s
}

// nodeOver returns a node of the members a, b and c, which reaches these stores and no others.
// Pebble runs in real time, so the node's requests have no timeout.
func nodeOver(t *testing.T, stores ...*pebbleStorage) *node {
	n := newNode(testCluster, waitlist.Options{Timeout: waitlist.Forever}, three)
	for _, s := range stores {
		n.connectLocal(s.id.Replica, s)
	}
	t.Cleanup(func() { assert.NoError(t, n.peers.Shutdown(context.Background())) })
	return n
}

func storedVersion(t *testing.T, s storage, key string) uint64 {
	row, err := s.apply(t.Context(), &pb.Request{Key: []byte(key)})
	require.NoError(t, err)
	return row.GetVersion()
}

func TestPebble_LossOfPowerLeavesEveryAckedWriteOnAMajority(t *testing.T) {
	for seed := range uint64(quick.Sized(100, 4)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			fs := vfs.NewCrashableMem()
			stores := []*pebbleStorage{newPebble(t, fs, "a"), newPebble(t, fs, "b"), newPebble(t, fs, "c")}
			n := nodeOver(t, stores...)
			rng := rand.New(rand.NewPCG(seed, 0))
			acked := locked[map[string]uint64]{v: map[string]uint64{}}
			var writes sync.WaitGroup
			defer writes.Wait()
			inFlight := make(chan struct{}, 16)
			for i := range 50 + rng.Uint64N(200) { // enough for Pebble to start a new log
				key, version := fmt.Sprint(rng.IntN(8)), 1+i+rng.Uint64N(30)
				value := strings.Repeat("v", rng.IntN(8<<10))
				if rng.IntN(20) == 0 { // moves rows from the log to tables and blob files
					_, err := stores[rng.IntN(3)].db.AsyncFlush()
					require.NoError(t, err)
				}
				inFlight <- struct{}{}
				writes.Go(func() {
					assert.NoError(t, n.write(t.Context(), key, value, version))
					acked.with(func(m *map[string]uint64) { (*m)[key] = max((*m)[key], version) })
					<-inFlight
				})
			}

			var promised map[string]uint64
			acked.with(func(m *map[string]uint64) { promised = maps.Clone(*m) })
			crashed := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * int(seed%2), RNG: rng})
			copies := map[string]int{}
			for _, name := range three {
				s := reopenPebble(t, crashed, name)
				for key, version := range promised {
					if storedVersion(t, s, key) >= version {
						copies[key]++
					}
				}
			}
			for key := range promised {
				assert.GreaterOrEqual(t, copies[key], 2, "key %s", key)
			}
		})
	}
}

func TestPebble_WriteIsNotAckedBecauseOfARowThatIsNotSynced(t *testing.T) {
	for _, visible := range []uint64{1, 2} {
		fs := vfs.NewCrashableMem()
		s := newPebble(t, fs, "a")
		durable := func() uint64 {
			return storedVersion(t, reopenPebble(t, fs.CrashClone(vfs.CrashCloneCfg{}), "a"), "k")
		}
		require.NoError(t, s.setIfNewer([]byte(rowPrefix+"k"), &pb.Row{Version: visible}))
		require.Equal(t, visible, storedVersion(t, s, "k"))
		require.Zero(t, durable())

		_, err := s.apply(t.Context(), &pb.Request{Key: []byte("k"), Row: &pb.Row{Version: 1}})
		require.NoError(t, err)
		assert.Equal(t, visible, durable())
	}
}

// Pebble reports a failed read of a blob file only when the value is released.
func TestPebble_FailedReadOfALargeRowDoesNotPassForVersionZero(t *testing.T) {
	var broken atomic.Bool
	s := newPebble(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if broken.Load() && strings.HasSuffix(op.Path, ".blob") {
			return errOutage
		}
		return nil
	})), "a")
	request := func(row *pb.Row) error {
		_, err := s.apply(t.Context(), &pb.Request{Key: []byte("k"), Row: row})
		return err
	}
	require.NoError(t, request(&pb.Row{Value: make([]byte, 5000), Version: 9}))
	require.NoError(t, s.db.Flush())

	broken.Store(true)
	assert.ErrorIs(t, request(nil), errOutage, "a read")
	assert.ErrorIs(t, request(&pb.Row{Version: 2}), errOutage, "an older write")
	broken.Store(false)
	assert.EqualValues(t, 9, storedVersion(t, s, "k"))
}

func TestPebble_SmallWriteDoesNotLoadTheLargeRowOfANearbyKey(t *testing.T) {
	s := newPebble(t, vfs.NewMem(), "a")
	write := func(key string, row *pb.Row) {
		_, err := s.apply(t.Context(), &pb.Request{Key: []byte(key), Row: row})
		require.NoError(t, err)
	}
	write("k", &pb.Row{Version: 1})
	write("large", largeRow)
	require.NoError(t, s.db.Flush())
	write("k", &pb.Row{Version: 2})
	assert.Less(t, int(s.db.Metrics().BlockCache.Size), len(largeRow.Value))

	row, err := s.apply(t.Context(), largeRead)
	require.NoError(t, err)
	assert.Equal(t, len(largeRow.Value), len(row.GetValue()))
}

func TestPebble_LargeRowCanBeReadWithoutTheExperimentalOption(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := newPebble(t, fs, "a")
	require.NoError(t, s.setIfNewer(largeRead.Key, largeRow))
	require.NoError(t, s.db.Flush())
	require.NotZero(t, s.db.Metrics().BlobFiles.LiveCount)

	opts := pebbleOptions(fs.CrashClone(vfs.CrashCloneCfg{}))
	opts.Experimental.ValueSeparationPolicy = nil
	db, err := pebble.Open("a", opts)
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.Compact(t.Context(), []byte("a"), []byte("z"), false))
	row := new(pb.Row)
	require.NoError(t, getMessage(db, largeRead.Key, row))
	assert.Equal(t, len(largeRow.Value), len(row.Value))
}

func TestPebble_NeitherAnEmptyDiskNorAnothersOpensUnderAName(t *testing.T) {
	fs := vfs.NewMem()
	_, err := openPebbleStorage(fs, "a", identityOf("a"))
	assert.ErrorIs(t, err, pebble.ErrDBDoesNotExist)
	assert.ErrorContains(t, createPebbleStorage(fs, "a", identityOf("")), "needs the names")

	require.NoError(t, createPebbleStorage(fs, "a", identityOf("a")))
	for range 2 { // the names are first in Pebble's log, and then in a table
		assert.ErrorIs(t, createPebbleStorage(fs, "a", identityOf("b")), pebble.ErrDBNotPristine)
		_, err = openPebbleStorage(fs, "a", identityOf("b"))
		assert.ErrorContains(t, err, foundAForB)
	}
	reopenPebble(t, fs, "a")
}

func TestPebble_BadKeyBlamesTheRequestAndOddOnesAreStored(t *testing.T) {
	fs := vfs.NewMem()
	n := nodeOver(t, newPebble(t, fs, "a"), newPebble(t, fs, "b"))
	longest := strings.Repeat("k", maxKeyBytes)
	for _, key := range []string{"", longest + "k"} {
		err := waitlistgrpc.Status(n.write(t.Context(), key, "v", 1))
		assert.ErrorIs(t, err, status.Error(codes.InvalidArgument, "key must have 1 to 4096 bytes"))
	}
	for _, key := range []string{identityKey, "\xff\x00", longest} {
		row, err := n.read(t.Context(), key)
		require.NoError(t, err)
		assert.Nil(t, row)
		require.NoError(t, n.write(t.Context(), key, "", 0))
		row, err = n.read(t.Context(), key)
		require.NoError(t, err)
		assert.NotNil(t, row)
	}
}

func TestPebble_ReplacingALostMemberHidesNoAckedWrite(t *testing.T) {
	fs := vfs.NewMem()
	a, b, c, d := newPebble(t, fs, "a"), newPebble(t, fs, "b"), newPebble(t, fs, "c"), newPebble(t, fs, "d")
	require.NoError(t, nodeOver(t, a, c).write(t.Context(), "b missed", "v", 1))
	require.NoError(t, nodeOver(t, b, c).write(t.Context(), "a missed", "v", 1))

	replaced := []string{"a", "b", "d"}
	joint := nodeOver(t, a, b, d)
	joint.setMembers(three, replaced)
	for _, tooFew := range [][]string{{"a", "c"}, {"a", "d"}} {
		assert.NotEqual(t, waitlist.Reached, joint.quorum.Load().Verdict(joint.names.IDs(tooFew...), nil))
	}
	require.NoError(t, rewriteAll(t.Context(), joint, a.eachKey))
	require.NoError(t, rewriteAll(t.Context(), joint, b.eachKey))

	for key, old := range map[string]*pebbleStorage{"a missed": a, "b missed": b} {
		n := nodeOver(t, old, d)
		n.setMembers(replaced)
		row, err := n.read(t.Context(), key)
		require.NoError(t, err)
		assert.NotNil(t, row, key)
	}
}
