package kit

import (
	"cmp"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// Seed returns the seed for a property test: the value of WAITLIST_SEED, or 1.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("WAITLIST_SEED"), "1"), 10, 64)
	require.NoError(t, err, "WAITLIST_SEED")
	t.Logf("WAITLIST_SEED=%d", seed)
	return seed
}
