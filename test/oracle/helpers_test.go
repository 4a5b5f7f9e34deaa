package oracle

import (
	"os"
	"testing"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// report fails a test, and saves the full error to a file.
func report(t *testing.T, err error) {
	t.Helper()
	if file, failed := os.CreateTemp("", "waitlist-failing-*.txt"); failed == nil {
		_, _ = file.WriteString(err.Error())
		_ = file.Close()
		t.Log("written to " + file.Name())
	}
	t.Fatalf("%.5000s", err)
}

// trials scales a number of plans down for a quick run.
func trials(n int) uint64 {
	return uint64(quick.FullOrShort(n, max(n/10, 2)))
}
