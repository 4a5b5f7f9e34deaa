package finite

import "time"

// RecommendedLimit returns the limit on requests in flight that docs/overload.md recommends. That
// page calls the arguments R, T and L. The rate is in requests a second.
func RecommendedLimit(rate float64, deadline, roundTrip time.Duration) int {
	return int(max(rate*deadline.Seconds()/4, 1.5*rate*roundTrip.Seconds()+10))
}
