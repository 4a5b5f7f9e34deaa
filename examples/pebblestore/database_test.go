package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/internal/fixture"
)

// layouts are the places of the database in a node's directory, in versions 1 and 2.
var layouts = []string{".", "rows.pebble"}

// copySample returns a node's directory that has the database of testdata/v1 in each of places.
func copySample(t *testing.T, places ...string) string {
	dir := t.TempDir()
	for _, place := range places {
		require.NoError(t, os.CopyFS(filepath.Join(dir, place), os.DirFS("testdata/v1")))
	}
	return dir
}

// storedValue opens the storage of replica a, and returns the value of a key.
func storedValue(t *testing.T, dir, key string) string {
	s, err := openStorage(vfs.Default, dir, identityOf("a"))
	require.NoError(t, err)
	defer s.db.Close()
	row, err := s.get([]byte(key))
	require.NoError(t, err)
	return string(row.GetValue())
}

// refusalToOpen returns the error of openStorage, which must leave dir as it is.
func refusalToOpen(t *testing.T, dir string) error {
	before := fixture.Tree(t, dir)
	s, err := openStorage(vfs.Default, dir, identityOf("a"))
	if !assert.Error(t, err) {
		require.NoError(t, s.db.Close())
	}
	assert.True(t, maps.Equal(before, fixture.Tree(t, dir)), "the directory has changed")
	return err
}

func TestStorage_KeepsOtherFilesInItsDirectory(t *testing.T) {
	names := strings.Fields("20261230.log 1.log 2026-12.log 7.sst 7.blob MANIFEST-1 OPTIONS-1 " +
		"temporary.1.dbtmp CURRENT.1.dbtmp marker.txt CURRENT LOCK")
	for _, name := range names {
		for _, beforeCreate := range []bool{false, true} {
			dir := t.TempDir()
			file := filepath.Join(dir, name)
			if beforeCreate {
				require.NoError(t, os.WriteFile(file, []byte("mine"), 0o600))
			}
			require.NoError(t, createStorage(vfs.Default, dir, identityOf("a")))
			if !beforeCreate {
				require.NoError(t, os.WriteFile(file, []byte("mine"), 0o600))
			}
			assert.Empty(t, storedValue(t, dir, "k"))
			assert.Equal(t, "mine", string(fixture.Read(t, file)), name)
		}
	}
}

func TestStorage_CreateChangesNothingBesideADatabase(t *testing.T) {
	for _, layout := range layouts {
		dir := copySample(t, layout)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "marker.txt"), nil, 0o600))
		before := fixture.Tree(t, dir)
		for _, path := range []string{dir, dir + "/missing/..", filepath.Join(dir, layout)} {
			assert.ErrorIs(t, createStorage(vfs.Default, path, identityOf("a")), pebble.ErrDBNotPristine, path)
		}
		assert.True(t, maps.Equal(before, fixture.Tree(t, dir)), "the directory has changed")
	}
}

// An earlier release leaves a directory with only LOCK in it, if it finds no database there.
func TestStorage_OpensTheLayoutThatHoldsADatabase(t *testing.T) {
	for i, layout := range layouts {
		dir := copySample(t, layout)
		other := filepath.Join(dir, layouts[1-i])
		require.NoError(t, os.MkdirAll(other, 0o700))
		assert.Equal(t, "in the log", storedValue(t, dir, "log"))
		require.NoError(t, os.WriteFile(filepath.Join(other, "LOCK"), nil, 0o600))
		assert.Equal(t, "in the log", storedValue(t, dir, "log"))
	}
}

func TestStorage_OpenRejectsNoDatabaseAndTwo(t *testing.T) {
	assert.ErrorIs(t, refusalToOpen(t, t.TempDir()), pebble.ErrDBDoesNotExist)
	assert.ErrorContains(t, refusalToOpen(t, copySample(t, layouts...)),
		"are two databases, and either may lack writes; replace the member")
}

func TestStorage_OpenRejectsADatabaseWithoutALog(t *testing.T) {
	for _, layout := range layouts {
		dir := copySample(t, layout)
		database := filepath.Join(dir, layout)
		require.NoError(t, os.Remove(filepath.Join(database, "000017.log")))
		assert.ErrorContains(t, refusalToOpen(t, dir), fmt.Sprintf("the *.log files of %q are gone", database))

		// README.md says how to start all the same, and at what price.
		require.NoError(t, os.WriteFile(filepath.Join(database, "000000.log"), nil, 0o600))
		assert.Equal(t, "in a table", storedValue(t, dir, "table"))
		assert.Empty(t, storedValue(t, dir, "log"))
	}
}

// The first start ends after Pebble has flushed the old log, and before it has created the new one.
func TestStorage_OpensAfterAnInterruptedStart(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, createStorage(vfs.Default, dir, identityOf("a")))
	fs, broken := diskWithFault(vfs.Default, ".log", failing(errOutage, errorfs.OpCreate))
	broken.Store(true)
	_, err := openStorage(fs, dir, identityOf("a"))
	require.ErrorIs(t, err, errOutage)
	oldLogs, _ := filepath.Glob(filepath.Join(dir, subdirectory, "*.log")) // the pattern is valid
	require.Len(t, oldLogs, 1)

	assert.Empty(t, storedValue(t, dir, "k"))
	assert.NoFileExists(t, oldLogs[0])
}
