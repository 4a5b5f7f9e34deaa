//go:build unix

package main

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/api"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/rpc"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
)

func TestEveryLevelAgainstEverySetOfDead(t *testing.T) {
	for _, shape := range []struct {
		east, west int
		local      string
	}{{3, 3, "east"}, {2, 1, "west"}} {
		for _, dead := range deadSets(shape.east+shape.west, 3) {
			t.Run(fmt.Sprintf("%d+%d/local=%s/dead=%v", shape.east, shape.west, shape.local, dead), func(t *testing.T) {
				w := newTestEnv(t, shape.east, shape.west, func(cfg *Config) { cfg.Local = shape.local })
				require.Equal(t, http.StatusOK, w.put("old", "ALL", "value").status)
				for _, i := range dead {
					w.nodes[i].kill()
				}
				// First the coordinator has to find out by itself, each time anew; then
				// it knows.
				for _, known := range []bool{false, true} {
					if known {
						w.probe()
					}
					live := len(w.c.hints.Pending(w.nodes[0].name))
					if len(dead) > 0 {
						live = len(w.c.hints.Pending(w.nodes[dead[0]].name))
					}
					sent := 0
					for _, level := range api.Levels {
						want := http.StatusServiceUnavailable
						if definition(level, shape.local, w.cfg.Nodes, dead) {
							want = http.StatusOK
						}
						a := w.put(fmt.Sprint("new", level, known), string(level), "x")
						assert.Equal(t, want, a.status, "write at %v, known=%v: %s", level, known, a.body)
						for _, i := range dead {
							assert.NotContains(t, a.Acked, w.nodes[i].name)
						}
						switch {
						case want == http.StatusOK:
							assert.Equal(t, "yes", a.Stored)
							sent++
						case known:
							assert.Equal(t, "no", a.Stored, "hopeless from the start, so nobody was asked")
						}
						a = w.get("old", string(level))
						assert.Equal(t, want, a.status, "read at %v, known=%v: %s", level, known, a.body)
						if want == http.StatusOK {
							assert.Equal(t, "value", string(a.body))
						}
					}
					w.settled()
					if known {
						for i, n := range w.nodes {
							if slices.Contains(dead, i) {
								assert.Equal(t, live+sent, len(w.c.hints.Pending(n.name)), "%s is owed each write that was sent", n.name)
							} else {
								assert.Zero(t, len(w.c.hints.Pending(n.name)), "%s has missed nothing", n.name)
							}
						}
					}
				}
			})
		}
	}
}

// A replica that hangs says neither yes nor no, so what cannot do without it ends at
// its deadline, as unknown, and no sooner.
func TestEveryLevelAgainstHungReplicas(t *testing.T) {
	for _, hung := range [][]int{{5}, {1, 2}, {2, 5}, {3, 4, 5}, {0, 2, 4}} {
		t.Run(fmt.Sprint(hung), func(t *testing.T) {
			clock := waitlist.NewFakeClock(time.Now())
			w := newTestEnv(t, 3, 3, func(cfg *Config) { cfg.Clock, cfg.Hedge = clock, time.Second })
			require.Equal(t, http.StatusOK, w.put("old", "ALL", "value").status)
			w.settled()
			for _, i := range hung {
				w.nodes[i].hangs.Store(true)
			}
			for _, level := range api.Levels {
				for _, method := range []string{http.MethodPut, http.MethodGet} {
					key := "old"
					if method == http.MethodPut {
						key = fmt.Sprint("new", level)
					}
					done := w.later(t.Context(), method, key, "level="+string(level), "x")
					w.eventually("the healthy replicas hold the key before the clock moves", func() bool {
						return !slices.ContainsFunc(w.nodes, func(n *node) bool { return !n.hangs.Load() && n.replica.Get(key).Time == 0 })
					})
					if definition(level, "east", w.cfg.Nodes, hung) {
						var a clientReply
						w.eventually("enough are asked", func() bool {
							select {
							case a = <-done:
								return true
							default:
								clock.Advance(time.Second / 100) // for the reads that called a hung replica
								return false
							}
						})
						assert.Equal(t, http.StatusOK, a.status, "%s at %v", method, level)
						continue
					}
					w.parked(1)
					w.awaitResponses() // of this and earlier ones, before their time is up
					clock.Advance(never - 1)
					assert.Equal(t, 1, w.c.requests.Len(), "%s at %v", method, level)
					clock.Advance(1)
					a := w.receive(done)
					assert.Equal(t, http.StatusGatewayTimeout, a.status, "%s at %v", method, level)
					if method == http.MethodPut {
						assert.Equal(t, "unknown", a.Stored)
					}
				}
			}
			w.awaitResponses()
			clock.Advance(2 * never)
			w.settled()
			for i, n := range w.nodes {
				want := 0
				if slices.Contains(hung, i) {
					want = len(api.Levels)
				}
				assert.Equal(t, want, len(w.c.hints.Pending(n.name)), n.name)
			}
		})
	}
}

