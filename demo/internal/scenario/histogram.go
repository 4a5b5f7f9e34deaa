package scenario

import (
	"math/bits"
	"time"
)

// A Histogram counts durations in buckets that are 1/32 wide or less, so that it
// stays small however many there are.
type Histogram struct {
	counts [64 * perOctave]int
	Count  int
	Max    time.Duration
}

const (
	octaveBits = 5
	perOctave  = 1 << octaveBits
)

// bucketOf numbers buckets in the order of what falls into them. Below 32 ns each
// has its own; from there on 32 share each power of two.
func bucketOf(d time.Duration) int {
	v := uint64(max(d, 0))
	shift := max(bits.Len64(v)-1-octaveBits, 0)
	return shift<<octaveBits + int(v>>shift)
}

// upper is the longest duration that falls into a bucket.
func upper(bucket int) time.Duration {
	shift := max(bucket>>octaveBits-1, 0)
	return time.Duration((uint64(bucket-shift<<octaveBits)+1)<<shift - 1)
}

func (h *Histogram) add(d time.Duration) {
	h.counts[bucketOf(d)]++
	h.Count++
	h.Max = max(h.Max, d)
}

// Percentile returns a duration that this share of all did not exceed, at most
// 1/32 too long.
func (h *Histogram) Percentile(share float64) time.Duration {
	rest := int(share * float64(h.Count))
	for b, n := range h.counts {
		if rest -= n; rest < 0 {
			return min(upper(b), h.Max)
		}
	}
	return h.Max
}
