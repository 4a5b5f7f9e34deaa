package waitlistprom_test

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/fanout"
)

// fleetScenes are the faults of a list with many peers.
func fleetScenes() []scene {
	nack, hang := response{0, errOutage}, response{time.Hour, nil}
	many := func(alert string, peers int) string { return "PeersUnhealthy " + ofPeers(alert, peers) }
	return []scene{
		{"10 of 25 peers nack", fleet{peers: 25, need: 13, faulty: 10, fault: nack}, warns(ofPeers("PeerFailing:%d", 10))},
		{"11 of 25 peers nack", fleet{peers: 25, need: 13, faulty: 11, fault: nack}, warnsWithin(many("PeerFailing:%d", 11), 240)},
		{"60 peers nack everything", fleet{peers: 60, need: 31, faulty: 60, fault: nack}, pages("Unreachable", 195, many("PeerFailing:%d", 60))},
		{"11 of 25 peers hang", fleet{peers: 25, need: 13, faulty: 11, fault: hang}, warnsWithin(many("PeerSilent:%d", 11), 225)},
		{"11 of 25 peers are slow", fleet{peers: 25, need: 13, faulty: 11, fault: response{60 * ms, nil}}, warns(many("PeerSlow:%d", 11))},
		{"11 of 25 peers are down", fleet{peers: 25, need: 13, faulty: 11, down: true}, warnsWithin(many("PeerDown:%d", 11), 75)},
		{"11 of 25 peers of an exempt list are down", fleet{list: "longpoll", peers: 25, need: 13, faulty: 11, down: true}, warns(many("PeerDown:%d", 11))},
		{"11 of 25 peers of an exempt list hang", fleet{list: "longpoll", peers: 25, need: 13, faulty: 11, fault: hang}, quiet},
		{"11 of 25 peers are in a crash loop", fleet{peers: 25, need: 13, faulty: 11, down: true, period: 2 * time.Minute}, warns(many("PeerFlapping:%d", 11))},
		{"11 of 25 peers nack for 30 s", fleet{peers: 25, need: 13, faulty: 11, fault: nack, length: 30 * time.Second}, quiet},
		{"11 of 25 peers restart", fleet{peers: 25, need: 13, faulty: 11, down: true, length: 30 * time.Second}, quiet},
		{"11 peers without a label nack for 30 s", fleet{maxPeers: 12, peers: 25, need: 13, healthy: 12, faulty: 11, fault: nack, length: 30 * time.Second}, quiet},
		{"more peers nack than have a label", fleet{maxPeers: 12, peers: 50, need: 26, faulty: 20, fault: nack}, warns(many("PeerFailing:%d", 12) + " PeerFailing:other")},
		{"11 untracked peers hang", fleet{peers: 25, need: 25, faulty: 11, fault: hang, untracked: true},
			pages("RequestsTimeOut", 195, "RequestsTimeOut "+many("PeerMissing:%d", 11))},
		{"11 untracked peers hang for 30 s", fleet{peers: 25, need: 25, faulty: 11, fault: hang, untracked: true, length: 30 * time.Second}, quiet},
		{"the 101st peer hangs", fleet{peers: 101, need: 101, healthy: 100, faulty: 1, fault: hang, untracked: true}, pages("RequestsTimeOut", 195, "RequestsTimeOut")},
	}
}

// ofPeers formats an alert for each of the first peers.
func ofPeers(format string, peers int) string {
	var names []string
	for peer := range peers {
		names = append(names, fmt.Sprintf(format, peer))
	}
	return strings.Join(names, " ")
}

// A fleet is a fanout group that calls all its peers once a second. They are numbered from 0.
type fleet struct {
	list            string // by default "changes"
	peers, need     int
	healthy, faulty int // how many peers precede the faulty ones, and how many of those there are
	fault           response
	down            bool          // the faulty peers are marked down instead
	length          time.Duration // of the fault, if it ends early
	period          time.Duration // if set, the peers are faulty in the first half of each
	untracked       bool
	maxPeers        int
}

func (f fleet) options() waitlistprom.Options { return waitlistprom.Options{MaxPeers: f.maxPeers} }

func (f fleet) isFaulty(peer int, at time.Duration) bool {
	since := at - faultStarts
	return faulty(at) && peer >= f.healthy && peer < f.healthy+f.faulty &&
		(f.length == 0 || since < f.length) && (f.period == 0 || since%f.period < f.period/2)
}

func (f fleet) start(t *testing.T, m *waitlistprom.Metrics) (stop func()) {
	g := fanout.New[int](fanout.Config{Options: m.Instrument(waitlist.Options{
		Name: cmp.Or(f.list, "changes"), Timeout: 500 * ms, TrackPeers: !f.untracked, Shards: 1,
	})})
	waitlistprom.Watch(m, g.List())
	peers, down := make([]int, f.peers), make([]bool, f.peers)
	for i := range peers {
		peers[i] = i
	}
	var running sync.WaitGroup
	running.Go(func() {
		began := time.Now()
		for at := time.Duration(0); at < sceneEnds; at += time.Second {
			time.Sleep(time.Until(began.Add(at + 7*ms))) // so that no call coincides with a scrape
			for peer, was := range down {
				if down[peer] = f.down && f.isFaulty(peer, at); down[peer] {
					g.PeerDown(peer, errOutage)
				} else if was {
					g.PeerUp(peer)
				}
			}
			_, _ = fanout.Call(t.Context(), g, peers, func(ctx context.Context, peer int) (int, error) {
				if f.isFaulty(peer, at) {
					return f.fault.give(ctx)
				}
				return response{after: ms}.give(ctx)
			}, fanout.Options[int, int]{Need: f.need})
		}
	})
	return func() {
		running.Wait()
		assert.NoError(t, g.List().Close())
	}
}