func TestANackFailsTheLevelAtOnceAndLeavesAHint(t *testing.T) {
	w := newTestEnv(t, 3, 2)
	w.nodes[0].nacks.Store(true)
	a := w.put("k", "ALL", "v")
	require.Equal(t, http.StatusServiceUnavailable, a.status)
	assert.Equal(t, "unknown", a.Stored)
	assertRefused(t, a, "east-1", "no space left")
	assert.False(t, w.down(w.c.remotes[0]), "who says no is not dead")
	require.Equal(t, http.StatusOK, w.put("k", "QUORUM", "w").status)
	w.settled()
	require.Equal(t, 1, len(w.c.hints.Pending("east-1")), "of one key, the newest version")

	w.nodes[0].nacks.Store(false)
	w.probe()
	assert.Equal(t, "w", string(w.nodes[0].replica.Get("k").Value))
	assert.Zero(t, len(w.c.hints.Pending("east-1")))
}

func TestKilledReplicasConverge(t *testing.T) {
	w := newTestEnv(t, 3, 3)
	require.Equal(t, http.StatusOK, w.put("key0", "ALL", "first").status)
	require.Equal(t, http.StatusOK, w.put("gone", "ALL", "first").status)
	w.nodes[2].kill()
	w.nodes[4].kill()
	for i := range 20 {
		for _, level := range []string{"ONE", "QUORUM", "EACH_QUORUM"} {
			require.Equal(t, http.StatusOK, w.put(fmt.Sprint("key", i), level, fmt.Sprint("value", i, level)).status)
		}
	}
	require.Equal(t, http.StatusOK, w.do(http.MethodDelete, "gone", "level=LOCAL_QUORUM", "").status)
	w.settled()
	require.Equal(t, 21, len(w.c.hints.Pending("east-3")))
	require.Equal(t, 21, len(w.c.hints.Pending("west-2")))

	// The hints outlive the coordinator, and one that is interrupted in the middle.
	w.stopCoordinator()
	w.startCoordinator()
	w.nodes[2].start()
	w.nodes[4].start()
	w.nodes[4].nacks.Store(true)
	w.probe()
	require.Zero(t, len(w.c.hints.Pending("east-3")))
	require.Equal(t, 21, len(w.c.hints.Pending("west-2")))
	w.nodes[4].nacks.Store(false)
	w.stopCoordinator()
	w.startCoordinator()
	require.Zero(t, len(w.c.hints.Pending("east-3")))
	w.probe()
	require.Zero(t, len(w.c.hints.Pending("west-2")))

	for i := range 20 {
		cell := w.nodes[0].replica.Get(fmt.Sprint("key", i))
		assert.Equal(t, fmt.Sprint("value", i, "EACH_QUORUM"), string(cell.Value))
		assert.True(t, w.everywhere(fmt.Sprint("key", i), cell))
	}
	assert.True(t, w.everywhere("gone", w.nodes[0].replica.Get("gone")))
	assert.Equal(t, http.StatusNotFound, w.get("gone", "ALL").status)
}

