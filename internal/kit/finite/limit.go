package finite

import "time"

// RecommendedLimit is the formula of docs/overload.md, for its R, T and L.
func RecommendedLimit(rate float64, deadline, roundTrip time.Duration) int {
	return int(max(rate*deadline.Seconds()/4, 1.5*rate*roundTrip.Seconds()+10))
}
