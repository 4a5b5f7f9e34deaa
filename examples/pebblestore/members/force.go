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

// Force makes one or two survivors the members of the stopped node with that name and disk, for a
// cluster that has lost its majority. It accepts the loss of the writes that those survivors lack,
// even after [ErrLostWrites]. Call it on one survivor only, and first stop all other members for
// good.
//
// If the disk has no members yet, survivors may be any number of names. Force then begins the
// cluster without waiting for all of them.
func Force(disk Disk, name string, survivors []string) error {
	set, err := sortedSet(survivors)
	if err != nil {
		return err
	}
	if !slices.Contains(set, name) {
		return fmt.Errorf("%w: %q must include this node", ErrBadNames, set)
	}
	state, err := load(disk)
	if err != nil {
		return err
	}
	old := state.Members
	switch added := without(without(set, name), namesIn(old)...); {
	case old.GetEpoch() == 0:
		old = &pb.Members{First: set}
	case len(added) > 0:
		return fmt.Errorf("%w: %q are not among the members %q; add them afterward", ErrBadNames, added, namesIn(old))
	case len(set) > 2:
		return fmt.Errorf("%w: a majority of %q could lack data; name one or two survivors", ErrBadNames, set)
	}
	slog.Info("forcing the members", "from", namesIn(old), "to", set)
	forced := &pb.Members{Epoch: old.Epoch + missedEpochs, Current: set, First: old.First}
	return save(disk, &pb.State{Members: forced, Marks: state.Marks})
}
