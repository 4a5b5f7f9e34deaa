package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

// config is what the flags say, and what only tests change.
type config struct {
	faults  faults
	events  []event // in order
	timeout time.Duration
	http    string // where to serve the page; "": nowhere
	log     bool
	keep    int // how many of the newest writes everybody remembers; 0: all

	capacity  int           // how many writes a leader may hold; 0: parkLimit
	hintBytes int           // the limit on hints for each peer; 0 is the default
	window    int           // how many writes the client may have unanswered
	patience  time.Duration // how long an interrupted run waits for what is parked
}

const (
	tickInterval   = 10 * time.Millisecond
	answerSlack    = 10 * time.Second // beyond the timeout, after which an answer counts as lost
	settlePatience = 2 * time.Second  // for late acks, before who is silent gets a hint
	healPatience   = 10 * time.Second // for the peers to catch up once nothing goes wrong any more
)

// screen is where a run tells how it goes. Both methods are called from several
// goroutines.
type screen interface {
	say(format string, args ...any) // something happened
	show(progress)                  // so far
}

// run writes all that the source has to a cluster of three nodes.
func run(ctx context.Context, cfg config, newLeader func(*node, config, *ledger) (leader, error),
	src source, scr screen) (*result, error) {
	led := newLedger()
	cfg.faults.healed = new(atomic.Bool)
	c, err := startCluster(ctx, cfg.faults, cfg.keep, func(n *node) (leader, error) { return newLeader(n, cfg, led) })
	if err != nil {
		return nil, err
	}
	defer c.stop()
	if cfg.http != "" {
		url, stop, err := servePage(cfg.http, c.lead.page())
		if err != nil {
			return nil, err
		}
		defer stop()
		scr.say("debug page: %s", url)
	}
	fate := &schedule{cluster: c, scr: scr, due: cfg.events}
	fate.reach(0)
	cl, err := dial(ctx, c.node(leaderID).addr(), c.token, cfg.window, fate.reach)
	if err != nil {
		return nil, err
	}

	cl.keep = cfg.keep
	res := &result{ledger: led, log: cfg.log}
	lost := write(ctx, cfg, c.lead, cl, src, scr, res)
	if !res.interrupted {
		// Every write is answered. What still settles may take its time.
		res.givenBack = drain(c.lead, max(cfg.patience, min(cfg.timeout, settlePatience)))
	}
	res.happened, res.missed = fate.happened, fate.due
	judge(cfg, c, cl, res)
	if lost != nil {
		res.faults = append(res.faults, fmt.Sprintf("the client lost its connection: %v", lost))
	}
	if fate.err != nil {
		res.faults = append(res.faults, fate.err.Error())
	}
	return res, nil
}

// write has the client write what the source has, and returns when all of it is
// answered. The error says why no further answer can come.
func write(ctx context.Context, cfg config, lead leader, cl *client, src source, scr screen, res *result) error {
	reading, stopReading := context.WithCancel(ctx)
	defer stopReading()
	writes := make(chan op, 4*maxBatch)
	readErr := make(chan error, 1)
	go func() {
		readErr <- src.run(reading, writes)
		close(writes)
	}()
	began := time.Now()
	err := watch(ctx, cfg, lead, cl, writes, scr, res)
	res.took = time.Since(began)
	scr.show(cl.progress())
	if err == nil && !res.interrupted {
		res.inputErr = <-readErr // the client saw the end of the writes, so the reader is done
	}
	// Otherwise the reader is only asked to end: it may be blocked on standard input.
	return err
}

// watch runs the client until all its writes are answered, shows how far it is,
// and drains the leader when ctx ends.
func watch(ctx context.Context, cfg config, lead leader, cl *client, writes <-chan op, scr screen, res *result) error {
	clientErr := make(chan error, 1)
	go func() { clientErr <- cl.run(ctx, writes) }()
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
			p := cl.progress()
			if !res.interrupted { // else only the last answers are on their way, and the result tells of them
				scr.show(p)
			}
			if p.still > cfg.timeout+answerSlack {
				cl.abort(fmt.Errorf("no answer for %v", p.still.Round(time.Second)))
			}
		}
	}
}

// interrupt drains the leader of a run that was told to end.
func interrupt(cfg config, lead leader, scr screen, res *result) {
	res.interrupted = true
	scr.say("interrupted: rejecting new writes; those in flight have %v to finish", cfg.patience)
	res.givenBack = drain(lead, cfg.patience)
	scr.say("drained: %s aborted by shutdown", counted(res.givenBack, "write"))
}

// drain ends the list in an orderly way: whoever still waits is answered now,
// and not when its timeout says so.
func drain(lead leader, patience time.Duration) (givenBack int) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	before := lead.List().Stats().Closed
	_ = lead.List().Shutdown(ctx) // the error only repeats the count
	<-lead.List().Done()          // every callback has returned
	return int(lead.List().Stats().Closed - before)
}

// judge heals the network, lets living peers catch up, stops the cluster and
// checks what the demo promises.
func judge(cfg config, c *cluster, cl *client, res *result) {
	cfg.faults.healed.Store(true)
	patience := healPatience
	if res.interrupted {
		patience = cfg.patience
	}
	c.catchUp(patience)
	alive := c.alive()
	c.stop()
	res.nodes = c.Nodes()
	res.stats = c.lead.List().Stats()
	res.progress = cl.progress()
	res.faults = verify(cl, c.Nodes(), res.ledger, !cfg.log)
	res.hints = make(map[waitlist.PeerID]hintCount)
	for _, n := range c.Nodes()[1:] {
		res.hints[n.id] = c.lead.hinted(n.id)
	}
	res.agreed = len(alive)
	for _, n := range alive[1:] { // the first of them leads, and does not die
		found := compare(alive[0], n)
		if len(found) == 0 {
			continue
		}
		res.agreed = 0
		if !res.interrupted && res.hints[n.id].lost == 0 {
			res.faults = append(res.faults, found...)
		}
	}
}
