//go:build unix

package storage

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func records(t *testing.T, path string) (list []string, err error) {
	j, err := openJournal(path, func(r string) { list = append(list, r) })
	if err == nil {
		require.NoError(t, j.close())
	}
	return list, err
}

// twoRecords writes a journal and returns its bytes and where its records end.
func twoRecords(t *testing.T, path string) (whole []byte, ends []int) {
	j, err := openJournal[string](path, nil)
	require.NoError(t, err)
	for i := range 2 {
		require.NoError(t, j.append(fmt.Sprint("record ", i), true))
		ends = append(ends, int(j.size))
	}
	require.NoError(t, j.close())
	require.Error(t, j.append("x", true))
	whole, err = os.ReadFile(path)
	require.NoError(t, err)
	return whole, ends
}

func TestJournal_ACrashCostsNoWholeRecord(t *testing.T) {
	path := filepath.Join(t.TempDir(), "j")
	whole, ends := twoRecords(t, path)
	for size := range len(whole) + 1 {
		kept := 0
		for _, end := range ends {
			if end <= size {
				kept++
			}
		}
		// The file ends too early, or it has grown to the end of a record and the rest of
		// that is zeros.
		tails := [][]byte{nil}
		if kept < len(ends) {
			tails = append(tails, make([]byte, ends[kept]-size))
		}
		for _, tail := range tails {
			require.NoError(t, os.WriteFile(path, append(whole[:size:size], tail...), 0o600))
			list, err := records(t, path)
			require.NoError(t, err, "%d zeros at %d", len(tail), size)
			assert.Len(t, list, kept, "%d zeros at %d", len(tail), size)
			// And the next record is found behind them.
			j, err := openJournal(path, func(string) {})
			require.NoError(t, err)
			require.NoError(t, j.append("next", true))
			require.NoError(t, j.close())
			list, err = records(t, path)
			require.NoError(t, err)
			assert.Equal(t, "next", list[kept])
		}
	}
}

// TestJournal_ACrashMayStoreALaterPageFirst: of the last record, one page in the middle is
// missing.
func TestJournal_ACrashMayStoreALaterPageFirst(t *testing.T) {
	const page = 4096
	path := filepath.Join(t.TempDir(), "j")
	j, err := openJournal[string](path, nil)
	require.NoError(t, err)
	require.NoError(t, j.append("first", true))
	require.NoError(t, j.append(strings.Repeat("x", 4*page), true))
	require.NoError(t, j.close())
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	for at := page; at < len(whole); at += page {
		torn := slices.Clone(whole)
		clear(torn[at:min(at+page, len(torn))])
		require.NoError(t, os.WriteFile(path, torn, 0o600))
		list, err := records(t, path)
		require.NoError(t, err, "page at %d", at)
		require.Equal(t, []string{"first"}, list, "page at %d", at)
	}
}

func TestJournal_AFlippedBitAnywhereIsAnErrorThatTruncatesNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "j")
	whole, ends := twoRecords(t, path)
	for bit := range 8 * len(whole) {
		damaged := slices.Clone(whole)
		damaged[bit/8] ^= 1 << (bit % 8)
		require.NoError(t, os.WriteFile(path, damaged, 0o600))
		start := 0
		if bit/8 >= ends[0] {
			start = ends[0]
		}
		_, err := records(t, path)
		require.ErrorContains(t, err, fmt.Sprintf("%s: at byte %d: damaged", path, start), "bit %d", bit)
		after, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, damaged, after, "bit %d", bit)
	}
}

func TestJournal_TwoOnOneFileAreRejected(t *testing.T) {
	path := filepath.Join(t.TempDir(), "r")
	r, err := OpenReplica("r", path)
	require.NoError(t, err)
	for range 2 { // the second time the file has been replaced
		_, err = OpenReplica("r", path)
		require.ErrorContains(t, err, "another process is using")
		require.NoError(t, r.rewriteLocked())
	}
	require.NoError(t, r.Close())
	r, err = OpenReplica("r", path)
	require.NoError(t, err)
	require.NoError(t, r.Close())
}

