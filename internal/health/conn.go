package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// totalsLast is how long a window remembers requests if no others follow.
const totalsLast = 2 * time.Minute

// Conn is the health of a peer's connection. If the peer has several connections, Conn describes
// the healthiest.
type Conn struct {
	State  State // OK, Lagging or Silent
	Open   bool
	Fault  error // why it is silent
	Misses bool  // it lags, and has lost a backlog

	LastFailure error // of a dial or a connection, even if a new one works; nil if none has failed
	FailedAgo   time.Duration

	responds  bool // see link.Status.RespondedRecently
	recovered bool // see link.Status.Recovered
	untried   bool // it is the first connection, and the peer has not yet had time to respond
	timely    bool // it responds, and has lately always done so within the Deadline
	overdue   bool // it has lately never done so
}

func judgeLink(s link.Status, now time.Time) Conn {
	c := Conn{Open: s.Open, Fault: s.Fault, Misses: s.Misses, responds: s.RespondedRecently(now)}
	c.recovered, c.untried = s.Recovered(now, totalsLast), s.Untried(now, totalsLast)
	if s.Open {
		responses := s.Traffic().Overdue
		c.timely, c.overdue = c.responds && !responses.Lately(now), responses.Always(now)
	}
	c.LastFailure, c.FailedAgo = s.LastFailure.Cause, max(now.Sub(s.LastFailure.At), 0)
	if s.Silent(now) {
		c.State = Silent
	} else if s.Lagging(now) {
		c.State = Lagging
	}
	return c
}

// revise combines the state of the connection with p.State, which was judged from the peer's
// window. The window makes a peer silent if it responds to few of the requests that name it. But
// the peer may not have been sent all those requests, or they may have been lost with an earlier
// connection. So the connection's state wins if the peer responds to the messages that it is sent,
// if it has just reconnected, or if its first connection has not been tried yet.
func (c *Conn) revise(p *Peer) State {
	if p.State == Silent && (c.recovered || c.untried || c.responds && p.Answers > 0) {
		return c.State
	}
	return max(p.State, c.State)
}

// readLinks sets the Conn of each peer that has a pipeline.Run or RunLog. It adds the peers that
// the list knows only by their connection. list may be nil.
func (r *Report) readLinks(list seam.Linked) {
	if list == nil {
		return
	}
	links := list.Links().All()
	if len(links) == 0 {
		return
	}
	now := time.Now() // links use real time, whatever clock the list uses
	byID := func(a, b Peer) int { return cmp.Compare(a.Peer, b.Peer) }
	known := len(r.Peers)
	for id, statuses := range links {
		best := judgeLink(statuses[0], now)
		for _, s := range statuses[1:] {
			if c := judgeLink(s, now); c.State < best.State || c.State == best.State && best.overdue {
				best = c
			}
		}
		p := Peer{PeerStatus: waitlist.PeerStatus{Peer: waitlist.PeerID(id)}, Conn: &best, Outsider: r.Log}
		if i, found := slices.BinarySearchFunc(r.Peers[:known], p, byID); found {
			r.Peers[i].Conn = p.Conn
		} else {
			r.Peers = append(r.Peers, p)
		}
	}
	if len(r.Peers) > known {
		slices.SortFunc(r.Peers, byID)
	}
	r.markOverdue()
}

// markOverdue makes a peer lag if it responds only after the Deadline. The quorum hides that such a
// peer could not stand in for another. If more peers are overdue than timely, none is marked: the
// calls then either time out, which shows by itself, or have patient callers.
func (r *Report) markOverdue() {
	var timely, overdue int
	for _, p := range r.Peers {
		switch {
		case p.Conn == nil:
		case p.Conn.timely:
			timely++
		case p.Conn.overdue:
			overdue++
		}
	}
	if overdue > timely {
		return
	}
	for _, p := range r.Peers {
		if p.Conn != nil && p.Conn.overdue {
			p.Conn.State = max(p.Conn.State, Lagging)
		}
	}
}
