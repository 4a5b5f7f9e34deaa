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
	"github.com/waitlist-go/waitlist/demo/internal/scenario"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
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
		for _, e := range cfg.Events {
			got = append(got, fmt.Sprint(e.Peer, " ", e.Verb(), " ", e.After))
		}
		assert.Equal(t, want, strings.Join(got, ", "))
	}
}

// A peer that returns has the store that it had, is sent what it missed, and
// counts again.
func TestReturn_ThePeerCatchesUpAndAllStoresAgree(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		step := quick.FullOrShort(500, 5)
		cfg.Window = quick.FullOrShort(256, 2) // fewer writes must not mean fewer round trips
		cfg.Faults.Delay = 2 * time.Millisecond
		cfg.Events = []scenario.Event{{Peer: 3, After: step}, {Peer: 3, After: 3 * step, Returns: true}, {Peer: 2, After: 24 * step}}
		res := mustRun(t, t.Context(), cfg, scenario.Generated(28*step), ignore)
		assert.Equal(t, 28*step, res.Ends[waitlist.EndReached], "peer 3 makes the majority once it is back")
		assert.Equal(t, cfg.Events, res.Happened)
		assert.Equal(t, 2, res.Agreed)
		assert.Equal(t, 28*step, res.Nodes[2].Store.Len())
	})
}
