//go:build unix

package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/api"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
)

// Between a request's look at who is down and its end, a replica may come back. The
// request has not called it, and must not wait for it.
func TestCall_NobodyWaitsForAReplicaThatWasNotCalled(t *testing.T) {
	w := newTestEnv(t, 2, 1)
	w.nodes[2].kill()
	w.probe()
	w.nodes[1].hangs.Store(true)
	done := w.later(t.Context(), http.MethodPut, "k", "level=QUORUM", "v")
	w.parked(1)
	w.nodes[2].start()
	w.c.probe(t.Context(), w.c.remotes[2])
	w.parked(1)
	w.nodes[1].kill() // the last that could have helped
	assert.Equal(t, http.StatusServiceUnavailable, w.receive(done).status, "at once, and not at the deadline")
}

func TestAClientThatLeavesLeavesNothingParked(t *testing.T) {
	w := newTestEnv(t, 3, 2)
	w.nodes[0].hangs.Store(true)
	ctx, leave := context.WithCancel(t.Context())
	done := w.later(ctx, http.MethodPut, "k", "level=ALL", "v")
	w.parked(1)
	leave()
	assert.Equal(t, -1, w.receive(done).status)
	w.parked(0)
	assert.EqualValues(t, 1, w.c.requests.Stats().Canceled)

	// The write continues without the client.
	w.eventually("stored", func() bool { return string(w.nodes[4].replica.Get("k").Value) == "v" })
}

func TestAReadRepairsBeforeItReplies(t *testing.T) {
	w := newTestEnv(t, 3, 2)
	newest := storage.Cell{Value: []byte("new"), Time: 20}
	for i, n := range w.nodes {
		cell := storage.Cell{Value: []byte("old"), Time: 10}
		if i == 3 {
			cell = newest
		}
		require.NoError(t, n.replica.Put("k", cell))
	}
	a := w.get("k", "ALL")
	assert.Equal(t, "new", string(a.body))
	assert.True(t, w.everywhere("k", newest), "when the client has its answer")
}

// The nearest replica is slow, so another is called and responds with an old version. When
// the slow one has responded after all, the other gets the newest.
func TestRead_LateResponseRepairsAFasterStaleReplica(t *testing.T) {
	w := newTestEnv(t, 3, 2, func(cfg *Config) { cfg.Hedge = time.Millisecond })
	newest := storage.Cell{Value: []byte("new"), Time: 20}
	require.NoError(t, w.nodes[0].replica.Put("k", newest))
	for _, n := range w.nodes[1:] { // a slow machine asks more than one of them
		require.NoError(t, n.replica.Put("k", storage.Cell{Value: []byte("old"), Time: 10}))
	}
	release := w.nodes[0].holdNext()
	assert.Equal(t, "old", string(w.get("k", "ONE").body))
	release()
	w.settled()
	assert.Equal(t, "new", string(w.nodes[1].replica.Get("k").Value))
}

func TestRead_AsksNoMoreThanItNeeds(t *testing.T) {
	w := newTestEnv(t, 3, 3, func(cfg *Config) { cfg.Local = "west" })
	require.Equal(t, http.StatusOK, w.put("k", "ALL", "v").status)
	called := func(level string) (names []string) {
		for _, n := range w.nodes {
			n.gets.Store(0)
		}
		require.Equal(t, http.StatusOK, w.get("k", level).status)
		w.settled()
		for _, n := range w.nodes {
			for range n.gets.Load() {
				names = append(names, n.name)
			}
		}
		return names
	}
	assert.Equal(t, []string{"west-1"}, called("ONE"))
	assert.Equal(t, []string{"east-1", "west-1", "west-2", "west-3"}, called("QUORUM"))
	assert.Equal(t, []string{"west-1", "west-2"}, called("LOCAL_QUORUM"))
	assert.Equal(t, []string{"east-1", "east-2", "west-1", "west-2"}, called("EACH_QUORUM"))
	w.nodes[3].nacks.Store(true)
	assert.Equal(t, []string{"west-2"}, called("ONE"))
	assert.Equal(t, []string{"west-2", "west-3"}, called("LOCAL_QUORUM"))
	assert.Len(t, called("QUORUM"), 4)
}

func TestWrite_LeavesNoHintForAReplicaThatAcksLate(t *testing.T) {
	w := newTestEnv(t, 3, 0)
	release := w.nodes[2].holdNext()
	require.Equal(t, http.StatusOK, w.put("k", "QUORUM", "v").status)
	w.eventually("it settles", func() bool { return w.c.requests.Stats().Settling == 1 })
	release()
	w.settled()
	assert.Zero(t, w.c.hints.Journal.Records, "no hint was ever written")

	w.nodes[1].nacks.Store(true)
	require.Equal(t, http.StatusOK, w.put("k", "QUORUM", "w").status)
	w.settled()
	assert.Equal(t, 1, w.c.hints.Journal.Records, "one hint, written once")
}

