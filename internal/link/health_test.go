package link

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestHealth_TrustAndLinesAfterEachHistory(t *testing.T) {
	const (
		failed = "connection failed"
		slow   = "peer is lagging, but is still sent every write"
		misses = "peer is lagging, and misses the writes that succeed without it"
	)
	for script, want := range map[string]struct {
		trust trust
		lines []string
	}{
		"open 1m close":                    {working, []string{"idle connection closed"}},
		"refuse":                           {retrying, []string{failed}},
		"refuse 1s refuse":                 {failing, []string{failed}},
		"refuse 10s refuse":                {failing, []string{failed, failed}},
		"refuse refuse open 1s":            {working, []string{failed, "reconnected"}},
		"open send close open send close":  {doubted, []string{failed}},
		"open send 9s":                     {working, nil},
		"open send 12s":                    {doubted, nil},
		"open send stall open 1m":          {doubted, []string{failed}},
		"open send stall open 3m":          {working, []string{failed, "reconnected"}},
		"open send stall open send ack 1s": {working, []string{failed, "reconnected"}},
		"open send send 8s ack 1s":         {working, []string{slow}},
		"open send send late ack 1s close": {retrying, []string{slow, misses, failed}},
	} {
		r := play(script)
		var lines []string
		for _, l := range r.lines {
			lines = append(lines, l.Msg)
		}
		assert.Equal(t, want.trust, r.trust, script)
		assert.Equal(t, want.lines, lines, script)
	}
}
