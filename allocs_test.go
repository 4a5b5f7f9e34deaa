package waitlist_test

import (
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"

	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestAllocs_PerRequest(t *testing.T) {
	if UnderRace() {
		t.Skip("the race detector changes allocation counts")
	}
	for _, w := range workloads {
		t.Run(w.name, func(t *testing.T) {
			request := w.warmUp(t)
			// AllocsPerRun rounds down, so a run is many requests.
			const requests = 10_000
			allocs := testing.AllocsPerRun(1, func() {
				for range requests {
					request()
				}
			})
			// The margin is for shards that grow and shrink as their share of the keys varies.
			assert.LessOrEqual(t, allocs/requests, w.maxAllocs+0.1)
		})
	}
}

func TestAllocs_NoneForRepeatedBursts(t *testing.T) {
	if UnderRace() {
		t.Skip("the race detector changes allocation counts")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a sync.Pool allocates after each collection
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))  // as AllocsPerRun does; each processor has its own part of a pool
	for _, shape := range bursts {
		burst := shape.start(t, shape.size)
		for range 5 {
			burst()
		}
		assert.Zero(t, testing.AllocsPerRun(10, burst), "%s of %d", shape.name, shape.size)
	}
}

// Copying the set of down peers on each call would allocate in proportion to its size.
func TestAllocs_PeerDownDoesNotGrowWithPeersDown(t *testing.T) {
	if UnderRace() {
		t.Skip("the race detector changes allocation counts")
	}
	perPeer := func(peers int) (allocs, bytes float64) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		markPeersDown(peers)
		runtime.ReadMemStats(&after)
		n := float64(peers)
		return float64(after.Mallocs-before.Mallocs) / n, float64(after.TotalAlloc-before.TotalAlloc) / n
	}
	fewAllocs, fewBytes := perPeer(1000)
	manyAllocs, manyBytes := perPeer(10_000)
	assert.Less(t, manyAllocs, 2*fewAllocs)
	assert.Less(t, manyBytes, 2*fewBytes)
}
