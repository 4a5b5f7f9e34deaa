package adaptive

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestProbes_AreTriggeredByTimeOnlyUnderLightTraffic(t *testing.T) {
	for name, c := range map[string]struct {
		pause  time.Duration
		spares int
		hung   bool
		want   int // in 3,300 calls
	}{
		"without a clock":            {0, 1, true, 100},
		"busy":                       {ms, 1, true, 100},
		"one call a second":          {time.Second, 1, false, 107},
		"one call a second, hung":    {time.Second, 1, true, 818},
		"one call an hour":           {time.Hour, 1, false, 1100},
		"one call an hour, 98 spare": {time.Hour, 98, true, 33},
	} {
		var p Peer
		var now time.Time
		probes := 0
		for range 3300 {
			if now = now.Add(c.pause); p.CallStarted(Candidate{}, false, c.spares, now) {
				if probes++; c.hung || probes == 1 {
					p.Unanswered(RPC{})
				} else {
					p.Unanswered(RPC{Backup: true}) // a hedge is expected to lose
				}
			}
		}
		assert.Equal(t, c.want, probes, name)
	}
}
