package oracle

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	. "github.com/waitlist-go/waitlist/internal/kit"
)

// seeded returns the seed of this run, which WAITLIST_SEED repeats, and logs it.
func seeded(t *testing.T) uint64 {
	t.Helper()
	seed := rand.Uint64()
	if given := os.Getenv("WAITLIST_SEED"); given != "" {
		var err error
		if seed, err = strconv.ParseUint(given, 10, 64); err != nil {
			t.Fatalf("WAITLIST_SEED: %v", err)
		}
	}
	t.Logf("repeat with WAITLIST_SEED=%d", seed)
	return seed
}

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
	if UnderRace() || testing.Short() {
		return uint64(n / 5)
	}
	return uint64(n)
}
