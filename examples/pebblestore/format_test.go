package main

import (
	"context"
	"errors"
	"math"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
	"github.com/waitlist-go/waitlist/examples/pebblestore/kvpb"
)

// The recipe pebbleStorage of commit 3313c0d wrote testdata/v1, and pebblestore of commit 54104c2
// wrote testdata/v2, both for replica a. Never regenerate them.
var (
	rowsOfV1 = map[string]*kvpb.Row{
		"L":            rowOf(1, strings.Repeat("x", 2_097_137)), // the largest that its node could write
		"blob":         rowOf(9, strings.Repeat("b", 5000)),
		"table":        rowOf(2, "in a table"),
		"empty":        rowOf(0, ""),
		"overwritten":  rowOf(2, "new"), // this row and the next ones are only in the log
		"log":          rowOf(1798506607000000001, "in the log"),
		"\xff\x00/":    rowOf(1, "odd key"),
		"last version": rowOf(math.MaxUint64, "final"),
	}
	rowsOfV2 = map[string]*kvpb.Row{
		"blob":        rowOf(1, strings.Repeat("b", 5000)),
		"table":       rowOf(1, "in a table"),
		"empty":       rowOf(1, ""),
		"overwritten": rowOf(2, "new"), // this row and the next ones are only in the log
		"deleted":     {Version: 2, Deleted: true},
		"log":         rowOf(1, "in the log"),
		"\xff\x00/":   rowOf(1, "odd key"),
	}
)

// giveSample makes a sample the storage of a. The storages that the cluster creates have no members
// either, as in version 2.
func (c *cluster) giveSample(sample, subdirectory string) {
	c.unmet, c.disks["a"] = true, vfs.NewCrashableMem()
	_, err := vfs.Clone(vfs.Default, c.disks["a"], sample, path.Join("db", subdirectory), vfs.CloneSync)
	require.NoError(c.t, err)
	for _, parent := range []string{"", "db"} { // Clone does not sync these
		dir, err := c.disks["a"].OpenDir(parent)
		require.NoError(c.t, err)
		require.NoError(c.t, errors.Join(dir.Sync(), dir.Close()))
	}
}

// isVersion2 applies the check of the earlier programs: the stored identity has only the names.
func (c *cluster) isVersion2(name string) bool {
	s, err := openStorage(c.backUp(name), "db", identityOf(name))
	require.NoError(c.t, err)
	defer s.db.Close()
	stored := new(kvpb.Identity)
	require.NoError(c.t, getMessage(s.db, []byte(identityKey), stored))
	return proto.Equal(stored, identityOf(name))
}

func TestFormat_EveryEarlierRowIsReadWrittenBackCaughtUpAndCopied(t *testing.T) {
	for _, sample := range []struct {
		dir, layout string
		rows        map[string]*kvpb.Row
	}{{"testdata/v1", ".", rowsOfV1}, {"testdata/v1", subdirectory, rowsOfV1}, {"testdata/v2", ".", rowsOfV2}} {
		runCluster(t, func(t *testing.T, c *cluster) {
			c.giveSample(sample.dir, sample.layout)
			c.startAll(three...)
			c.crash("c")
			b := c.node("b")
			for key, row := range sample.rows {
				value, found, err := b.get(t.Context(), []byte(key))
				require.NoError(t, err)
				assert.True(t, string(row.Value) == string(value) && found != row.Deleted, "key %q", key)
			}
			c.crash("a")
			c.startAll("c")
			require.NoError(t, c.node("c").catchUp(t.Context(), new(pass)))
			c.add("d")
			require.NoError(t, b.changeMembers(t.Context(), []string{"b", "c", "d"}))
			for _, name := range []string{"b", "c", "d"} {
				rows := syncedRows(t, c.disks[name], name)
				assert.Equal(t, len(sample.rows), len(rows))
				for key, row := range sample.rows {
					assert.Zero(t, compareRows(row, rows[key]), "key %q at %s", key, name)
				}
			}
		})
	}
}

func TestFormat_UpgradeCanBeUndoneUntilAllMembersInTheFileHaveMet(t *testing.T) {
	runCluster(t, func(t *testing.T, c *cluster) {
		c.giveSample("testdata/v2", ".")
		a, _ := c.only("a", "b")
		_, err := a.value("log")
		assert.Error(t, err)
		assert.True(t, c.isVersion2("a") && c.isVersion2("b"))

		c.first = []string{"a", "b"} // c is lost
		_, b := c.only("a", "b")
		assert.Equal(t, "in the log", b.mustGet(t, "log"))
		assert.False(t, c.isVersion2("a") || c.isVersion2("b"))
	})
}

func TestFormat_EarlierStorageCanBeForced(t *testing.T) {
	runCluster(t, func(t *testing.T, c *cluster) {
		c.giveSample("testdata/v2", ".")
		c.force("a", onlyA)
		c.startAll("a")
		assert.Equal(t, "in the log", c.node("a").mustGet(t, "log"))
	})
}

func TestFormat_EarlierRowsJoinNoClusterThatBeganWithOtherMembers(t *testing.T) {
	runCluster(t, func(t *testing.T, c *cluster) {
		c.begin([]string{"b"})
		c.giveSample("testdata/v2", ".")
		c.first = []string{"a", "b"}
		c.startAll("a")
		assert.ErrorContains(t, c.node("a").members.Ready(t.Context()), `"a" is in a cluster that began with ["a" "b"], and not with ["b"]`)
		assert.True(t, c.isVersion2("a"))
	})
}

func TestFormat_EarlierProgramCanCallNoMethod(t *testing.T) {
	runCluster(t, func(t *testing.T, c *cluster) {
		c.begin(onlyA)
		a := c.node("a")
		earlier, err := quorumrpc.New(nil, quorumrpc.Config{
			Cluster: "test", Name: "b", Addresses: addressesOf(onlyA), Members: [][]string{onlyA},
			DialOptions: c.dialOptions("b", a),
		})
		require.NoError(t, err)
		defer earlier.Shutdown(context.Background())
		for _, name := range []string{"write", "read", "scan"} {
			method := quorumrpc.Handle[*kvpb.ReadRequest, *kvpb.ReadResponse](earlier, quorumrpc.MethodConfig{Name: name}, nil)
			_, err := method.Do(t.Context(), &kvpb.ReadRequest{Key: []byte("k")}, waitlist.Timeout(time.Minute))
			assert.Equal(t, codes.Unimplemented, status.Code(err), name)
		}
	})
}
