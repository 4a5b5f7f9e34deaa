package rules

import (
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestSetQuorum_EndsTheEntryIfEarlierResponsesDecideTheNewQuorum(t *testing.T) {
	for name, c := range map[string]struct {
		quorum Quorum
		end    End
	}{
		"the acks are enough":      {Majority(1, 2), EndReached},
		"a needed peer has nacked": {All(1, 3), EndUnreachable},
		"a needed peer is down":    {All(1, 4), EndUnreachable},
		"nested quorum is met":     {AllOf(All(1), AtLeastOf(1, All(4), All(2))), EndReached},
		"Answered":                 {Answered(All(2, 3, 4)), EndReached},
		"only new members":         {Majority(5, 6, 7), 0},
		"External":                 {External(), 0},
		"a larger majority":        {Majority(1, 2, 3, 4, 5), 0},
	} {
		var events eventLog
		var outs kit.Recorder[string]
		f := kit.NewKeyedFixture(Options{})
		require.NoError(t, f.Add("k", All(1, 2, 3, 9), func(out Outcome[string]) {
			outs.Record(out)
			events.callback("k")(out)
			require.False(t, f.Has("k")) // Has deadlocks if the callback runs under a lock.
		},
			Remind(time.Hour, func(Tally) time.Duration { return 0 })))
		require.NoError(t, f.Join("k", events.callback("joined")))
		f.PeerDown(4, kit.ErrTest)
		f.AckWith("k", 1, "one")
		f.Ack("k", 2)
		before, _ := f.Get("k")
		if c.end != 0 {
			require.True(t, f.Has("k"), name)
		}
		found, err := f.SetQuorum("k", AtLeast(3, 1, 2, 3, 9))
		require.True(t, found)
		require.NoError(t, err)
		f.Nack("k", 3, kit.ErrTest)
		found, err = f.SetQuorum("k", c.quorum)
		require.True(t, found)
		require.NoError(t, err, name)
		require.Equal(t, []PeerID{1, 2}, slices.Collect(before.Tally.Acked()),
			"SetQuorum must not change an earlier snapshot")
		require.Equal(t, All(1, 2, 3, 9).String(), before.Tally.Quorum().String())
		if c.end == 0 {
			require.Empty(t, events.take(), name)
			p, _ := f.Get("k")
			require.Equal(t, c.quorum.String(), p.Tally.Quorum().String())
			require.Equal(t, AckNotMember, f.Ack("k", 9))
			require.True(t, f.Fail("k", kit.ErrTest))
		} else {
			require.Equal(t, []string{"k: " + c.end.String(), "joined: " + c.end.String()}, events.take(), name)
			out := outs.TakeOne(t)
			peer, decided := out.Tally.Decider()
			require.False(t, decided, "an entry that SetQuorum ends must have no decider")
			require.Zero(t, peer)
			require.Equal(t, c.end == EndUnreachable, out.Err != nil)
		}
		kit.CheckCounters(t, f.WaitingList)
	}
}

func TestSetQuorum_InvalidQuorumChangesNothing(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	for _, bad := range []Quorum{{}, Majority(), AtLeast(4, 1, 2, 3), AllOf(kit.MajorityOf3, Answered(kit.MajorityOf3)), AllOf(kit.MajorityOf3, External())} {
		found, err := f.SetQuorum("k", bad)
		require.ErrorIs(t, err, ErrInvalidQuorum)
		require.False(t, found)
		require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore))
		f.Ack("k", 1)
		found, err = f.SetQuorum("k", bad)
		require.ErrorIs(t, err, ErrInvalidQuorum)
		require.True(t, found)
		require.Equal(t, AckDecided, f.Ack("k", 2))
		found, err = f.SetQuorum("k", kit.MajorityOf3)
		require.NoError(t, err)
		require.False(t, found)
	}
	require.Zero(t, f.Stats().Refused, "a failed SetQuorum must not count as a rejected request")
	kit.CheckCounters(t, f.WaitingList)
}

// An entry needs extra storage for a Note, a payload, or more than 64 members. SetQuorum must keep
// the responses whether or not the entry already has that storage.
func TestSetQuorum_KeepsResponsesWithSmallAndLargeQuorums(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	many := AtLeast(60, kit.PeerRange(1, 70)...)
	for _, opts := range [][]AddOption{nil, {Note("note")}} {
		for _, quorum := range []Quorum{Majority(1, 2, 3, 4, 5), many} {
			require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, opts...))
			for range 2 {
				// The first call finds no response, and the second finds the ack of peer 2.
				found, err := l.SetQuorum(1, quorum)
				require.NoError(t, err)
				require.True(t, found)
				l.Ack(1, 2)
			}
			require.NoError(t, l.Add(2, kit.MajorityOf3, kit.Ignore, opts...))
			l.Ack(2, 1)
			_, err := l.SetQuorum(2, quorum)
			require.NoError(t, err)
			require.Equal(t, AckDuplicate, l.Ack(2, 1))

			require.NoError(t, l.Add(3, kit.MajorityOf3, kit.Ignore, opts...))
			l.AckWith(3, 1, "one")
			_, err = l.SetQuorum(3, quorum)
			require.NoError(t, err)
			p, _ := l.Get(3)
			require.Equal(t, map[PeerID]any{1: "one"}, maps.Collect(p.Tally.Responses()))
			require.Equal(t, 3, l.FailAll(nil))
		}
	}
	kit.CheckCounters(t, l)
	require.NoError(t, l.Close())
}

