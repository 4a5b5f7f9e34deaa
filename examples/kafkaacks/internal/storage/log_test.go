package storage

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/waitlist-go/waitlist/examples/internal/fixture"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/batchtest"
)

func appendTo(t *testing.T, l *Log, values ...string) BatchInfo {
	t.Helper()
	b := batchtest.New(values...)
	i, err := ParseProduced(b)
	require.NoError(t, err)
	i, err = l.Append(b, i)
	require.NoError(t, err)
	again, err := parseBatch(b)
	require.NoError(t, err, "the checksum is not valid once the batch has its place")
	require.Equal(t, i, again)
	return i
}

func TestLogReadsWholeBatchesWithinLimits(t *testing.T) {
	l, err := OpenLog(filepath.Join(t.TempDir(), "log"), func(BatchInfo) {})
	require.NoError(t, err)
	defer l.Close()
	none, err := l.Read(0, 0, 1000, true)
	require.NoError(t, err)
	require.Empty(t, none)
	a := appendTo(t, l, "a")                // offset 0
	b := appendTo(t, l, "b", "b")           // 1, 2
	c := appendTo(t, l, "c", "c", "c", "c") // 3 to 6
	require.EqualValues(t, 7, l.End())
	for _, r := range []struct {
		from, to   int64
		limit      int
		atLeastOne bool
		want       int
	}{
		{0, 7, 1 << 20, false, a.Size + b.Size + c.Size},
		{0, 3, 1 << 20, false, a.Size + b.Size},
		{2, 7, 1 << 20, false, b.Size + c.Size}, // from the middle of a batch
		{3, 3, 1 << 20, false, 0},
		{7, 7, 1 << 20, true, 0},
		{5, 3, 1 << 20, true, 0}, // above the high watermark
		{0, 7, a.Size + b.Size, false, a.Size + b.Size},
		{0, 7, a.Size + b.Size - 1, false, a.Size},
		{0, 7, 1, false, 0},
		{0, 7, 1, true, a.Size},
	} {
		got, err := l.Read(r.from, r.to, r.limit, r.atLeastOne)
		require.NoError(t, err)
		require.Len(t, got, r.want, "%+v", r)
	}
	require.EqualValues(t, b.Size+c.Size, l.Bytes(1, 7))
	require.Zero(t, l.Bytes(5, 3))
}

func TestLogCutsOffWhatACrashLeftHalfWritten(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	l, err := OpenLog(path, func(BatchInfo) {})
	require.NoError(t, err)
	first := appendTo(t, l, "a", "b")
	second := appendTo(t, l, "c")
	require.NoError(t, l.Close())
	whole, err := os.ReadFile(path)
	require.NoError(t, err)

	for cut := range whole {
		require.NoError(t, os.WriteFile(path, whole[:cut], 0o644))
		var seen []BatchInfo
		l, err := OpenLog(path, func(i BatchInfo) { seen = append(seen, i) })
		require.NoError(t, err)
		if cut < first.Size {
			require.Empty(t, seen)
			require.Zero(t, l.End())
		} else {
			require.Equal(t, []BatchInfo{first}, seen)
			require.EqualValues(t, 2, l.End())
			require.Equal(t, second.Base, appendTo(t, l, "d").Base)
		}
		require.NoError(t, l.Close())
	}
}

func TestLogTakesFromALeaderOnlyWhatComesNext(t *testing.T) {
	dir := t.TempDir()
	leading, err := OpenLog(filepath.Join(dir, "leader"), func(BatchInfo) {})
	require.NoError(t, err)
	defer leading.Close()
	following, err := OpenLog(filepath.Join(dir, "follower"), func(BatchInfo) {})
	require.NoError(t, err)
	defer following.Close()
	appendTo(t, leading, "a")
	appendTo(t, leading, "b", "c")
	all, err := leading.Read(0, 3, 1<<20, true)
	require.NoError(t, err)
	rest, err := leading.Read(1, 3, 1<<20, true)
	require.NoError(t, err)

	require.Error(t, following.AppendCopy(rest), "a gap")
	require.Zero(t, following.End())
	require.NoError(t, following.AppendCopy(all))
	require.Error(t, following.AppendCopy(rest), "a repetition")
	require.ErrorIs(t, following.AppendCopy(rest[:len(rest)-1]), kerr.CorruptMessage)
	copied, err := following.Read(0, 3, 1<<20, true)
	require.NoError(t, err)
	require.Equal(t, all, copied)
}

