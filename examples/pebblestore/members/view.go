package members

// A quorum needs more than half of each set, however few of its addresses this node has. So any two
// quorums of one set share a replica, and a missing address can fail a call, but cannot make one
// count.

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/waitlist-go/waitlist"
	pb "github.com/waitlist-go/waitlist/examples/pebblestore/members/memberspb"
)

// View is the members of one epoch, as this node can call them. Do not change it.
type View struct {
	*pb.Members
	NoAddress []string // the members for which this node has no address

	quorum waitlist.Quorum
}

// Quorum is an argument for DoQuorum. It returns a majority of the current members and, during a
// change, also a majority of the next members.
func (v *View) Quorum(waitlist.Quorum) waitlist.Quorum { return v.quorum }

// Has reports whether name is one of the current or the next members.
func (v *View) Has(name string) bool {
	return slices.Contains(v.Current, name) || slices.Contains(v.Next, name)
}

// Log writes the view to the default logger, as a Group does for each later epoch.
func (v *View) Log() {
	slog.Info("members", "epoch", v.Epoch, "current", v.Current, "next", v.Next)
	if len(v.NoAddress) > 0 {
		slog.Error("this node cannot call some members, since it has no address for them", "names", v.NoAddress)
	}
}

// View returns the latest members that this node knows.
func (g *Group) View() *View { return g.view.Load() }

func (g *Group) setViewLocked(members *pb.Members) {
	view := &View{Members: members, NoAddress: g.withoutAddress(g.addresses, namesIn(members))}
	view.quorum = g.majority(members.Current, view.NoAddress)
	if len(members.Next) > 0 {
		view.quorum = waitlist.AllOf(view.quorum, g.majority(members.Next, view.NoAddress))
	}
	g.view.Store(view)
}

// majority returns a quorum that needs more than half of set. It leaves out the members that have
// no address, since quorumrpc rejects a call that names one. If the rest are too few, it leaves out
// none, so that the rejection says which address is missing.
func (g *Group) majority(set, noAddress []string) waitlist.Quorum {
	needed, callable := len(set)/2+1, without(set, noAddress...)
	if len(callable) < needed {
		callable = set
	}
	return waitlist.AtLeast(needed, g.node.Roster().IDs(callable...)...)
}

func (g *Group) all(names ...string) waitlist.Quorum {
	return waitlist.All(g.node.Roster().IDs(names...)...)
}

// always turns a quorum into an argument for DoQuorum.
func always(q waitlist.Quorum) func(waitlist.Quorum) waitlist.Quorum {
	return func(waitlist.Quorum) waitlist.Quorum { return q }
}

// SetAddresses replaces the addresses of the peers, as the node's SetMembers does. It changes
// nothing if a member would have no address. If ctx ends first, call SetAddresses again. Its calls
// must not overlap.
func (g *Group) SetAddresses(ctx context.Context, addresses map[string]string) error {
	if missing := g.withoutAddress(addresses, namesIn(g.View().Members)); len(missing) > 0 {
		return fmt.Errorf("the members %q have no address", missing)
	}
	if err := g.node.SetMembers(ctx, addresses, nil); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.addresses = maps.Clone(addresses)
	g.setViewLocked(g.View().Members)
	return nil
}

func (g *Group) currentAddresses() map[string]string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.addresses
}

// peers returns the other nodes that have an address, whether or not they are members.
func (g *Group) peers() []string {
	return without(slices.Sorted(maps.Keys(g.currentAddresses())), g.name)
}

// withoutAddress returns those of names that this node could not call with these addresses.
func (g *Group) withoutAddress(addresses map[string]string, names []string) []string {
	isCallable := func(name string) bool { return name == g.name || addresses[name] != "" }
	return slices.DeleteFunc(slices.Clone(names), isCallable)
}
