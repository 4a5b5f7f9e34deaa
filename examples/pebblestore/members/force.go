package members

// Force breaks rule 2 on an operator's word: it makes members without a vote, and without a copy.
// It keeps the other two rules. The forced epoch is later than any that the cluster can have
// reached, so the survivors adopt it. The marks stay, so a running node still refuses a storage
// that has gone back.

import (
	"fmt"
	"log/slog"
	"slices"

	pb "github.com/waitlist-go/waitlist/examples/pebblestore/members/memberspb"
)

// missedEpochs is more than a member can have missed: a change takes two.
const missedEpochs = 1000

// Force makes survivors the members of the stopped node with that name and disk, for a cluster that
// has lost its majority. It accepts the loss of the writes that the survivors lack, even after
// [ErrLostWrites]. Call it on one survivor only, and stop all other members for good first.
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
	if old.GetEpoch() == 0 {
		old = &pb.Members{First: set}
	} else if added := without(without(set, name), namesIn(old)...); len(added) > 0 {
		// New nodes would form a majority without any data.
		return fmt.Errorf("%w: %q are not among the members %q; add them afterward", ErrBadNames, added, namesIn(old))
	}
	slog.Info("forcing the members", "from", namesIn(old), "to", set)
	forced := &pb.Members{Epoch: old.Epoch + missedEpochs, Current: set, First: old.First}
	return save(disk, &pb.State{Members: forced, Marks: state.Marks})
}
