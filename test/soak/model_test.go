package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSoakProgress_LoadsItsOwnFileAndRejectsAnyOther(t *testing.T) {
	file := filepath.Join(t.TempDir(), "state")
	saved, loaded := progress{Seed: 7, Rounds: 3}, progress{}
	require.NoError(t, saved.save(file))
	require.NoError(t, loaded.load(file))
	require.Equal(t, saved, loaded)

	for _, other := range []string{`{"cluster": "orders"}`, `{"Seed": 1} {"Seed": 2}`, "notes"} {
		require.NoError(t, os.WriteFile(file, []byte(other), 0o600))
		require.ErrorContains(t, loaded.load(file), "is not a state file", other)
	}
}