func TestWrite_LocalQuorumLeavesHintsForRemoteReplicas(t *testing.T) {
	w := newTestEnv(t, 2, 2)
	w.nodes[2].nacks.Store(true)
	w.nodes[3].kill()
	w.probe()
	require.Equal(t, http.StatusOK, w.put("k", "LOCAL_QUORUM", "v").status)
	w.settled()
	assert.Equal(t, []int{0, 0, 1, 1}, []int{len(w.c.hints.Pending("east-1")), len(w.c.hints.Pending("east-2")), len(w.c.hints.Pending("west-1")), len(w.c.hints.Pending("west-2"))})
}

func TestWrite_LaterWriteReplacesAnEarlierOne(t *testing.T) {
	w := newTestEnv(t, 2, 1)
	ahead := strconv.FormatInt(time.Now().Add(30*time.Second).UnixMicro(), 10)
	assert.Equal(t, http.StatusBadRequest, w.do(http.MethodPut, "k", "timestamp="+ahead, "first").status)
	for i := range 50 {
		require.Equal(t, http.StatusOK, w.put("k", "QUORUM", fmt.Sprint(i)).status)
		require.Equal(t, fmt.Sprint(i), string(w.get("k", "QUORUM").body))
	}
	require.Equal(t, http.StatusOK, w.do(http.MethodDelete, "k", "", "").status)
	require.Equal(t, http.StatusNotFound, w.get("k", "QUORUM").status)
	require.Equal(t, http.StatusOK, w.put("k", "QUORUM", "again").status)
	require.Equal(t, "again", string(w.get("k", "QUORUM").body))
}

// Of a write that failed, a minority may know. Once one read at QUORUM has seen it,
// every later one has to, or the read has to say that it failed.
func TestAReadThatCannotRepairFails(t *testing.T) {
	w := newTestEnv(t, 3, 2)
	require.NoError(t, w.nodes[0].replica.Put("k", storage.Cell{Value: []byte("new"), Time: 20}))
	w.nodes[3].kill()
	w.nodes[4].kill()
	w.probe()
	// With two dead, QUORUM needs the three that live. One of them loses its disk's
	// trust: it reads, but cannot write.
	w.nodes[2].replica.Mu.Lock()
	w.nodes[2].replica.Journal.Broken = os.ErrPermission
	w.nodes[2].replica.Mu.Unlock()
	a := w.get("k", "QUORUM")
	assert.Equal(t, http.StatusServiceUnavailable, a.status)
	assertRefused(t, a, "east-3", "permission")
	w.eventually("who can be repaired is", func() bool { return string(w.nodes[1].replica.Get("k").Value) == "new" })
}

func TestTiesHaveOneWinnerEverywhere(t *testing.T) {
	w := newTestEnv(t, 3, 2)
	const at = 1e15
	for i, values := range [][]string{{"apple", "pear"}, {"pear", "apple"}} {
		key := fmt.Sprint("k", i)
		write := func(c storage.Cell) {
			require.Equal(t, waitlist.EndReached, w.c.write(t.Context(), api.All, key, c).End)
		}
		for _, v := range values {
			write(storage.Cell{Time: at, Value: []byte(v)})
		}
		assert.Equal(t, "pear", string(w.get(key, "ALL").body))
		write(storage.Cell{Time: at, Deleted: true})
		write(storage.Cell{Time: at, Value: []byte("zebra")})
		assert.Equal(t, http.StatusNotFound, w.get(key, "ONE").status)
		assert.True(t, w.everywhere(key, w.nodes[0].replica.Get(key)))
	}
}

func TestNewerIsATotalOrder(t *testing.T) {
	ascending := []storage.Cell{
		{},
		{Time: 1},
		{Time: 1, Value: []byte("a")},
		{Time: 1, Value: []byte("ab")},
		{Time: 1, Value: []byte("b")},
		{Time: 1, Deleted: true},
		{Time: 2, Value: []byte("a")},
	}
	for i, c := range ascending {
		for j, d := range ascending {
			assert.Equal(t, i > j, c.Newer(d), "%v, %v", c, d)
		}
	}
}

func TestRead_AnOutageIsNotReportedAsAbsence(t *testing.T) {
	w := newTestEnv(t, 3, 0)
	require.NoError(t, w.nodes[0].replica.Put("k", storage.Cell{Value: []byte("v"), Time: 1}))
	w.nodes[1].kill() // the third replica is up, and lacks the key
	assert.Equal(t, http.StatusServiceUnavailable, w.get("k", "ALL").status)
	assert.Equal(t, "v", string(w.get("k", "QUORUM").body))
	assert.Equal(t, http.StatusNotFound, w.get("absent", "QUORUM").status)
	w.nodes[0].kill()
	assert.Equal(t, http.StatusServiceUnavailable, w.get("absent", "QUORUM").status)
}
