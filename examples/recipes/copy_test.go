package recipes

import (
	"go/build"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

var (
	linkToFile   = regexp.MustCompile(`\]\(([\w/]+\.go)\)`)
	linkToFolder = regexp.MustCompile(`folder \[\w+\]\((\w+)\)`)
)

// filesOfRow returns the files that a row of the README says to copy.
func filesOfRow(t *testing.T, row string) (files []string) {
	if link := linkToFolder.FindStringSubmatch(row); link != nil {
		folder, err := build.ImportDir(link[1], 0)
		require.NoError(t, err)
		for _, file := range folder.GoFiles {
			files = append(files, path.Join(link[1], file))
		}
		return files
	}
	for _, link := range linkToFile.FindAllStringSubmatch(row, -1) {
		files = append(files, link[1])
	}
	if files != nil && path.Dir(files[0]) == "." {
		files = append(files, "row.go")
	}
	slices.Sort(files)
	return slices.Compact(files)
}

func TestREADME_TheFilesOfEachRowCompileByThemselves(t *testing.T) {
	quick.Skip(t)
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	goTool := func(files []string, args ...string) string {
		output, err := exec.CommandContext(t.Context(), "go", append(args, files...)...).CombinedOutput()
		assert.NoError(t, err, "%s: %s", files, output)
		return string(output)
	}
	rows := 0
	for line := range strings.Lines(string(readme)) {
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| To |") {
			continue
		}
		rows++
		files := filesOfRow(t, line)
		require.NotEmpty(t, files, "nothing to copy in %s", line)
		goTool(files, "build")

		// These imports would compile here, but a user's module cannot or should not have them.
		for imported := range strings.FieldsSeq(goTool(files, "list", "-f", `{{join .Imports " "}}`)) {
			if isStandIn := path.Base(imported) == "storepb"; !isStandIn {
				assert.NotRegexp(t, `/(internal|examples)(/|$)`, imported, line)
			}
		}
	}
	assert.Positive(t, rows)
}
