package members

// Rule 3: A replica serves only once the members have confirmed its storage. Each node has a mark:
// a counter that it raises every second, and saves before it greets its peers with it. A greeting
// and its response also return the highest mark that their sender has seen of the receiver. After a
// start, the replica serves once a majority of the members has responded without a higher mark.
//
// That is enough, because the mark is stored with the data. A storage that has lost nothing thus
// never gets back a higher mark than its own. One that was created again, restored or cut short
// gets one from any peer that has seen a mark which it has lost. That proof fades if no such peer
// responds until the mark has risen as far again. Four details make that unlikely:
//
//   - The mark does not rise before the confirmation.
//   - A mark counts only in its cluster, so a new cluster under old names cannot outgrow the proof.
//   - A node saves the proof, or it could start again at a time when that peer is away.
//   - A new cluster needs a response from every node that has an address, and not only from a
//     majority, since any node that is away may have the data of an existing cluster.
//
// Greetings also carry the members, so that an idle node learns of a change.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/waitlist-go/waitlist/examples/pebblestore/members/memberspb"
)

const (
	markInterval = time.Second
	confirmPause = 100 * time.Millisecond // between attempts
)

// ErrLostWrites means that a peer has seen a later state of this node's storage.
var ErrLostWrites = errors.New("this node's storage has lost writes")

func lostWrites(proof string) error {
	return fmt.Errorf("%w: %s; replace the member under a new name", ErrLostWrites, proof)
}

// Run has the members confirm this node's storage, which lets the replica serve, and then keeps
// greeting the peers. Call it once. It returns nil when ctx ends. Any error is either that of the
// Disk or [ErrLostWrites], after which the replica does not serve again, even after a restart.
func (g *Group) Run(ctx context.Context) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(g.intact, stop)()
	err := g.confirm(running)
	if err == nil {
		close(g.confirmed)
		err = g.keepGreeting(running)
	}
	if proof := context.Cause(g.intact); proof != nil {
		return errors.Join(lostWrites(proof.Error()), g.update(ctx, func(state *pb.State) error {
			state.Lost = proof.Error()
			return nil
		}))
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// confirm greets the peers until enough of them have this node's members.
func (g *Group) confirm(ctx context.Context) error {
	for logged := []string(nil); ctx.Err() == nil; {
		responses := g.greetAll(ctx)
		view := g.View() // the responses may have brought later members
		missing, why := g.findMissing(view, responses)
		switch {
		case g.intact.Err() != nil:
			return ErrLostWrites
		case len(missing) > 0:
			g.mu.Lock()
			g.unconfirmed = why
			g.mu.Unlock()
			if !slices.Equal(missing, logged) && ctx.Err() == nil {
				slog.Warn("the members have not confirmed this node's storage yet", "err", why)
				logged = missing
			}
			pause(ctx, confirmPause)
		case view.Epoch == 0:
			// All nodes have met, so the cluster begins. The next greetings tell the others.
			if err := g.adopt(ctx, successor(view, view.Current, nil)); err != nil {
				return err
			}
		default:
			// A storage that has served must never have the mark of a new one.
			return g.update(ctx, g.raiseMark)
		}
	}
	return ctx.Err()
}

// findMissing returns nothing if the responses confirm this node. Otherwise it returns the nodes
// that have not responded with the members of view, and an error that says why.
func (g *Group) findMissing(view *View, responses map[string]greeted) (missing []string, why error) {
	needed, mayMiss, rule := view.Current, (len(view.Current)-1)/2, "it needs a majority of the members"
	if view.Epoch == 0 {
		needed = union(view.Current, slices.Collect(maps.Keys(responses)))
		mayMiss, rule = 0, "without stored members it needs every node that has an address"
	}
	var causes []error
	for _, name := range without(needed, g.name) {
		switch response, isCalled := responses[name]; {
		case !isCalled:
			causes = append(causes, fmt.Errorf("%q has no address", name))
		case response.err != nil:
			causes = append(causes, fmt.Errorf("%q: %w", name, response.err))
		case !proto.Equal(response.members, view.Members):
			causes = append(causes, fmt.Errorf("%q has %s, and not %s", name, describe(response.members), describe(view.Members)))
		default:
			continue
		}
		missing = append(missing, name)
	}
	if len(missing) <= mayMiss {
		return nil, nil
	}
	return missing, fmt.Errorf("%s, and lacks %q: %w", rule, missing, errors.Join(causes...))
}

func describe(m *pb.Members) string {
	return fmt.Sprintf("the members %q of epoch %d", namesIn(m), m.Epoch)
}

// keepGreeting returns only with an error.
func (g *Group) keepGreeting(ctx context.Context) error {
	for {
		due := time.Now().Add(markInterval)
		g.greetAll(ctx)
		if pause(ctx, time.Until(due)); ctx.Err() != nil {
			return ctx.Err()
		}
		if err := g.update(ctx, g.raiseMark); err != nil {
			return err
		}
	}
}

// raiseMark also saves the marks of the peers, so that their greetings need no sync.
func (g *Group) raiseMark(state *pb.State) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	state.Marks = maps.Clone(g.marks)
	state.Marks[g.name]++
	return nil
}

