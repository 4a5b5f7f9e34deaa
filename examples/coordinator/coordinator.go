//go:build unix

package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/api"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/rpc"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
	"github.com/waitlist-go/waitlist/fanout"
)

// Config configures a coordinator.
type Config struct {
	Local        string        // the datacenter that LOCAL_QUORUM means
	Nodes        []rpc.Node    // all replicas; each holds every key
	HintFile     string        // for this coordinator alone
	Timeout      time.Duration // bounds a request and its RPCs
	Hedge        time.Duration // delay before a read calls another replica
	ProbeTimeout time.Duration // a replica that takes longer to connect and respond is marked down
	Clock        waitlist.Clock
}

// A coordinator forwards clients' requests to the replicas. Its use of the library is in quorum.go.
type coordinator struct {
	cfg     Config
	remotes []*remote               // in the order of their ids, which start at 1
	order   map[api.Level][]*remote // all replicas, in the order in which a read calls them
	quorums map[api.Level]waitlist.Quorum
	hints   *storage.Hints

	group    *fanout.Group[*remote]
	requests *waitlist.WaitingList[uint64] // the group's list
	lastTime atomic.Int64

	ctx    context.Context // ends after the grace period of shutdown
	cancel context.CancelFunc
	work   sync.WaitGroup // probing
	gate   sync.RWMutex   // held for reading by each request of a client
}

func newCoordinator(cfg Config) (_ *coordinator, err error) {
	c := &coordinator{cfg: cfg}
	named := make(map[string]bool)
	for _, n := range cfg.Nodes {
		if named[n.Name] || n.Name == "" {
			return nil, fmt.Errorf("replica name %q is empty or used twice", n.Name)
		}
		named[n.Name] = true
		c.remotes = append(c.remotes, &remote{Client: rpc.Client{Node: n, HTTP: rpc.NewHTTPClient()}, suspected: make(chan struct{}, 1)})
	}
	if err := c.openGroup(); err != nil {
		return nil, err
	}
	if c.hints, err = storage.OpenHints(cfg.HintFile); err != nil {
		return nil, err
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

// timestamp returns a strictly increasing time, so that the later of two writes wins.
func (c *coordinator) timestamp() int64 {
	for {
		last := c.lastTime.Load()
		if t := max(c.cfg.Clock.Now().UnixMicro(), last+1); c.lastTime.CompareAndSwap(last, t) {
			return t
		}
	}
}

func (c *coordinator) remote(peer waitlist.PeerID) *remote { return c.remotes[peer-1] }

// A remote is the coordinator's state for one replica.
type remote struct {
	rpc.Client
	id        waitlist.PeerID
	calls     atomic.Int64  // RPCs in flight for clients' requests
	suspected chan struct{} // triggers a probe
}
