package recipes

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestREADME_TheFilesOfEachRowCompileByThemselves(t *testing.T) {
	quick.Long(t)
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	linkToFile, rows := regexp.MustCompile(`\]\((\w+\.go)\)`), 0
	for line := range strings.Lines(string(readme)) {
		if !strings.HasPrefix(line, "|") || !linkToFile.MatchString(line) {
			continue
		}
		rows++
		args := []string{"build", "row.go"}
		for _, link := range linkToFile.FindAllStringSubmatch(line, -1) {
			if !slices.Contains(args, link[1]) {
				args = append(args, link[1])
			}
		}
		output, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
		assert.NoError(t, err, "%s%s", line, output)
	}
	assert.Positive(t, rows)
}
