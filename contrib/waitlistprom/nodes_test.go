package waitlistprom_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/pipeline"
)

// A cluster is a fault as node 1 sees it, whose list needs a majority of the replicas. Each replica
// serves 4 writes a second.
type cluster struct {
	replicas int
	inline   bool // node 1 acks for its own replica, instead of using pipeline.Local
	tracked  bool

	dead      int           // how many replicas are dead during the fault
	crashLoop bool          // the dead replicas work for 10 seconds in every 40
	rate      int           // writes a second during the fault; otherwise 1
	unready   time.Duration // if set, the traffic stops this long into the fault, until the repair
}

const (
	faultStarts = 2*time.Minute + 7*time.Second
	faultEnds   = faultStarts + 10*time.Minute
	sceneEnds   = 19 * time.Minute
	scrapeEvery = 15 * time.Second
	perWrite    = 250 * ms // at each replica
)

func faulty(at time.Duration) bool { return at >= faultStarts && at < faultEnds }

func (c cluster) isDead(peer waitlist.PeerID, at time.Duration) bool {
	restarted := c.crashLoop && at%(40*time.Second) < 10*time.Second
	return faulty(at) && int(peer) > c.replicas-c.dead && !restarted
}

func (c cluster) writesAt(at time.Duration) int {
	switch {
	case !faulty(at):
		return 1
	case c.unready > 0 && at >= faultStarts+c.unready:
		return 0
	}
	return c.rate
}

// dialReplica returns the dial of a replica, whose connections break within a second of its death.
func dialReplica(ack func(key int), dead func() bool) func(context.Context) (pipeline.Conn[int], error) {
	return func(ctx context.Context) (pipeline.Conn[int], error) {
		if dead() {
			return pipeline.Conn[int]{}, errOutage
		}
		socket, seconds := make(chan int, 100), time.Tick(time.Second) // the socket holds more than MaxInFlight
		send := func(batch []int) error {
			for _, key := range batch {
				socket <- key
			}
			return nil
		}
		recv := func() (int, error) {
			for !dead() {
				select {
				case key := <-socket:
					time.Sleep(perWrite)
					ack(key)
					return 1, nil
				case <-seconds:
				case <-ctx.Done():
					return 0, ctx.Err()
				}
			}
			return 0, errOutage
		}
		return pipeline.Conn[int]{Send: send, Recv: recv, Close: func() error { return nil }}, nil
	}
}

func dialLocal(ack func(key int)) func(context.Context) (pipeline.Conn[int], error) {
	return pipeline.Local(func(_ context.Context, batch []int) error {
		for _, key := range batch {
			time.Sleep(perWrite)
			ack(key)
		}
		return nil
	})
}

// play returns the scrapes of node 1.
func (c cluster) play(t *testing.T) (input []object) {
	bubble.Test(t, func(t *testing.T) {
		m, began := waitlistprom.New(waitlistprom.Options{}), time.Now()
		list := watched[int](m, waitlist.Options{Name: "writes", Timeout: 10 * time.Second, TrackPeers: c.tracked, Shards: 1})
		var running sync.WaitGroup
		defer running.Wait()
		defer list.Close()

		opts := pipeline.Options{MaxInFlight: 10, MaxQueueTime: time.Second, Logger: slog.New(slog.DiscardHandler)}
		var members []waitlist.PeerID
		for peer := waitlist.PeerID(1); int(peer) <= c.replicas; peer++ {
			members = append(members, peer)
			if c.inline && peer == 1 {
				continue
			}
			ack := func(key int) { list.Ack(key, peer) }
			dial := dialReplica(ack, func() bool { return c.isDead(peer, time.Since(began)) })
			if peer == 1 {
				dial = dialLocal(ack)
			}
			running.Go(func() { _ = pipeline.Run(t.Context(), list, peer, dial, opts) })
		}
		running.Go(func() {
			time.Sleep(7 * ms) // so that no write coincides with a scrape
			for key := 0; time.Since(began) < sceneEnds; key++ {
				rate := c.writesAt(time.Since(began))
				if rate > 0 {
					err := list.Add(key, waitlist.Majority(members...), drop, waitlist.Message(key))
					if err == nil && c.inline {
						list.Ack(key, 1)
					}
				}
				time.Sleep(time.Second / time.Duration(max(rate, 1)))
			}
		})
		input = recordScrapes(t, m, int(sceneEnds/scrapeEvery)+1, func(i int) {
			time.Sleep(time.Until(began.Add(time.Duration(i) * scrapeEvery)))
			synctest.Wait()
		})
	})
	return input
}