func TestProducers_DetectDuplicateBatchesAndSequenceGaps(t *testing.T) {
	p := make(Producers)
	const most = 1<<31 - 1
	batch := func(id int64, epoch int16, sequence, count int32) BatchInfo {
		return BatchInfo{Base: 1000 + int64(sequence), producer: id, epoch: epoch, sequence: sequence, count: count}
	}
	check := func(i BatchInfo, repeats bool, want error) {
		t.Helper()
		got, err := p.Check(i)
		require.Equal(t, want, err)
		require.Equal(t, repeats, got != nil)
		if repeats {
			require.Equal(t, i.Base, got.Base)
		}
	}
	check(batch(-1, -1, -1, 9), false, nil)
	check(batch(1, 0, 3, 1), false, kerr.OutOfOrderSequenceNumber)
	for s := int32(0); s < 70; s += 10 {
		check(batch(1, 0, s, 10), false, nil)
		p.Record(batch(1, 0, s, 10))
		check(batch(1, 0, s, 10), true, nil)
	}
	check(batch(1, 0, 20, 10), true, nil)
	check(batch(1, 0, 10, 10), false, kerr.OutOfOrderSequenceNumber) // too long ago
	check(batch(1, 0, 60, 9), false, kerr.OutOfOrderSequenceNumber)
	check(batch(1, 0, 80, 10), false, kerr.OutOfOrderSequenceNumber)
	check(batch(2, 0, 70, 10), false, kerr.OutOfOrderSequenceNumber)
	check(batch(1, 1, 70, 10), false, kerr.OutOfOrderSequenceNumber)
	check(batch(1, 1, 0, 10), false, nil)
	p.Record(batch(1, 1, 0, 10))
	check(batch(1, 0, 70, 10), false, kerr.InvalidProducerEpoch)

	p.Record(batch(3, 0, most-4, 10)) // sequence numbers wrap around to 0
	check(batch(3, 0, 5, 1), false, nil)
	check(batch(3, 0, 6, 1), false, kerr.OutOfOrderSequenceNumber)
}

func TestUnknownBatchIsRejected(t *testing.T) {
	path := filepath.Join(fixture.Copy(t, "v2"), "orders-0.log")
	whole := fixture.Read(t, path)
	open := func() error { _, err := OpenLog(path, func(BatchInfo) {}); return err }
	for name, change := range map[string]func(b []byte){
		"magic 0":      func(b []byte) { b[magicAt] = 0 },
		"magic 1":      func(b []byte) { b[magicAt] = 1 },
		"magic 3":      func(b []byte) { b[magicAt] = 3 },
		"magic 3, gap": func(b []byte) { b[magicAt] = 3; setBaseOffset(b, 100) },
		"control":      func(b []byte) { b[22] |= AttrControl },
		"compacted":    func(b []byte) { b[26] += 5 },
		"other offset": func(b []byte) { setBaseOffset(b, 100) },
		"too large":    func(b []byte) { binary.BigEndian.PutUint32(b[8:], MaxBatchSize) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, start := range []int{0, batchSize(whole)} {
				content := slices.Clone(whole)
				b := content[start:][:batchSize(content[start:])]
				change(b)
				binary.BigEndian.PutUint32(b[17:], batchtest.Checksum(b))
				fixture.Rejected(t, path, content, open)
			}
		})
	}
	fixture.Rejected(t, path, []byte("the log of some other program\n"), open)

	large := batchtest.New(strings.Repeat("x", MaxBatchSize))
	setBaseOffset(large, 100)
	fixture.Rejected(t, path, slices.Concat(whole, large), open)
}

func TestRemainsOfAFailedWriteAreNoUnknownFormat(t *testing.T) {
	path := filepath.Join(fixture.Copy(t, "v2"), "orders-0.log")
	whole := fixture.Read(t, path)
	failed := batchtest.New(strings.Repeat("x", 200))
	setBaseOffset(failed, 3)
	zeros := make([]byte, 100)
	for _, tail := range [][]byte{failed[70:], zeros, slices.Concat(failed[:magicAt], zeros)} {
		require.NoError(t, os.WriteFile(path, slices.Concat(whole, tail), 0o644))
		l, err := OpenLog(path, func(BatchInfo) {})
		require.NoError(t, err)
		require.NoError(t, l.Close())
		require.Equal(t, whole, fixture.Read(t, path))
	}
}

func TestFileOfAnotherKindIsNotEmptied(t *testing.T) {
	dir := t.TempDir()
	fixture.RejectsOtherFiles(t, filepath.Join(dir, CheckpointFile), func() error { _, err := ReadCheckpoint(dir); return err })
	log := filepath.Join(dir, "orders-0.log")
	fixture.RejectsOtherFiles(t, log, func() error { _, err := OpenLog(log, func(BatchInfo) {}); return err })
}