// greeted is the result of greeting one peer.
type greeted struct {
	members *pb.Members
	err     error
}

// greetAll waits for every peer, up to the timeout. The first majority to respond may have missed
// the same writes as this node, and only a slower peer may have the proof.
func (g *Group) greetAll(ctx context.Context) map[string]greeted {
	results := map[string]greeted{}
	var collecting sync.Mutex
	var calls sync.WaitGroup
	for _, name := range g.peers() {
		calls.Go(func() {
			responses, err := g.greet.DoQuorum(ctx, always(g.all(name)), g.greetingFor(name))
			if err == nil {
				err = g.hear(ctx, responses[name])
			}
			collecting.Lock()
			defer collecting.Unlock()
			results[name] = greeted{responses[name].GetMembers(), err}
		})
	}
	calls.Wait()
	return results
}

func (g *Group) serveGreeting(ctx context.Context, greeting *pb.Greeting) (*pb.Greeting, error) {
	if err := g.hear(ctx, greeting); err != nil {
		return nil, err
	}
	return g.greetingFor(greeting.Name), nil
}

func (g *Group) greetingFor(peer string) *pb.Greeting {
	g.mu.Lock()
	defer g.mu.Unlock()
	return &pb.Greeting{Name: g.name, Members: g.View().Members, Mark: g.marks[g.name], YourMark: g.marks[peer]}
}

// hear processes a peer's greeting, or its response to one.
func (g *Group) hear(ctx context.Context, theirs *pb.Greeting) error {
	if checkSet([]string{theirs.Name}) != nil || theirs.Name == g.name {
		return malformed("the greeting does not have the name of a peer")
	}
	if err := checkMembers(theirs.Members); err != nil {
		return err
	}
	ours := g.greetingFor(theirs.Name)
	mark := ours.Mark
	if !slices.Equal(theirs.Members.First, ours.Members.First) {
		mark = 0 // in the peer's cluster, this storage has never served
	}
	if theirs.YourMark > mark {
		g.proveLoss(fmt.Errorf("its mark is %d, but %q has seen %d", mark, theirs.Name, theirs.YourMark))
	}
	if err := g.checkIntact(); err != nil {
		return err
	}
	if theirs.Mark < ours.YourMark {
		// Either a later greeting has overtaken this one, or the peer has lost writes. In the second
		// case, it may have members from Force, which must not replace those of a healthy cluster.
		return nil
	}
	if err := g.adopt(ctx, theirs.Members); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.addresses[theirs.Name] != "" || g.View().Has(theirs.Name) { // so that strangers take no space
		g.marks[theirs.Name] = max(g.marks[theirs.Name], theirs.Mark)
	}
	return nil
}

// Confirmed returns a channel that is closed once the members have confirmed this node's storage.
func (g *Group) Confirmed() <-chan struct{} { return g.confirmed }

// awaitConfirmed returns nil if the replica may serve. It waits for as long as a greeting can take.
func (g *Group) awaitConfirmed(ctx context.Context) error {
	select {
	case <-g.confirmed: // the usual case needs no timer
		return g.checkIntact()
	default:
	}
	select {
	case <-g.confirmed:
		return g.checkIntact()
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return status.Errorf(codes.Unavailable, "the members have not confirmed the storage of %q yet: %v", g.name, g.unconfirmed)
}

func (g *Group) checkIntact() error {
	if g.intact.Err() != nil {
		return status.Errorf(codes.Unavailable, "the storage of %q has lost writes", g.name)
	}
	return nil
}
