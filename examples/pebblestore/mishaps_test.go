package main

// This file has what the simulation does to a cluster: the operator's commands, and the faults.

import (
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist/examples/pebblestore/members/memberspb"
)

// startWith gives a config file to those of names that are down, and starts them.
func (s *simulation) startWith(first, further []string, names ...string) {
	s.first, s.further = first, further
	for _, name := range names {
		if s.node(name) == nil {
			s.start(name)
		}
	}
}

// followReadme takes the steps of a change, with an edited or an unedited file for the new nodes.
func (s *simulation) followReadme(to []string) {
	from := s.running()
	s.reload(from, from, to)
	s.startWith(pick(s, [][]string{from, to}), slices.Concat(from, to), to...)
	s.change(to)
	s.crash(without(from, to...)...)
	s.reload(to, to)
	s.hotKey.Add(1)
}

// change repeats a command until it succeeds.
func (s *simulation) change(to []string) {
	for start := time.Now(); ; time.Sleep(time.Second) {
		n := s.node(pick(s, s.running()))
		err := n.changeMembers(n.alive, to)
		if err == nil {
			return
		}
		require.Less(s.t, time.Since(start), time.Minute, "the change does not end: %v", err)
	}
}

// sendCommands sends up to three commands at once, each to any node: changes, repeats and cancels.
// Some nodes miss the new addresses, and the new nodes get any file that knows the members.
func (s *simulation) sendCommands() {
	current, to := s.newestView().Current, s.someNames()
	s.reload(pick(s, [][]string{seven, seven, seven, s.someNames()}), seven)
	s.startWith(s.someNames(), slices.Concat(current, pick(s, [][]string{to, to, to, nil})), to...)
	for range 1 + s.intN(3) {
		name, next := pick(s, s.running()), pick(s, [][]string{to, to, to, current, s.someNames()})
		s.background.Go(func() {
			s.pause(pick(s, []time.Duration{0, 200 * time.Millisecond}))
			s.request(name, func(n *testNode) { s.t.Log(name, next, n.changeMembers(n.alive, next)) })
		})
	}
	s.pause(pick(s, []time.Duration{100 * time.Millisecond, 2 * time.Second}))
}

func (s *simulation) fault() {
	one, some, lasting := pick(s, s.running()), s.someNames(), time.Duration(s.intN(5000))*time.Millisecond
	switch s.intN(10) {
	case 0:
		s.catchUp(one)
	case 1: // writes time out, and take effect later
		s.slowDisks(3 * callTimeout)
		s.slowDisks(0)
	case 2, 3: // all nodes lose their power, and with it rows that reads could see
		s.slowDisks(callTimeout / 2)
		s.restart(s.running()...)
	case 4:
		s.restart(one)
	case 5:
		s.freeze(one, lasting)
	case 6, 7: // a partition, which may stall only the connections that one side has dialed
		s.hold(some, without(seven, some...), lasting)
		s.hold(without(seven, some...), some, pick(s, []time.Duration{0, lasting}))
	case 8:
		s.goBack(one)
	case 9:
		s.reload(some, s.newestView().Current, s.someNames())
	}
	if s.backups[one] == nil {
		s.backups[one] = s.backUp(one)
	}
	s.pause(time.Second)
}

// restart gives each node a file with any members, and perhaps without the next ones' addresses.
func (s *simulation) restart(names ...string) {
	current := s.newestView().Current
	s.hotKey.Add(1)
	s.crash(names...)
	s.pause(time.Second)
	for _, name := range names {
		s.startWith(s.someNames(), pick(s, [][]string{seven, current}), name)
	}
}

func (s *simulation) slowDisks(upTo time.Duration) {
	for _, name := range s.running() {
		s.node(name).syncTime.Store(int64(s.intN(int(upTo) + 1)))
	}
	s.pause(upTo)
}

// heal ends the freezes and partitions, and waits for the slow syncs.
func (s *simulation) heal() {
	s.hold(seven, seven, 0)
	for _, name := range s.running() {
		require.NoError(s.t, s.node(name).storage.sync())
	}
}

// catchUp checks the promise of a pass that succeeds. Other faults may make the pass fail.
func (s *simulation) catchUp(name string) {
	s.recording.Lock()
	promised := slices.Clone(s.acked)
	s.recording.Unlock()
	if s.node(name).catchUp(s.t.Context(), new(pass)) == nil {
		synced := syncedRows(s.t, s.disks[name], name)
		for _, key := range promised {
			require.NotNil(s.t, synced[key], "%s has caught up without %s", name, key)
		}
	}
}

// goBack starts a node on an empty or a restored storage, if some running node has seen a later
// mark. It then gives the node its own storage again.
func (s *simulation) goBack(name string) {
	markIn := func(storage *storage) uint64 {
		value, err := storage.LoadMembers()
		state := new(memberspb.State)
		require.NoError(s.t, err)
		require.NoError(s.t, proto.Unmarshal(value, state))
		return state.Marks[name]
	}
	var old *vfs.MemFS
	var oldMark uint64
	if s.backups[name] != nil && s.intN(3) > 0 {
		old = s.backups[name].CrashClone(vfs.CrashCloneCfg{})
		storage, err := openStorage(old, "db", identityOf(name))
		require.NoError(s.t, err)
		oldMark = markIn(storage)
		require.NoError(s.t, storage.db.Close())
	}
	s.heal()
	s.crash(name)
	own := s.disks[name]
	witnesses := slices.DeleteFunc(s.running(), func(w string) bool { return markIn(s.node(w).storage) <= oldMark })
	if len(witnesses) > 0 {
		s.disks[name] = old
		s.startWith(s.someNames(), []string{pick(s, witnesses)}, name)
		s.node(name).mustBeRefused(s.t)
		s.crash(name)
	}
	s.disks[name] = own
	s.startWith(s.someNames(), seven, name)
}
