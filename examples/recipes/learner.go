package recipes

import (
	"errors"
	"maps"

	"github.com/waitlist-go/waitlist"
)

var (
	errChangePending = errors.New("the last change of config, or the term's first entry, has not committed")
	errMember        = errors.New("peer is a member already")
	errNotCaughtUp   = errors.New("peer is not a learner that has caught up")
)

// config has the votes of each member: 1 for a voter, and 0 for a learner. It is never modified. A node uses the latest
// config in its log, even before that commits, and also for elections (Ongaro's dissertation, section 4.1).
//
// It is stored and replicated, so its keys must be your own node ids, converted to PeerID. Do not take them from a
// Roster: another node, or this one after a restart, may number the peers differently.
type config map[waitlist.PeerID]uint64

// addLearner adds a member that is sent the log, but counts toward no quorum. A peer that has lost its data must return
// under a new id.
func (t *term) addLearner(peer waitlist.PeerID) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, member := t.config[peer]; member {
		return errMember
	}
	return t.changeLocked(peer, 0)
}

// promote gives a learner a vote, but only if it holds this term's first entry, and all committed entries except at most
// maxLag. Retry until it does. Like any entry, the change is lost if the term ends before it commits.
//
// Under steady load a distant learner always trails, so let maxLag be as many entries as commit in a few round trips.
// That is safe, and only delays commits until the new voter has caught up.
func (t *term) promote(peer waitlist.PeerID, maxLag uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.config[peer] > 0 {
		return nil
	}
	// A new leader's watermark may be too low, until its first entry commits.
	if match, _ := t.commits.Match(peer); match < t.first || match+maxLag < t.commits.Watermark() {
		return errNotCaughtUp
	}
	return t.changeLocked(peer, 1)
}

// changeLocked changes one member at a time, so that every old majority overlaps every new one.
func (t *term) changeLocked(peer waitlist.PeerID, votes uint64) error {
	if t.ended {
		return errNotLeader
	}
	if t.commits.Watermark() < t.configIndex {
		return errChangePending
	}
	c := maps.Clone(t.config)
	c[peer] = votes
	if err := t.setConfigLocked(c); err != nil {
		return err
	}
	t.appendLocked(entry{config: c})
	t.configIndex = t.last
	return nil
}

func (t *term) setConfigLocked(c config) error {
	var voters uint64
	for _, votes := range c {
		voters += votes
	}
	majority := waitlist.Weighted(voters/2+1, c)
	for _, l := range []*waitlist.WatermarkList[uint64]{t.commits, t.rounds} {
		if _, err := l.SetQuorum(majority, nil); err != nil {
			return err
		}
	}
	t.config = c
	return nil
}
