//go:build unix

package storage

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/internal/fixture"
)

func storedCells(t *testing.T, path string) map[string]Cell {
	t.Helper()
	r, err := OpenReplica("r", path)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	return r.cells
}

func TestReleasedReplicaFilesOpen(t *testing.T) {
	fixture.Each(t, func(t *testing.T, dir string) {
		path := filepath.Join(dir, "replica")
		want := map[string]Cell{
			"a":     {Value: []byte("new"), Time: 2},
			"gone":  {Deleted: true, Time: 3},
			"dir/é": {Value: []byte("\x00\r\n\xff"), Time: 4},
		}
		require.Equal(t, want, storedCells(t, path))

		for i, compact := range []bool{false, true} {
			r, err := OpenReplica("r", path)
			require.NoError(t, err)
			if compact {
				require.NoError(t, r.rewriteLocked())
			}
			want["added"] = Cell{Time: int64(5 + i)}
			require.NoError(t, r.Put("added", want["added"]))
			require.NoError(t, r.Close())
			require.Equal(t, want, storedCells(t, path), "compacted: %v", compact)
		}
	})
}

// The files hold two hints for "a" to r1 and r2, the delivery to r1, and a deletion for r1.
func TestReleasedHintFilesOpen(t *testing.T) {
	fixture.Each(t, func(t *testing.T, dir string) {
		h, err := OpenHints(filepath.Join(dir, "hints"))
		require.NoError(t, err)
		require.Equal(t, map[string]Cell{"gone": {Deleted: true, Time: 3}}, h.Pending("r1"))
		require.Equal(t, map[string]Cell{"a": {Value: []byte("new"), Time: 2}}, h.Pending("r2"))
		require.NoError(t, h.Close())
	})
}

func TestVersion1LosesOnlyItsTornRecord(t *testing.T) {
	path := filepath.Join(fixture.Copy(t, "v1"), "replica")
	whole := fixture.Read(t, path)
	start := 0
	for record := range bytes.SplitAfterSeq(whole, []byte("}}")) {
		for size := range len(record) {
			for _, zeros := range []int{0, len(record) - size} {
				require.NoError(t, os.WriteFile(path, slices.Concat(whole[:start+size], make([]byte, zeros)), 0o600))
				storedCells(t, path)
				require.Equal(t, whole[:start], fixture.Read(t, path), "%d zeros at %d", zeros, start+size)
			}
		}
		start += len(record)
	}

	r, err := OpenReplica("r", path)
	require.NoError(t, err)
	before := fixture.Read(t, path)
	require.NoError(t, r.Put("long", Cell{Value: make([]byte, 2000), Time: 9}))
	require.NoError(t, r.Close())
	torn := fixture.Read(t, path)
	clear(torn[1024:1536])
	require.NoError(t, os.WriteFile(path, torn, 0o600))
	storedCells(t, path)
	require.Equal(t, before, fixture.Read(t, path), "a sector in the middle was not written")
}

func TestFlippedBitIsRejectedInEitherVersion(t *testing.T) {
	fixture.Each(t, func(t *testing.T, dir string) {
		path := filepath.Join(dir, "replica")
		whole := fixture.Read(t, path)
		for bit := range 8 * len(whole) {
			damaged := slices.Clone(whole)
			damaged[bit/8] ^= 1 << (bit % 8)
			fixture.Rejected(t, path, damaged, func() error { _, err := OpenReplica("r", path); return err })
		}
	})
}

func TestUnknownRecordIsRejected(t *testing.T) {
	dir := fixture.Copy(t, "v2")
	path := filepath.Join(dir, "hints")
	whole := fixture.Read(t, path)
	open := func() error { _, err := OpenHints(path); return err }
	for _, record := range []string{
		`{"for":["r2"],"key":"a","expires":7}`,
		`{"for":["r2"],"key":"a","cell":{"time":9,"ttl":7}}`,
		`["r2"]`,
	} {
		content, err := appendRecord(slices.Clone(whole), json.RawMessage(record))
		require.NoError(t, err)
		fixture.Rejected(t, path, content, open)
	}
	fixture.Rejected(t, path, append([]byte("JOURNAL3"), whole...), open)
}

func TestFileOfAnotherKindIsNotEmptied(t *testing.T) {
	dir := t.TempDir()
	hints, replica := filepath.Join(dir, "hints"), filepath.Join(dir, "replica")
	t.Run("hints", func(t *testing.T) {
		fixture.RejectsOtherFiles(t, hints, func() error { _, err := OpenHints(hints); return err })
	})
	t.Run("replica", func(t *testing.T) {
		fixture.RejectsOtherFiles(t, replica, func() error { _, err := OpenReplica("r", replica); return err })
	})
}

func TestTornFirstRecordIsNotTakenForAnotherKind(t *testing.T) {
	fixture.Each(t, func(t *testing.T, dir string) {
		for name, open := range map[string]func(string) (io.Closer, error){
			"hints":   func(path string) (io.Closer, error) { return OpenHints(path) },
			"replica": func(path string) (io.Closer, error) { return OpenReplica("r", path) },
		} {
			path := filepath.Join(dir, name)
			whole := fixture.Read(t, path)
			end := bytes.Index(whole, []byte("}}")) + 2
			for size := range end {
				for _, zeros := range []int{0, end - size} {
					require.NoError(t, os.WriteFile(path, slices.Concat(whole[:size], make([]byte, zeros)), 0o600))
					file, err := open(path)
					require.NoError(t, err, "%d zeros at %d", zeros, size)
					require.NoError(t, file.Close())
					require.Empty(t, fixture.Read(t, path))
				}
			}
		}
	})
}
