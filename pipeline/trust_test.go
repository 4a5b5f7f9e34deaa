package pipeline

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTransitions_AreThoseOfTheDesignPage(t *testing.T) {
	names := [...]string{working: "working", retrying: "retrying", failing: "failing", doubted: "doubted"}
	rows := []string{"| trust | heard | quiet | broke | ignored | stalled |", "|---|---|---|---|---|---|"}
	for from, row := range transitions {
		cells := []string{names[from]}
		for _, e := range []event{heard, quiet, broke, ignored, stalled} {
			cells = append(cells, names[row[e]])
		}
		rows = append(rows, "| "+strings.Join(cells, " | ")+" |")
	}
	page, err := os.ReadFile("../docs/design.md")
	require.NoError(t, err)
	assert.Contains(t, strings.ReplaceAll(string(page), "\r", ""), strings.Join(rows, "\n"))
}