// expect checks that only those alerts ever fire. A critical one must fire from 4 minutes into the fault until the
// repair, and resolve within 3 minutes.
func (c cluster) expect(t *testing.T, page, warnings string) {
	const critical = `count by (alertname) (ALERTS{alertstate="firing", severity="critical"})`
	t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
		t.Parallel()
		queries := []object{query(sceneEnds, everFired, alerts(page+" "+warnings))}
		for at := faultStarts + 4*time.Minute; at <= faultEnds; at += time.Minute {
			queries = append(queries, query(at, critical, alerts(page)))
		}
		for at := faultEnds + 3*time.Minute; at <= sceneEnds; at += time.Minute {
			queries = append(queries, query(at, critical, nil))
		}
		expectAll(t, c.play(t), scrapeEvery, time.Minute, queries...)
	})
}

func TestLostMajority_PagesWithoutTraffic(t *testing.T) {
	quick.Long(t)
	for _, c := range []cluster{
		{replicas: 3, dead: 2},
		{replicas: 3, dead: 2, inline: true},
		{replicas: 3, dead: 2, inline: true, tracked: true, rate: 1, unready: 15 * time.Second},
		{replicas: 5, dead: 3, rate: 1, unready: 15 * time.Second},
		{replicas: 5, dead: 3, inline: true},
	} {
		c.expect(t, "MostPeersLost", "")
	}
}

func TestLostMajority_PageOutlastsTheTraffic(t *testing.T) {
	c := cluster{replicas: 3, dead: 2, tracked: true, rate: 1, unready: 3 * time.Minute}
	c.expect(t, "RequestsTimeOut", "PeerSilent:2 PeerSilent:3")
}

func TestLostMinority_OnlyWarns(t *testing.T) {
	quick.Long(t)
	cluster{replicas: 3, dead: 1, inline: true}.expect(t, "", "PeerSilent:3")
	cluster{replicas: 5, dead: 2, inline: true}.expect(t, "", "PeerSilent:4 PeerSilent:5")
	cluster{replicas: 3, dead: 1, tracked: true, rate: 1, crashLoop: true}.expect(t, "", "PeerFlapping:3")
}

func TestLostMajority_OfAGroupPagesUntilThePeersAreUp(t *testing.T) {
	for name, s := range map[string]struct {
		down      []string
		untracked bool
		fired     string
	}{
		"two are down": {[]string{"b", "c"}, false, "MostPeersLost"},
		"one is down, and the metrics show no other": {[]string{"c"}, true, "PeerDown:c"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in := incident{untracked: s.untracked}.withDefaults()
			in.fault = func(r *read) {
				r.skip = true
				for _, peer := range s.down {
					r.group.PeerDown(peer, errOutage)
				}
			}
			in.always = func(r *read) {
				if time.Duration(r.n)*in.gap == in.repair() {
					r.group.PeerUp("b")
					r.group.PeerUp("c")
				}
			}
			const firing = `count by (alertname, peer) (ALERTS{alertstate="firing"})`
			expectAll(t, in.play(t), in.scrape, in.evaluation, query(in.end(), everFired, alerts(s.fired)),
				query(in.repair(), firing, alerts(s.fired)), query(in.repair()+3*time.Minute, firing, nil))
		})
	}
}

func TestOverload_RaisesOneAlert(t *testing.T) {
	quick.Long(t)
	cluster{replicas: 3, rate: 8, tracked: true}.expect(t, "RefusesMostRequests", "")
	cluster{replicas: 3, rate: 8, inline: true}.expect(t, "RefusesMostRequests", "")
	cluster{replicas: 5, rate: 20, tracked: true}.expect(t, "RefusesMostRequests", "")
	cluster{replicas: 3, rate: 5, tracked: true, inline: true}.expect(t, "", "RefusesRequests")
}

func TestOverload_DoesNotHideADeadPeer(t *testing.T) {
	quick.Long(t)
	cluster{replicas: 3, rate: 8, dead: 1}.expect(t, "RefusesMostRequests", "PeerSilent:3")
}
