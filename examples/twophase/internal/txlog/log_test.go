//go:build unix

package txlog

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/internal/fixture"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
)

// decide commits ids, each in a line of its own.
func decide(t *testing.T, l *Log, ids ...string) {
	for _, id := range ids {
		result := make(chan error, 1)
		require.NoError(t, l.Commit(id, func(err error) { result <- err }))
		require.NoError(t, <-result)
	}
}

func reopen(t *testing.T, dir string) *Log {
	l, err := Open(dir, nil)
	require.NoError(t, err)
	t.Cleanup(l.Release)
	return l
}

// leave ends a log as a crash does: nothing more is written.
func leave(l *Log) { l.Release() }

func TestLogKeepsCommitsUntilTheyHaveEnded(t *testing.T) {
	dir := t.TempDir()
	l := reopen(t, dir)
	id, epoch := l.ID, l.Epoch
	decide(t, l, "a", "b")
	l.End("a")
	leave(l)

	l = reopen(t, dir)
	require.Equal(t, id, l.ID)
	require.Greater(t, l.Epoch, epoch, "ids would be used twice")
	require.ElementsMatch(t, []string{"a", "b"}, l.Unsettled(), "an end is not synced, a commit is")
	l.End("a")
	decide(t, l, "c")
	leave(l)

	l = reopen(t, dir)
	require.ElementsMatch(t, []string{"b", "c"}, l.Unsettled())
	l.End("c")
	require.NoError(t, l.Stop())
	leave(l)
	require.Equal(t, []string{"b"}, reopen(t, dir).Unsettled())
}

// Every prefix of the file is what a crash may leave, as long as no line that was
// synced is cut.
func TestTornLastLineIsNoDecision(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "decisions")
	l := reopen(t, dir)
	decide(t, l, "a")
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	decide(t, l, "b")
	leave(l)
	full, err := os.ReadFile(path)
	require.NoError(t, err)
	for n := len(whole); n < len(full); n++ {
		require.NoError(t, os.WriteFile(path, full[:n], 0o600))
		l := reopen(t, dir)
		require.Equal(t, []string{"a"}, l.Unsettled(), "cut at %d of %d", n, len(full))
		leave(l)
	}
}

func TestDamagedLogIsRejected(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "decisions")
	l := reopen(t, dir)
	decide(t, l, "a", "b")
	leave(l)
	valid, err := os.ReadFile(path)
	require.NoError(t, err)
	last := slices.Index(valid[:len(valid)-1], '\n') // end of the first line
	last += 1 + slices.Index(valid[last+1:], '\n')   // end of the line of a
	for i := range last {
		damaged := slices.Clone(valid)
		damaged[i] ^= 1
		require.NoError(t, os.WriteFile(path, damaged, 0o600))
		_, err := Open(dir, nil)
		require.ErrorContains(t, err, "cannot be trusted", "byte %d", i)
	}
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	_, err = Open(dir, nil)
	require.ErrorContains(t, err, "cannot be trusted")
}

func TestDecisionsShareAWrite(t *testing.T) {
	dir := t.TempDir()
	held, release := make(chan struct{}), make(chan struct{})
	var once sync.Once
	l, err := Open(dir, func(failpoint.Step) {
		once.Do(func() { close(held); <-release })
	})
	require.NoError(t, err)
	defer l.Release()
	var decided sync.WaitGroup
	commit := func(id string) {
		decided.Add(1)
		require.NoError(t, l.Commit(id, func(err error) {
			defer decided.Done()
			if err != nil || !l.Committed(id) {
				t.Errorf("%s: %v", id, err)
			}
		}))
	}
	commit("first")
	<-held
	for i := range 100 {
		commit(fmt.Sprint("later-", i))
	}
	require.False(t, l.Committed("first"), "it is not on disk yet")
	close(release)
	decided.Wait()
	content, err := os.ReadFile(filepath.Join(dir, "decisions"))
	require.NoError(t, err)
	lines := slices.Collect(bytes.Lines(content))
	require.Len(t, lines, 3, "the head, the first decision, all others")
	require.NoError(t, l.Stop())
	require.ErrorIs(t, l.Commit("late", nil), ErrNotWritten)
}

// Each log was opened twice. It holds three commits, of which the second has ended.
func TestReleasedLogsOpen(t *testing.T) {
	fixture.Each(t, func(t *testing.T, dir string) {
		l := reopen(t, dir)
		prefix := "twophase-" + l.ID
		require.EqualValues(t, 3, l.Epoch)
		require.ElementsMatch(t, []string{prefix + "-1-1", prefix + "-2-2"}, l.Unsettled())
	})
}

func TestUnknownRecordIsRejected(t *testing.T) {
	dir := t.TempDir()
	header := encodeLine("twophase 0badcafe 1")
	for _, content := range []string{
		header + encodeLine("!a"),
		header + encodeLine("+a ?b") + encodeLine("+c"),
		header + encodeLine("+"),
		encodeLine("twophase 0badcafe 1 version=3") + encodeLine("+a"),
		encodeLine("threephase 0badcafe 1"),
	} {
		fixture.Rejected(t, filepath.Join(dir, "decisions"), []byte(content), func() error {
			_, err := Open(dir, nil)
			return err
		})
	}
}

func TestFileOfAnotherKindIsNotEmptied(t *testing.T) {
	dir := t.TempDir()
	fixture.RejectsOtherFiles(t, filepath.Join(dir, "decisions"), func() error { _, err := Open(dir, nil); return err })
}
