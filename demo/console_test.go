package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestConsoleWritesLinesWhereThereIsNoTerminal(t *testing.T) {
	var out strings.Builder
	con := newConsole(&out, 1000)
	for n := range 1001 {
		con.show(progress{sent: 1000, answered: n})
	}
	con.say("peer %d died", 3)
	con.done()
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	assert.GreaterOrEqual(t, len(lines), 11, "one for every tenth, and what was said")
	assert.Less(t, len(lines), 100)
	assert.NotContains(t, out.String(), "\r")
	assert.Equal(t, "peer 3 died", lines[len(lines)-1])
}

func TestConsoleRewritesItsLineOnATerminal(t *testing.T) {
	var out strings.Builder
	con := newConsole(&out, 0)
	con.live = true
	con.show(progress{sent: 5, answered: 5})
	con.say("peer 3 died")
	con.show(progress{sent: 6, answered: 6})
	con.show(progress{sent: 7, answered: 7})
	con.done()
	parts := strings.Split(out.String(), "\r\x1b[K")
	require.Len(t, parts, 3)
	assert.Contains(t, parts[0], "5 answered")
	assert.Contains(t, parts[1], "peer 3 died\n")
	assert.Contains(t, parts[1], "6 answered")
	assert.Contains(t, parts[2], "7 answered")
	assert.True(t, strings.HasSuffix(out.String(), "\n"))
}

func TestNumbersAreGroupedByThousands(t *testing.T) {
	for n, want := range map[int]string{0: "0", 999: "999", 1000: "1,000", 1234567: "1,234,567", -1000: "-1,000", -100: "-100"} {
		assert.Equal(t, want, thousands(n))
	}
}
