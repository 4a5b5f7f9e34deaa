package members

// A node uses members, a vote or its own mark only once they are durable, and its epoch never
// falls. So whatever a node has told a peer still holds after a crash, which all three rules need.
// Every change goes through Group.update, which saves the state before anyone can read it.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
	pb "github.com/waitlist-go/waitlist/examples/pebblestore/members/memberspb"
)

// Disk stores one value for a Group. Keep that value in the same log as the data, or the storage
// could lose data unnoticed. The calls of one Group never overlap.
type Disk interface {
	// LoadMembers returns the last value that was saved, or nil.
	LoadMembers() ([]byte, error)

	// SaveMembers replaces the value as a whole, and returns once the new value is durable.
	SaveMembers([]byte) error
}

// Config describes a node.
type Config struct {
	Name      string            // as in the node's quorumrpc.Config
	Addresses map[string]string // likewise
	Disk      Disk

	// First are the members of a new cluster, which begins once they and all other nodes in
	// Addresses have met. First counts only until the node has stored members.
	First []string

	// HasData says that the storage is not empty. If it has no members yet, its data belongs to
	// First, so the node joins no cluster that began with other members.
	HasData bool
}

// Group is one node's part in keeping the members. Its methods are safe for concurrent use.
type Group struct {
	// Immutable.
	name     string
	hasData  bool
	disk     Disk
	node     *quorumrpc.Node
	exchange *quorumrpc.Method[*pb.ExchangeRequest, *pb.Members]
	vote     *quorumrpc.Method[*pb.VoteRequest, *pb.VoteResponse]
	greet    *quorumrpc.Method[*pb.Greeting, *pb.Greeting]

	confirmed chan struct{}   // closed once the members have confirmed the storage
	intact    context.Context // ends once a peer proves a loss of writes; its cause is the proof
	proveLoss context.CancelCauseFunc

	// turn is held while the disk is in use, and is taken before mu. It is not a mutex, because
	// callers must be able to stop waiting while the disk hangs.
	turn   chan struct{}
	state  *pb.State // as it is stored; replaced, but never changed
	closed bool

	mu          sync.Mutex
	view        atomic.Pointer[View] // may be loaded without the lock
	addresses   map[string]string    // replaced, but never changed
	marks       map[string]uint64    // as in state, but with the peers' marks that are not saved yet
	unconfirmed error                // why the members have not confirmed the storage yet
}

const (
	// timeout is for a greeting or an exchange. A vote gets longer, since it waits for a sync.
	timeout     = time.Second
	voteTimeout = 5 * time.Second

	// maxInFlight replaces the measured limit, which would reject the burst of exchanges that
	// follows a change.
	maxInFlight = 4096
)

// New registers the package's methods with node, whose server must not serve yet. It returns
// [ErrLostWrites] if an earlier Run has found that the storage has lost writes.
func New(node *quorumrpc.Node, c Config) (*Group, error) {
	state, err := load(c.Disk)
	if err != nil {
		return nil, err
	}
	if state.Lost != "" {
		return nil, lostWrites(state.Lost)
	}
	if state.Members.GetEpoch() == 0 {
		first, err := sortedSet(c.First)
		if err != nil {
			return nil, err
		}
		state.Members = &pb.Members{Current: first, First: first}
	}
	g := &Group{
		name: c.Name, hasData: c.HasData, disk: c.Disk, node: node, state: state,
		confirmed: make(chan struct{}), turn: make(chan struct{}, 1),
		addresses: maps.Clone(c.Addresses), marks: map[string]uint64{},
	}
	g.intact, g.proveLoss = context.WithCancelCause(context.Background())
	maps.Copy(g.marks, state.Marks)
	g.setViewLocked(state.Members)
	g.unconfirmed = fmt.Errorf("no response yet from %q", g.peers())

	method := func(name string, timeout time.Duration) quorumrpc.MethodConfig {
		list := waitlist.Options{Timeout: timeout}
		return quorumrpc.MethodConfig{Name: "members." + name, List: list, MaxInFlight: maxInFlight}
	}
	g.exchange = quorumrpc.Handle(node, method("exchange", timeout), g.serveExchange)
	g.vote = quorumrpc.Handle(node, method("vote", voteTimeout), g.serveVote)
	g.greet = quorumrpc.Handle(node, method("greet", timeout), g.serveGreeting)
	return g, nil
}

