//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// A Node is where one replica is.
type Node struct {
	Name       string
	Datacentre string
	URL        string // http://host:port
}

// Config is what a coordinator has to be told.
type Config struct {
	Local        string        // the datacentre that LOCAL_QUORUM means
	Nodes        []Node        // all replicas; each holds every key
	HintFile     string        // for this coordinator alone
	Timeout      time.Duration // bounds a request and its RPCs
	Hedge        time.Duration // how long a read waits for those it has asked before it asks another
	ProbeTimeout time.Duration // how long a living replica may take to say so
	Clock        waitlist.Clock
}

// A coordinator takes requests of clients, asks replicas, and answers once enough of
// them have. What a request goes through is in request.go.
type coordinator struct {
	cfg     Config
	remotes []*remote           // by the order of their ids
	order   map[Level][]*remote // all replicas, in the order in which a read calls them
	rules   map[Level]waitlist.Quorum
	client  *http.Client
	hints   *hints

	group    *fanout.Group[*remote]
	requests *waitlist.WaitingList[uint64] // the group's list
	lastTime atomic.Int64

	ctx    context.Context // ends when shutdown has run out of patience
	cancel context.CancelFunc
	work   sync.WaitGroup // probing
	gate   sync.RWMutex   // held for reading by each request of a client
}

func newCoordinator(cfg Config) (*coordinator, error) {
	c := &coordinator{cfg: cfg, client: newClient()}
	c.group = fanout.New[*remote](fanout.Config{Options: waitlist.Options{Name: "requests", Timeout: cfg.Timeout, Clock: cfg.Clock}})
	c.requests = c.group.List()
	named := make(map[string]bool)
	members := make(map[string][]waitlist.PeerID)
	var far []waitlist.PeerID
	for _, n := range cfg.Nodes {
		if named[n.Name] || n.Name == "" {
			return nil, fmt.Errorf("replica name %q is empty or used twice", n.Name)
		}
		named[n.Name] = true
		r := &remote{Node: n, client: c.client, suspected: make(chan struct{}, 1)}
		r.id = c.group.Roster().ID(r) // ids start at 1
		c.remotes = append(c.remotes, r)
		members[n.Datacentre] = append(members[n.Datacentre], r.id)
		if n.Datacentre != cfg.Local {
			far = append(far, r.id)
		}
	}
	var err error
	if c.rules, err = rules(cfg.Local, members); err != nil {
		return nil, err
	}
	if c.hints, err = openHints(cfg.HintFile); err != nil {
		return nil, err
	}
	c.order = make(map[Level][]*remote)
	for level, quorum := range c.rules {
		for _, id := range neededFirst(quorum, slices.Concat(members[cfg.Local], far)) {
			c.order[level] = append(c.order[level], c.remote(id))
		}
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

// shutdown refuses new requests, lets those under way finish until ctx ends, and
// returns when nothing of the coordinator runs any more. What replicas have not
// confirmed by then is on disk as hints.
func (c *coordinator) shutdown(ctx context.Context) error {
	err := c.requests.Shutdown(ctx)
	c.cancel()
	<-c.requests.Done() // every RPC and Settled callback has returned
	c.gate.Lock()       // clients whose requests have ended have their hints and answers
	defer c.gate.Unlock()
	c.work.Wait()
	c.client.CloseIdleConnections()
	return errors.Join(err, c.hints.close())
}

// timestamp is later than all before it from this coordinator, so that of two writes
// in a row the second one wins. The clocks of clients have no say in it.
func (c *coordinator) timestamp() int64 {
	for {
		last := c.lastTime.Load()
		if t := max(c.cfg.Clock.Now().UnixMicro(), last+1); c.lastTime.CompareAndSwap(last, t) {
			return t
		}
	}
}

func (c *coordinator) remote(peer waitlist.PeerID) *remote { return c.remotes[peer-1] }
