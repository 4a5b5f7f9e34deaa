package waitlistprom_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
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

// A cluster is a fault as node 1 sees it, whose list needs a majority of the replicas.
type cluster struct {
	list     string        // its name, by default "writes"
	timeout  time.Duration // of a write, by default 10 seconds
	replicas int
	fast     bool // a replica serves 1,000 writes a second, instead of 4
	inline   bool // node 1 acks for its own replica, instead of using pipeline.Local
	tracked  bool

	dead      int           // how many replicas have the fault
	fault     fault         // what they do
	length    time.Duration // by default from faultStarts on
	earlier   time.Duration // moves the fault and the end of the scene
	crashLoop time.Duration // if set, the dead replicas work for the first quarter of each such period

	rate    int           // writes a second during the fault; otherwise 1
	gaps    [3]int        // if set, the milliseconds between writes before, during and after it
	unready time.Duration // if set, the traffic stops this long into the fault, until the repair
}

type fault int

const (
	killed  fault = iota // its connections break within a second, and it refuses new ones
	frozen               // it neither responds nor greets
	hanging              // it greets, but does not respond
	nacking              // it nacks each write
)

func (f fault) String() string { return [...]string{"killed", "frozen", "hanging", "nacking"}[f] }

const (
	faultStarts = 2*time.Minute + 7*time.Second
	faultEnds   = faultStarts + 10*time.Minute
	sceneEnds   = 19 * time.Minute
	scrapeEvery = 15 * time.Second
)

func faulty(at time.Duration) bool { return at >= faultStarts && at < faultEnds }

func (c cluster) end() time.Duration    { return sceneEnds - c.earlier }
func (c cluster) repair() time.Duration { return faultEnds - c.earlier }
func (c cluster) start() time.Duration  { return c.repair() - cmp.Or(c.length, faultEnds-faultStarts) }

func (c cluster) perWrite() time.Duration {
	if c.fast {
		return ms
	}
	return 250 * ms
}

func (c cluster) isDead(peer waitlist.PeerID, at time.Duration) bool {
	restarted := c.crashLoop > 0 && at%c.crashLoop < c.crashLoop/4
	return at >= c.start() && at < c.repair() && int(peer) > c.replicas-c.dead && !restarted
}

// gapAt returns the time between writes, or 0 if there are none.
func (c cluster) gapAt(at time.Duration) time.Duration {
	gaps := c.gaps
	if gaps == [3]int{} {
		gaps = [3]int{1000, 0, 1000}
	}
	switch {
	case at < c.start():
		return time.Duration(gaps[0]) * ms
	case at >= c.repair():
		return time.Duration(gaps[2]) * ms
	case c.unready > 0 && at >= c.start()+c.unready:
		return 0
	case c.rate > 0:
		return time.Second / time.Duration(c.rate)
	}
	return time.Duration(gaps[1]) * ms
}

// dialReplica returns the dial of a replica that has the cluster's fault while dead reports true.
func (c cluster) dialReplica(respond func(key int), dead func() bool) func(context.Context) (pipeline.Conn[int], error) {
	// outlast returns nil once the replica no longer has one of those faults.
	outlast := func(ctx context.Context, faults ...fault) error {
		for slices.Contains(faults, c.fault) && dead() && ctx.Err() == nil {
			time.Sleep(250 * ms)
		}
		if c.fault == killed && dead() {
			return errOutage
		}
		return ctx.Err()
	}
	return func(ctx context.Context) (pipeline.Conn[int], error) {
		if err := outlast(ctx, frozen); err != nil {
			return pipeline.Conn[int]{}, err
		}
		socket, seconds := make(chan int, 100), time.Tick(time.Second) // the socket holds more than MaxInFlight
		send := func(batch []int) error {
			for _, key := range batch {
				socket <- key
			}
			return nil
		}
		recv := func() (int, error) {
			for {
				if err := outlast(ctx); err != nil {
					return 0, err
				}
				select {
				case key := <-socket:
					if err := outlast(ctx, frozen, hanging); err != nil {
						return 0, err
					}
					time.Sleep(c.perWrite())
					respond(key)
					return 1, nil
				case <-seconds:
				case <-ctx.Done():
				}
			}
		}
		return pipeline.Conn[int]{Send: send, Recv: recv, Close: func() error { return nil }}, nil
	}
}

func (c cluster) dialLocal(ack func(key int)) func(context.Context) (pipeline.Conn[int], error) {
	return pipeline.Local(func(_ context.Context, batch []int) error {
		for _, key := range batch {
			time.Sleep(c.perWrite())
			ack(key)
		}
		return nil
	})
}

// play returns the scrapes of node 1.
func (c cluster) play(t *testing.T) (input []object) {
	bubble.Test(t, func(t *testing.T) {
		m, began := waitlistprom.New(waitlistprom.Options{}), time.Now()
		list := watched[int](m, waitlist.Options{
			Name: cmp.Or(c.list, "writes"), Timeout: cmp.Or(c.timeout, 10*time.Second), TrackPeers: c.tracked, Shards: 1,
		})
		var running sync.WaitGroup
		defer running.Wait()
		defer list.Close()

		opts := pipeline.Options{
			Timeout: 10 * time.Second, MaxInFlight: 10, MaxQueueTime: time.Second, Logger: slog.New(slog.DiscardHandler),
		}
		var members []waitlist.PeerID
		for peer := waitlist.PeerID(1); int(peer) <= c.replicas; peer++ {
			members = append(members, peer)
			if c.inline && peer == 1 {
				continue
			}
			dead := func() bool { return c.isDead(peer, time.Since(began)) }
			respond := func(key int) {
				if c.fault == nacking && dead() {
					list.Nack(key, peer, errOutage)
				} else {
					list.Ack(key, peer)
				}
			}
			dial := c.dialReplica(respond, dead)
			if peer == 1 {
				dial = c.dialLocal(respond)
			}
			running.Go(func() { _ = pipeline.Run(t.Context(), list, peer, dial, opts) })
		}
		running.Go(func() {
			time.Sleep(7 * ms) // so that no write coincides with a scrape
			for key := 0; time.Since(began) < c.end(); key++ {
				gap := c.gapAt(time.Since(began))
				if gap > 0 {
					err := list.Add(key, waitlist.Majority(members...), drop, waitlist.Message(key))
					if err == nil && c.inline {
						list.Ack(key, 1)
					}
				}
				time.Sleep(cmp.Or(gap, time.Second))
			}
		})
		input = recordScrapes(t, m, int(c.end()/scrapeEvery)+1, func(i int) {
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
	cluster{replicas: 3, dead: 1, tracked: true, rate: 1, crashLoop: 40 * time.Second}.expect(t, "", "PeerFlapping:3")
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
