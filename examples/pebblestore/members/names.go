package members

// A set of names is never empty, is sorted, and has no name twice. So equal sets are equal slices,
// and no replica counts twice toward a majority. Sets from an operator and from peers are checked
// here, before they can change anything.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/waitlist-go/waitlist/examples/pebblestore/members/memberspb"
)

const (
	maxNames     = 1024    // in one set
	maxNameBytes = 256     // as in package quorumrpc
	maxCount     = 1 << 62 // of an epoch or a ballot, so that neither overflows
)

// ErrBadNames matches the error of a call that has changed nothing, because the members that it was
// given are invalid.
var ErrBadNames = errors.New("invalid members")

// sortedSet returns names as a set.
func sortedSet(names []string) ([]string, error) {
	set := slices.Sorted(slices.Values(names))
	return set, checkSet(set)
}

func checkSet(set []string) error {
	if len(set) == 0 || len(set) > maxNames {
		return fmt.Errorf("%w: a set must have 1 to %d names, but has %d", ErrBadNames, maxNames, len(set))
	}
	for i, name := range set {
		switch {
		case name == "" || len(name) > maxNameBytes:
			return fmt.Errorf("%w: a name must have 1 to %d bytes, but has %d", ErrBadNames, maxNameBytes, len(name))
		case i > 0 && name == set[i-1]:
			return fmt.Errorf("%w: the name %q is repeated", ErrBadNames, name)
		case i > 0 && name < set[i-1]:
			return fmt.Errorf("%w: the names are not sorted", ErrBadNames)
		}
	}
	return nil
}

// checkMembers checks the members in a peer's message.
func checkMembers(m *pb.Members) error {
	err := cmp.Or(checkSet(m.GetCurrent()), checkSet(m.GetFirst()))
	if err == nil && len(m.Next) > 0 {
		err = checkSet(m.Next)
	}
	if err != nil {
		return malformed(err.Error())
	}
	if m.Epoch > maxCount {
		return malformed("the epoch is too high")
	}
	return nil
}

func malformed(fault string) error {
	return status.Error(codes.InvalidArgument, "malformed message: "+fault)
}

// namesIn returns the current and the next members as one set.
func namesIn(m *pb.Members) []string { return union(m.GetCurrent(), m.GetNext()) }

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

func without(names []string, others ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}
