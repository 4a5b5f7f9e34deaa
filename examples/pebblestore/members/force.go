package members

// Force breaks rule 2 on an operator's word: it makes members without a vote, and without a copy.
// The guarantee holds again from then on, for the data that the survivors have. There are at most
// two of them, so every majority has all that data. The forced epoch is later than any that the
// members can have chosen, so the other survivor adopts it. The marks stay, so a running node still
// refuses a storage that has gone back.

import (
	"fmt"
	"log/slog"
	"slices"

	pb "github.com/waitlist-go/waitlist/examples/pebblestore/members/memberspb"
)

// missedEpochs is more than a member can have missed: a change takes two.
const missedEpochs = 1000

// Force makes one or two survivors the members of a stopped node, for a cluster that has lost its
// majority. It accepts the loss of the writes that those survivors lack, even after
// [ErrLostWrites]. Call it once, on one survivor, after you have stopped every node that is not
// among the survivors for good. Force uses only the Name, the Disk and HasData of c.
func Force(c Config, survivors []string) error {
	set, err := sortedSet(survivors)
	if err != nil {
		return err
	}
	state, err := load(c.Disk)
	if err != nil {
		return err
	}
	old := state.Members
	if old.GetEpoch() == 0 {
		old = &pb.Members{First: set} // the storage is new, or of a program that stored no members
	}
	switch added := without(without(set, c.Name), namesIn(old)...); {
	case !slices.Contains(set, c.Name):
		return fmt.Errorf("%w: %q must include this node", ErrBadNames, set)
	case len(set) > 2:
		return fmt.Errorf("%w: a majority of %q could lack data; name one or two survivors", ErrBadNames, set)
	case !c.HasData && !slices.Contains(namesIn(old), c.Name):
		return fmt.Errorf("%w: %q is no survivor, since it is not a member and has no data", ErrBadNames, c.Name)
	case old.Epoch > 0 && len(added) > 0:
		return fmt.Errorf("%w: %q are not among the members %q; add them afterward", ErrBadNames, added, namesIn(old))
	}
	slog.Info("forcing the members", "from", namesIn(old), "to", set)
	forced := &pb.Members{Epoch: old.Epoch + missedEpochs, Current: set, First: old.First}
	return save(c.Disk, &pb.State{Members: forced, Marks: state.Marks})
}
