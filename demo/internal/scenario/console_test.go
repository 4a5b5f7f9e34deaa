package scenario

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestConsoleWritesLinesWhereThereIsNoTerminal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		con := NewConsole(&out, 1000)
		for n := range 1001 {
			con.Show(Progress{Sent: 1000, Replied: n})
		}
		con.Printf("peer %d died", 3)
		con.Done()
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		assert.GreaterOrEqual(t, len(lines), 11, "one for every tenth, and what was said")
		assert.Less(t, len(lines), 100)
		assert.NotContains(t, out.String(), "\r")
		assert.Equal(t, "peer 3 died", lines[len(lines)-1])
	})
}

func TestConsoleRewritesItsLineOnATerminal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		con := NewConsole(&out, 0)
		con.live = true
		con.Show(Progress{Sent: 5, Replied: 5})
		con.Printf("peer 3 died")
		con.Show(Progress{Sent: 6, Replied: 6})
		con.Show(Progress{Sent: 7, Replied: 7})
		con.Done()
		parts := strings.Split(out.String(), "\r\x1b[K")
		require.Len(t, parts, 3)
		assert.Contains(t, parts[0], "5 answered")
		assert.Contains(t, parts[1], "peer 3 died\n")
		assert.Contains(t, parts[1], "6 answered")
		assert.Contains(t, parts[2], "7 answered")
		assert.True(t, strings.HasSuffix(out.String(), "\n"))
	})
}

func TestNumbersAreGroupedByThousands(t *testing.T) {
	for n, want := range map[int]string{0: "0", 999: "999", 1000: "1,000", 1234567: "1,234,567", -1000: "-1,000", -100: "-100"} {
		assert.Equal(t, want, Thousands(n))
	}
}
