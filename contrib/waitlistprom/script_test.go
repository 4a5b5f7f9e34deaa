package waitlistprom_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/debug"
)

// node has a list of each kind, under a majority of three.
type node struct {
	t      *testing.T
	writes *waitlist.WaitingList[int]
	log    *waitlist.WatermarkList[int]
	index  int
}

func (n *node) write(responders ...waitlist.PeerID) {
	assert.NoError(n.t, n.writes.Add(n.index, waitlist.Majority(1, 2, 3), drop))
	for _, peer := range responders {
		n.writes.Ack(n.index, peer)
	}
}

func (n *node) commit() {
	n.log.Ack(n.index, 1)
	n.log.Ack(n.index, 2)
}

// healthy has peer 3 respond 5 seconds after the quorum.
func (n *node) healthy() {
	n.write(1, 2)
	n.commit()
	time.Sleep(5 * time.Second)
	n.writes.Ack(n.index, 3)
	n.log.Ack(n.index, 3)
}

// nackedWrite has peer 3 nack a write before the others complete it.
func (n *node) nackedWrite() {
	n.write(1)
	n.writes.Nack(n.index, 3, nil)
	n.writes.Ack(n.index, 2)
}

// loseLeadership fails many parked requests at first, and then does nothing.
func (n *node) loseLeadership() {
	if n.index > 1 {
		return
	}
	for key := range 5000 {
		assert.NoError(n.t, n.writes.Add(key, waitlist.External(), drop))
	}
	n.writes.FailAll(nil)
}

// writeToClosedList closes the node's list, and then has it reject a write.
func (n *node) writeToClosedList() {
	assert.NoError(n.t, n.writes.Close())
	assert.ErrorIs(n.t, n.writes.Add(n.index, waitlist.All(1), drop), waitlist.ErrClosed)
}

// A script drives the lists of a node directly. During the fault it repeats step, with pauses of
// 6 seconds.
type script struct {
	list string
	step func(*node)
}

func (s script) start(t *testing.T, m *waitlistprom.Metrics) (stop func()) {
	n := &node{
		t:      t,
		writes: watched[int](m, waitlist.Options{Name: s.list, TrackPeers: true, Shards: 1}),
		log:    waitlist.NewWatermarkList(0, m.Instrument(waitlist.Options{Name: "log"})),
	}
	waitlistprom.Watch(m, n.log)
	_, err := n.log.SetQuorum(waitlist.Majority(1, 2, 3), nil)
	require.NoError(t, err)
	var running sync.WaitGroup
	running.Go(func() {
		began := time.Now()
		time.Sleep(faultStarts)
		for faulty(time.Since(began)) {
			n.index++
			s.step(n)
			time.Sleep(6 * time.Second)
		}
	})
	return func() {
		running.Wait()
		n.writes.Close()
		n.log.Close()
	}
}

func TestScrape_TwoServersAgreeOnAFollowerNineSecondsBehind(t *testing.T) {
	m, clock := waitlistprom.New(waitlistprom.Options{PeerName: waitlistprom.RosterNames(waitlist.NewRoster("a", "b", "c"))}), waitlist.NewFakeClock(time.Unix(0, 0))
	log := waitlist.NewWatermarkList(0, m.Instrument(waitlist.Options{Name: "log", Clock: clock}))
	waitlistprom.Watch(m, log)
	_, err := log.SetQuorum(waitlist.Majority(1, 2, 3), nil)
	require.NoError(t, err)
	page, servers := debug.Handler(debug.List("", log), debug.Names(waitlist.NewRoster("a", "b", "c").Name)), registry(t, m)
	index := 0
	for minute := range 3 {
		for range 120 {
			index++
			log.Ack(index, 1)
			log.Ack(index, 2)
			log.Ack(index-18, 3)
			if clock.Advance(time.Second / 2); minute > 0 && (index%30 == 0 || index%30 == 5) {
				require.Equal(t, []string{"c:lagging"}, gauged(t, servers))
				require.Equal(t, "c:lagging", unhealthy(t, page))
			}
		}
	}
}