// A crash is not a shutdown: what counts is what is on disk when the client has its reply.
func TestAHintIsOnDiskBeforeTheReply(t *testing.T) {
	w := newTestEnv(t, 3, 2)
	w.nodes[1].kill()
	w.probe()
	for i := range 10 {
		require.Equal(t, http.StatusOK, w.put(fmt.Sprint("key", i), "ONE", "v").status)
		disk, err := os.ReadFile(w.cfg.HintFile)
		require.NoError(t, err)
		copied := filepath.Join(w.dir, "copy")
		require.NoError(t, os.WriteFile(copied, disk, 0o600))
		h, err := storage.OpenHints(copied)
		require.NoError(t, err)
		assert.Equal(t, i+1, len(h.Pending("east-2")))
		require.NoError(t, h.Close())
	}
}

func TestShutdownLeavesHintsForMissingReplicas(t *testing.T) {
	w := newTestEnv(t, 3, 2)
	w.nodes[3].hangs.Store(true)
	require.Equal(t, http.StatusOK, w.put("k", "ONE", "v").status)
	stuck := w.later(t.Context(), http.MethodPut, "k2", "level=ALL", "v")
	w.eventually("parked", func() bool { return w.c.requests.Len() == 1 && w.c.requests.Stats().Settling == 1 })
	w.awaitResponses()
	w.stopCoordinator()
	a := w.receive(stuck)
	assert.Equal(t, http.StatusServiceUnavailable, a.status)
	assert.Equal(t, "unknown", a.Stored)
	w.startCoordinator()
	assert.Equal(t, 2, len(w.c.hints.Pending("west-1")))
	w.nodes[3].hangs.Store(false)
	w.probe()
	assert.Equal(t, "v", string(w.nodes[3].replica.Get("k2").Value))
	assert.Equal(t, http.StatusOK, w.get("k2", "ALL").status)
}

func TestNothingIsAcceptedWhileClosing(t *testing.T) {
	w := newTestEnv(t, 2, 1)
	require.NoError(t, w.c.shutdown(t.Context()))
	assert.Equal(t, http.StatusServiceUnavailable, w.put("k", "ONE", "v").status)
	assert.Zero(t, w.nodes[0].replica.Get("k"))
	w.front.Close()
	w.c = nil
}

func TestConfigurationsThatCannotWorkAreRejected(t *testing.T) {
	nodes := []rpc.Node{{Name: "a", Datacenter: "east"}, {Name: "b", Datacenter: "west"}}
	for name, cfg := range map[string]Config{
		"no replicas":             {Local: "east"},
		"TWO of one":              {Local: "east", Nodes: nodes[:1]},
		"no replica is local":     {Local: "north", Nodes: nodes},
		"a name used twice":       {Local: "east", Nodes: append(nodes, nodes[0])},
		"a replica without name":  {Local: "east", Nodes: append(nodes, rpc.Node{Datacenter: "east"})},
		"a hint file in no place": {Local: "east", Nodes: nodes, HintFile: filepath.Join(t.TempDir(), "none", "hints")},
	} {
		_, err := newCoordinator(cfg)
		assert.Error(t, err, name)
	}
}

func TestTimestampsNeverRepeat(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Unix(1, 0))
	c := &coordinator{cfg: Config{Clock: clock}}
	seen := make(map[int64]bool)
	for range 100 {
		seen[c.timestamp()] = true
	}
	assert.Len(t, slices.Collect(maps.Keys(seen)), 100)
	clock.Advance(time.Hour)
	assert.Equal(t, time.Unix(3601, 0).UnixMicro(), c.timestamp())
}

// A level that was reached is reached without hints.
func TestALostHintFailsNoWrite(t *testing.T) {
	w := newTestEnv(t, 2, 1)
	w.nodes[0].kill()
	w.probe()
	w.c.hints.Mu.Lock()
	w.c.hints.Journal.Broken = os.ErrPermission
	w.c.hints.Mu.Unlock()
	assert.Equal(t, http.StatusOK, w.put("k", "QUORUM", "v").status)
	w.settled()

	// The replica has no hint, but it has readers.
	w.nodes[0].start()
	w.probe()
	assert.Equal(t, http.StatusOK, w.get("k", "ALL").status)
	assert.Equal(t, "v", string(w.nodes[0].replica.Get("k").Value))
}