// Random quorums of various sizes replace each other. After each step, the tally is compared with a
// model that drops the responses of former members.
func TestSetQuorum_RemainingMembersKeepTheirResponses(t *testing.T) {
	random := rand.New(rand.NewPCG(kit.Seed(t), 0))
	f := kit.NewKeyedFixture(Options{Timeout: Forever})
	require.NoError(t, f.Add("k", Weighted(1, map[PeerID]uint64{999: 1}), kit.Ignore))
	responses, payloads := map[PeerID]error{}, map[PeerID]int{}
	kept, dropped := 0, 0 // These count responses, summed over all calls of SetQuorum.
	for step := range quick.FullOrShort(20_000, 1000) {
		switch peer, roll := PeerID(random.IntN(150)), random.IntN(100); {
		// Only peer 999 has a vote. It never responds, so the entry stays parked.
		case step%50 == 0:
			members := map[PeerID]uint64{999: 1}
			for range []int{2, 30, 63, 64, 65, 140}[random.IntN(6)] {
				members[PeerID(random.IntN(150))] = 0
			}
			found, err := f.SetQuorum("k", Weighted(1, members))
			require.NoError(t, err)
			require.True(t, found)
			before := len(responses)
			hasLeft := func(p PeerID) bool { _, stays := members[p]; return !stays }
			maps.DeleteFunc(responses, func(p PeerID, _ error) bool { return hasLeft(p) })
			maps.DeleteFunc(payloads, func(p PeerID, _ int) bool { return hasLeft(p) })
			kept += len(responses)
			dropped += before - len(responses)
		case roll < 30:
			if r := f.Ack("k", peer); r == AckCounted {
				responses[peer] = nil
			}
		case roll < 60:
			if r := f.AckWith("k", peer, step); r == AckCounted {
				responses[peer], payloads[peer] = nil, step
			}
		default:
			if r := f.Nack("k", peer, kit.ErrTest); r == AckCounted {
				responses[peer] = kit.ErrTest
			}
		}
		p, _ := f.Get("k")
		gotResponses := map[PeerID]error{}
		for peer := range p.Tally.Acked() {
			gotResponses[peer] = nil
		}
		maps.Insert(gotResponses, p.Tally.Refused())
		require.Equal(t, responses, gotResponses)
		gotPayloads := map[PeerID]int{}
		for peer, v := range p.Tally.Responses() {
			gotPayloads[peer] = v.(int)
		}
		require.Equal(t, payloads, gotPayloads)
		require.Len(t, slices.Collect(p.Tally.Missing()), len(p.Tally.Quorum().Members())-len(responses))
	}
	require.Positive(t, kept, "the run is too short: no member stayed after it had responded")
	require.Positive(t, dropped, "the run is too short: no member left after it had responded")
	kit.CheckCounters(t, f.WaitingList)
}

// A peer joins after a request has read the quorum, and before the request is parked.
func TestSetQuorum_OfAllEntriesMissesNoRequestThatIsBeingParked(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	var mu sync.Mutex
	current := All(1)
	change := func(q Quorum) {
		mu.Lock()
		defer mu.Unlock()
		current = q
		for p := range l.All() {
			_, err := l.SetQuorum(p.Key, q)
			assert.NoError(t, err)
		}
	}

	var changing sync.WaitGroup
	mu.Lock()
	read := current
	changing.Go(func() { change(All(1, 2)) })
	for range 1000 { // without the lock, the change would run here
		runtime.Gosched()
	}
	require.NoError(t, l.Add(1, read, kit.Ignore))
	mu.Unlock()
	changing.Wait()
	assert.Equal(t, AckCounted, l.Ack(1, 1), "the Add has succeeded without the new member")

	read = current
	change(All(1, 2, 3))
	_, err := l.Wait(t.Context(), 2, read, func() error {
		mu.Lock()
		_, err := l.SetQuorum(2, current)
		mu.Unlock()
		l.Ack(2, 1)
		assert.Equal(t, AckCounted, l.Ack(2, 2), "the Wait has succeeded without the new member")
		l.Ack(2, 3)
		return err
	})
	require.NoError(t, err)
	require.NoError(t, l.Close())
}

func TestSetQuorum_RacingAcksEndTheEntryOnce(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Shards: 1})
	var ended atomic.Int32
	kit.Race(kit.Rounds(20_000), func() {
		ended.Store(0)
		require.NoError(t, l.Add(1, All(1, 2, 3), func(out Outcome[int]) {
			require.Equal(t, EndReached, out.End)
			ended.Add(1)
		}))
	}, func() {
		require.EqualValues(t, 1, ended.Load())
		require.Zero(t, l.Len())
	},
		func() { l.Ack(1, 1) },
		func() { l.Ack(1, 2) },
		func() { _, _ = l.SetQuorum(1, All(1, 2)) },
	)
	kit.CheckCounters(t, l)
	require.NoError(t, l.Close())
}