func TestHints_RewritingTheJournalKeepsUndeliveredHints(t *testing.T) {
	path := filepath.Join(t.TempDir(), "hints")
	h, err := OpenHints(path)
	require.NoError(t, err)
	for i := range 600 {
		require.NoError(t, h.Add([]string{"a", "b"}, fmt.Sprint("k", i%3), Cell{Time: int64(i + 1)}))
		if i%3 == 2 {
			for key, cell := range h.Pending("a") {
				require.NoError(t, h.Delivered("a", key, cell))
			}
		}
	}
	require.Less(t, h.Journal.Records, 220)
	require.NoError(t, h.Delivered("b", "k0", Cell{Time: 1}), "a newer hint has taken its place")
	before := h.Pending("b")
	require.Len(t, before, 3)
	require.NoError(t, h.Close())

	h, err = OpenHints(path)
	require.NoError(t, err)
	assert.Equal(t, before, h.Pending("b"))
	assert.Empty(t, h.Pending("a"))
	for key, cell := range before {
		require.NoError(t, h.Delivered("b", key, cell))
	}
	require.NoError(t, h.Close())
	info, err := os.Stat(path)
	require.NoError(t, err)
	assert.Zero(t, info.Size(), "nothing is owed, nothing is kept")
}

// TestHints_OneOverwrittenKeyDoesNotFillTheDisk: nothing is delivered meanwhile.
func TestHints_OneOverwrittenKeyDoesNotFillTheDisk(t *testing.T) {
	path := filepath.Join(t.TempDir(), "hints")
	h, err := OpenHints(path)
	require.NoError(t, err)
	for i := range 1000 {
		require.NoError(t, h.Add([]string{"a", "b"}, "k", Cell{Time: int64(i + 1)}))
		require.Less(t, h.Journal.Records, 210)
	}
	require.NoError(t, h.Close())
	h, err = OpenHints(path)
	require.NoError(t, err)
	for _, name := range []string{"a", "b"} {
		assert.Equal(t, map[string]Cell{"k": {Time: 1000}}, h.Pending(name))
	}
	require.NoError(t, h.Close())
}

func TestReplica_KeepsTheNewestCellAfterReopening(t *testing.T) {
	path := filepath.Join(t.TempDir(), "r")
	r, err := OpenReplica("r", path)
	require.NoError(t, err)
	for i := range 400 {
		require.NoError(t, r.Put("k", Cell{Time: int64(i + 1)}))
	}
	require.NoError(t, r.Put("k", Cell{Time: 7}))
	assert.Less(t, r.Journal.Records, 210, "the file is rewritten while the replica runs")
	require.NoError(t, r.Close())
	r, err = OpenReplica("r", path)
	require.NoError(t, err)
	assert.EqualValues(t, 400, r.Get("k").Time)
	require.NoError(t, r.Close())
}

// TestAFileThatCannotBeRewrittenIsUsedAsItIs: a rewrite needs space, and the disk may be
// full. Here a directory is in its way.
func TestAFileThatCannotBeRewrittenIsUsedAsItIs(t *testing.T) {
	dir := t.TempDir()
	write := func(path string, record any) {
		var whole []byte
		for range 300 {
			var err error
			whole, err = appendRecord(whole, record)
			require.NoError(t, err)
		}
		require.NoError(t, os.WriteFile(path, whole, 0o600))
		require.NoError(t, os.Mkdir(path+".new", 0o700))
	}
	old, newer := Cell{Time: 1}, Cell{Time: 2}

	path := filepath.Join(dir, "r")
	write(path, replicaRecord{"k", old})
	r, err := OpenReplica("r", path)
	require.NoError(t, err)
	assert.Equal(t, old, r.Get("k"))
	require.NoError(t, r.Put("k", newer))
	require.NoError(t, r.Close())
	r, err = OpenReplica("r", path)
	require.NoError(t, err)
	assert.Equal(t, newer, r.Get("k"))
	require.NoError(t, r.Close())

	path = filepath.Join(dir, "hints")
	write(path, hintRecord{For: []string{"a"}, Key: "k", Cell: &old})
	h, err := OpenHints(path)
	require.NoError(t, err)
	require.NoError(t, h.Add([]string{"a"}, "k", newer))
	require.NoError(t, h.Close())
	h, err = OpenHints(path)
	require.NoError(t, err)
	assert.Equal(t, map[string]Cell{"k": newer}, h.Pending("a"))
	require.NoError(t, h.Close())
}
