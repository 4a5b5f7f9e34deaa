package quorumrpc

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// In each row, requests 1 to 4 are sent at time 0, with a deadline of 900 ms. A request is thus
// slow after 300 ms.
func TestOrder(t *testing.T) {
	type step struct {
		ms       int
		response uint64 // 0 if only time passes
		counts   int
	}
	for rule, steps := range map[string][]step{
		"responses in order count at once":           {{1, 1, 1}, {2, 2, 1}},
		"a response waits for earlier requests":      {{1, 3, 0}, {2, 2, 0}, {3, 1, 3}},
		"an overtaken request is written off":        {{1, 2, 0}, {299, 0, 0}, {300, 0, 2}},
		"a written-off request counts only once":     {{1, 2, 0}, {300, 0, 2}, {400, 1, 0}},
		"a silent replica has nothing written off":   {{5000, 0, 0}},
		"a queue prevents write-offs for a while":    {{1, 4, 0}, {300, 1, 1}, {599, 0, 0}, {600, 0, 3}},
		"a response after the deadline is no queue":  {{1, 4, 0}, {901, 1, 4}},
		"but it keeps up the sign of an earlier one": {{1, 4, 0}, {800, 1, 1}, {1000, 2, 1}, {1299, 0, 0}},
	} {
		t.Run(rule, func(t *testing.T) {
			o, start := newOrder(900*time.Millisecond), time.Now()
			for id := range uint64(4) {
				o.sent(start, id+1)
			}
			for _, s := range steps {
				now := start.Add(time.Duration(s.ms) * time.Millisecond)
				assert.Equal(t, s.response != 0, o.received(now, s.response))
				assert.Equal(t, s.counts, o.count(now), "at %d ms", s.ms)
			}
		})
	}
}
