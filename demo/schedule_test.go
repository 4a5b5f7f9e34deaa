package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

func TestEvents_APeerDiesAndReturnsByTurns(t *testing.T) {
	for flags, want := range map[string]string{
		"-return 3@9000 -kill 3@5000":                           "3 die 5000, 3 return 9000",
		"-kill 3@5 -return 3@5":                                 "3 die 5, 3 return 5",
		"-kill 2@9 -kill 3@5":                                   "3 die 5, 2 die 9",
		"-kill 3@1 -return 3@2 -kill 3@3 -return 3@4 -kill 2@3": "3 die 1, 3 return 2, 3 die 3, 2 die 3, 3 return 4",
	} {
		cfg, _, err := parse(strings.Fields(flags), nil, io.Discard)
		require.NoError(t, err, flags)
		var got []string
		for _, e := range cfg.events {
			got = append(got, fmt.Sprint(e.peer, " ", e.verb(), " ", e.after))
		}
		assert.Equal(t, want, strings.Join(got, ", "))
	}
}

// A peer that returns has the store that it had, is sent what it missed, and
// counts again.
func TestReturn_ThePeerCatchesUpAndAllStoresAgree(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg config) {
		step := sized(500, 20)
		cfg.window = sized(256, 2)              // fewer writes must not mean fewer round trips
		cfg.faults.delay = 2 * time.Millisecond // peer 3 is back in time, before peer 2 dies
		cfg.events = []event{{peer: 3, after: step}, {peer: 3, after: 3 * step, returns: true}, {peer: 2, after: 24 * step}}
		res := mustRun(t, t.Context(), cfg, generated(28*step), ignore)
		assert.Equal(t, 28*step, res.ends[waitlist.EndReached], "peer 3 makes the majority once it is back")
		assert.Equal(t, cfg.events, res.happened)
		assert.Equal(t, 2, res.agreed)
		assert.Equal(t, 28*step, res.nodes[2].store.len())
	})
}
