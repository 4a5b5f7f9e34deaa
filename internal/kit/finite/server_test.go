package finite

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestServer_FinishesFourRequestsAtTheRightTimes(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		change func(*Server) // while the first request is in progress
		want   []int64       // milliseconds
	}{
		"steady":       {func(*Server) {}, []int64{10, 20, 50, 60}},
		"slowed":       {func(s *Server) { s.SetSpeed(10) }, []int64{10, 110, 410, 510}},
		"frozen":       {func(s *Server) { s.Freeze(100 * ms) }, []int64{100, 110, 140, 150}},
		"group commit": {func(s *Server) { s.SetCommitTime(45 * ms) }, []int64{55, 100, 100, 145}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, start := NewServer(100), time.Now()
				finished := make(chan time.Duration, 4)
				for _, cost := range []float64{1, 1, 3, 1} {
					s.Submit(cost, func() { finished <- time.Since(start) })
				}
				c.change(s)
				assert.Equal(t, 4, s.Len())
				for _, want := range c.want {
					assert.Equal(t, want, (<-finished).Milliseconds())
				}
			})
		})
	}
}
