package docs

import (
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const root = "../.."

var (
	repo   = os.DirFS(root)
	update = flag.Bool("update", false, "copy code and figures into the documents that show them")
)

// read returns a file of the repository with LF line endings.
func read(t *testing.T, name string) string {
	text, err := fs.ReadFile(repo, name)
	require.NoError(t, err)
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

func glob(t *testing.T, patterns ...string) (names []string) {
	for _, pattern := range patterns {
		matches, err := fs.Glob(repo, pattern)
		require.NoError(t, err)
		names = append(names, matches...)
	}
	return names
}

// inModuleZip reports whether the nested modules are absent, as they are in the module cache.
func inModuleZip(fsys fs.FS) bool {
	modules, _ := fs.Glob(fsys, "*/go.mod") // the pattern is valid
	return len(modules) == 0
}

// checkOrUpdate compares a file with want, or rewrites it if -update is set.
func checkOrUpdate(t *testing.T, name, want string) {
	if *update {
		require.NoError(t, os.WriteFile(filepath.Join(root, name), []byte(want), 0o644))
	}
	assert.Equal(t, want, read(t, name), "%s is out of date; run: go test ./test/docs -update", name)
}
