package scenario

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/cluster"
)

// An Event happens to a peer after a given number of replies.
type Event struct {
	Peer    waitlist.PeerID
	After   int
	Returns bool // with the store that it had; otherwise it dies
}

func (e Event) Verb() string {
	if e.Returns {
		return "return"
	}
	return "die"
}

func (e Event) past() string {
	if e.Returns {
		return "returned"
	}
	return "died"
}

// ParseEvent reads PEER@WRITES.
func ParseEvent(s string, returns bool) (Event, error) {
	e := Event{Returns: returns}
	peer, after, ok := strings.Cut(s, "@")
	if !ok {
		return e, errors.New("want PEER@WRITES, as in 3@5000")
	}
	id, err := strconv.ParseUint(peer, 10, 64)
	switch {
	case err != nil || id < 1 || id > cluster.Size:
		return e, fmt.Errorf("there is no peer %q, only 2 and 3 can %s", peer, e.Verb())
	case waitlist.PeerID(id) == cluster.LeaderID:
		return e, fmt.Errorf("peer 1 leads, and this store elects no other; only 2 and 3 can %s", e.Verb())
	}
	e.Peer = waitlist.PeerID(id)
	if e.After, err = strconv.Atoi(after); err != nil || e.After < 0 {
		return e, fmt.Errorf("%q is not a number of writes", after)
	}
	return e, nil
}

// SortEvents sorts the events by when they are due. Those that are due at once
// keep their order. A peer dies and returns by turns.
func SortEvents(events []Event) error {
	slices.SortStableFunc(events, func(a, b Event) int { return cmp.Compare(a.After, b.After) })
	dead := make(map[waitlist.PeerID]bool)
	for _, e := range events {
		switch {
		case e.Returns && !dead[e.Peer]:
			return fmt.Errorf("peer %d cannot return after %d writes: no -kill comes before", e.Peer, e.After)
		case !e.Returns && dead[e.Peer]:
			return fmt.Errorf("peer %d cannot die after %d writes: it is dead, and no -return comes before", e.Peer, e.After)
		}
		dead[e.Peer] = !e.Returns
	}
	return nil
}

// A schedule kills and restarts peers. It is used by one goroutine at a time.
type schedule struct {
	cluster  *cluster.Cluster
	scr      Screen
	due      []Event // in order
	happened []Event
	err      error // the first that kept an event from happening
}

// reach carries out the events that are due after so many replies.
func (s *schedule) reach(replied int) {
	for len(s.due) > 0 && s.due[0].After <= replied {
		e := s.due[0]
		s.due = s.due[1:]
		if !e.Returns {
			s.cluster.Kill(e.Peer)
		} else if err := s.cluster.Restart(e.Peer); err != nil {
			s.err = cmp.Or(s.err, err)
			continue
		}
		s.happened = append(s.happened, e)
		s.scr.Printf("peer %d %s after %s writes", e.Peer, e.past(), Thousands(e.After))
	}
}
