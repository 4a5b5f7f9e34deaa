package oracle

import (
	"os"
	"testing"

	. "github.com/waitlist-go/waitlist/internal/kit"
)

// report fails a test, and writes what made it fail where that survives it.
func report(t *testing.T, err error) {
	t.Helper()
	if file, failed := os.CreateTemp("", "waitlist-failing-*.txt"); failed == nil {
		_, _ = file.WriteString(err.Error())
		_ = file.Close()
		t.Log("written to " + file.Name())
	}
	t.Fatalf("%.5000s", err)
}

// trials is how many plans a test tries that deserves n.
func trials(n int) uint64 {
	if Quick() {
		return uint64(max(n/20, 12))
	}
	return uint64(n)
}