// adopt makes members this node's own, if their epoch is later. After a nil result, the node's
// epoch is at least theirs. adopt refuses members that are malformed, or of another cluster.
func (g *Group) adopt(ctx context.Context, members *pb.Members) error {
	if err := checkMembers(members); err != nil {
		return err
	}
	// Usually there is nothing to adopt, and then the caller must not wait for the disk.
	if later, err := g.isLater(members); !later {
		return err
	}
	return g.update(ctx, func(state *pb.State) error {
		later, err := g.isLater(members)
		if later {
			state.Members, state.Vote = members, nil
		}
		return err
	})
}

// adoptWithin is adopt for a call that a client waits for, which must fail if the disk hangs.
func (g *Group) adoptWithin(ctx context.Context, limit time.Duration, members *pb.Members) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return g.adopt(ctx, members)
}

// isLater reports whether members belong to this node's cluster, and follow the node's own.
func (g *Group) isLater(members *pb.Members) (bool, error) {
	own := g.View()
	bothHaveACluster := members.Epoch > 0 && (own.Epoch > 0 || g.hasData)
	if bothHaveACluster && !slices.Equal(members.First, own.First) {
		return false, status.Errorf(codes.FailedPrecondition,
			"%q is in a cluster that began with %q, and not with %q", g.name, own.First, members.First)
	}
	return members.Epoch > own.Epoch, nil
}

// update lets change edit a copy of the state. It then saves that copy, and only then uses it.
func (g *Group) update(ctx context.Context, change func(*pb.State) error) error {
	return g.withTurn(ctx, func() error {
		if g.closed {
			return waitlist.ErrClosed
		}
		old, state := g.state, proto.CloneOf(g.state)
		if err := change(state); err != nil || proto.Equal(state, old) {
			return err
		}
		if err := save(g.disk, state); err != nil {
			return err
		}
		g.mu.Lock()
		g.state, g.marks[g.name] = state, state.Marks[g.name]
		g.setViewLocked(state.Members)
		g.mu.Unlock()
		if state.Members.Epoch > old.Members.Epoch {
			g.View().Log()
		}
		return nil
	})
}

// Close waits until the group does not use its Disk, and keeps it from doing so again.
func (g *Group) Close(ctx context.Context) error {
	return g.withTurn(ctx, func() error {
		g.closed = true
		return nil
	})
}

// withTurn runs f while no other call does. If ctx ends first, as it can while the disk hangs, f
// may still finish in the background.
func (g *Group) withTurn(ctx context.Context, f func() error) error {
	result := make(chan error, 1)
	select {
	case g.turn <- struct{}{}:
		go func() {
			defer func() { <-g.turn }()
			result <- f()
		}()
	case <-ctx.Done():
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the disk of %q has not saved the members yet: %w", g.name, ctx.Err())
	}
}

func load(disk Disk) (*pb.State, error) {
	state := new(pb.State)
	value, err := disk.LoadMembers()
	if err == nil {
		err = proto.Unmarshal(value, state)
	}
	if err != nil {
		return nil, fmt.Errorf("load the members: %w", err)
	}
	return state, nil
}

func save(disk Disk, state *pb.State) error {
	value, err := proto.Marshal(state)
	if err == nil {
		err = disk.SaveMembers(value)
	}
	if err != nil {
		return fmt.Errorf("save the members: %w", err)
	}
	return nil
}

// pause waits for d, unless ctx ends first.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
