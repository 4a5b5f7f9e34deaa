// Package scenario writes to a cluster, kills and restarts its nodes, and verifies and reports the result.
package scenario

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/cluster"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// Config is what the flags say, and what only tests change.
type Config struct {
	Faults  wire.Faults
	Events  []Event // in order
	Timeout time.Duration
	HTTP    string // where to serve the page; "": nowhere
	Log     bool
	Keep    int // how many of the newest writes everybody remembers; 0: all

	Capacity  int           // of the leader's list; 0 is the default
	HintBytes int           // the limit on hints for each peer; 0 is the default
	Window    int           // how many writes the client may have in flight
	Grace     time.Duration // how long an interrupted run waits for what is parked
}

const tickInterval = 10 * time.Millisecond

// Screen shows the progress of a run. It must be safe for concurrent use.
type Screen interface {
	Printf(format string, args ...any) // something happened
	Show(Progress)                     // so far
}

// Run writes all that the source has to a cluster of three nodes.
func Run(ctx context.Context, cfg Config, newLeader func(*cluster.Node, Config, *Metrics) (cluster.Leader, error),
	src Source, scr Screen) (*Result, error) {
	metrics := new(Metrics)
	cfg.Faults.Healed = new(atomic.Bool)
	c, err := cluster.Start(ctx, cfg.Faults, cfg.Keep, func(n *cluster.Node) (cluster.Leader, error) { return newLeader(n, cfg, metrics) })
	if err != nil {
		return nil, err
	}
	defer c.Stop()
	if cfg.HTTP != "" {
		url, stop, err := ServePage(cfg.HTTP, c.Leader.Page())
		if err != nil {
			return nil, err
		}
		defer stop()
		scr.Printf("debug page: %s", url)
	}
	events := &schedule{cluster: c, scr: scr, due: cfg.Events}
	events.reach(0)
	cl, err := Dial(ctx, c.Node(cluster.LeaderID).Addr(), c.Token, cfg.Window, events.reach)
	if err != nil {
		return nil, err
	}

	cl.keep = cfg.Keep
	res := &Result{Metrics: metrics, Log: cfg.Log}
	lost := Write(ctx, cfg, c.Leader, cl, src, scr, res)
	if !res.Interrupted {
		// Every write has a reply. Wait for late acks, before a silent peer gets a hint.
		res.Aborted = Drain(c.Leader, max(cfg.Grace, min(cfg.Timeout, wire.Patience)))
	}
	res.Happened, res.missed = events.happened, events.due
	Finish(cfg, c, cl, res)
	if lost != nil {
		res.Violations = append(res.Violations, fmt.Sprintf("the client lost its connection: %v", lost))
	}
	if events.err != nil {
		res.Violations = append(res.Violations, events.err.Error())
	}
	return res, nil
}

// Write has the client write what the source has, and returns when every write has
// a reply. The error says why no further reply can come.
func Write(ctx context.Context, cfg Config, lead cluster.Leader, cl *Client, src Source, scr Screen, res *Result) error {
	reading, stopReading := context.WithCancel(ctx)
	defer stopReading()
	writes := make(chan wire.Op, 4*wire.MaxBatch)
	readErr := make(chan error, 1)
	go func() {
		readErr <- src.Run(reading, writes)
		close(writes)
	}()
	began := time.Now()
	err := watch(ctx, cfg, lead, cl, writes, scr, res)
	res.took = time.Since(began)
	scr.Show(cl.Progress())
	if err == nil && !res.Interrupted {
		res.InputErr = <-readErr // the client saw the end of the writes, so the reader is done
	}
	// Otherwise the reader is only asked to end: it may be blocked on standard input.
	return err
}

// watch runs the client until all its writes have a reply, shows how far it is,
// and drains the leader when ctx ends.
func watch(ctx context.Context, cfg Config, lead cluster.Leader, cl *Client, writes <-chan wire.Op, scr Screen, res *Result) error {
	clientErr := make(chan error, 1)
	go func() { clientErr <- cl.Run(ctx, writes) }()
	tick := time.NewTicker(tickInterval)
	defer tick.Stop()
	interrupted := ctx.Done()
	for {
		select {
		case err := <-clientErr:
			if interrupted != nil && ctx.Err() != nil { // the client was the first to notice
				interrupt(cfg, lead, scr, res)
			}
			return err
		case <-interrupted:
			interrupted = nil
			interrupt(cfg, lead, scr, res)
		case <-tick.C:
			p := cl.Progress()
			if !res.Interrupted { // else only the last replies are in flight, and the result tells of them
				scr.Show(p)
			}
			if p.Stalled > cfg.Timeout+5*wire.Patience { // a reply is lost
				cl.abort(fmt.Errorf("no answer for %v", p.Stalled.Round(time.Second)))
			}
		}
	}
}

// interrupt drains the leader of a run that was told to end.
func interrupt(cfg Config, lead cluster.Leader, scr Screen, res *Result) {
	res.Interrupted = true
	scr.Printf("interrupted: rejecting new writes; those in flight have %v to finish", cfg.Grace)
	res.Aborted = Drain(lead, cfg.Grace)
	scr.Printf("drained: %s aborted by shutdown", Counted(res.Aborted, "write"))
}

// Drain shuts the leader's list down, and returns how many writes it aborted after the grace period.
func Drain(lead cluster.Leader, grace time.Duration) (aborted int) {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	before := lead.List().Stats().Closed
	_ = lead.List().Shutdown(ctx) // the error only repeats the count
	<-lead.List().Done()          // every callback has returned
	return int(lead.List().Stats().Closed - before)
}

// Finish heals the network, lets living peers catch up, stops the cluster and
// checks what the demo promises.
func Finish(cfg Config, c *cluster.Cluster, cl *Client, res *Result) {
	cfg.Faults.Healed.Store(true)
	grace := 5 * wire.Patience
	if res.Interrupted {
		grace = cfg.Grace
	}
	c.CatchUp(grace)
	alive := c.Alive()
	c.Stop()
	res.Nodes = c.Nodes()
	res.Stats = c.Leader.List().Stats()
	res.Progress = cl.Progress()
	res.Violations = Verify(cl, c.Nodes(), res.Metrics, !cfg.Log)
	res.Hints = make(map[waitlist.PeerID]cluster.HintCount)
	for _, n := range c.Nodes()[1:] {
		res.Hints[n.ID] = c.Leader.Hinted(n.ID)
	}
	res.Agreed = len(alive)
	for _, n := range alive[1:] { // the first of them leads, and does not die
		found := CompareStores(alive[0], n)
		if len(found) == 0 {
			continue
		}
		res.Agreed = 0
		if !res.Interrupted && res.Hints[n.ID].Lost == 0 {
			res.Violations = append(res.Violations, found...)
		}
	}
}
