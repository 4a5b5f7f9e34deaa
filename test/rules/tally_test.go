package rules

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestTally_ZeroIsEmpty(t *testing.T) {
	var tally Tally
	require.Empty(t, slices.Collect(tally.Acked()))
	require.Empty(t, slices.Collect(tally.Missing()))
	require.Empty(t, maps.Collect(tally.Refused()))
	require.Empty(t, maps.Collect(tally.Responses()))
	_, ok := tally.Decider()
	require.False(t, ok)
	require.ErrorIs(t, tally.Quorum().Err(), ErrInvalidQuorum)
}

func TestTally_ResponsesAreInOrderOfArrivalAndOmitNilPayloads(t *testing.T) {
	for name, quorum := range map[string]Quorum{"few members": All(1, 2, 3, 4), "many members": AtLeast(4, kit.PeerRange(1, 100)...)} {
		var outs kit.Recorder[int]
		var nilPointer *int
		l := New[int](Options{Timeout: time.Hour})
		require.NoError(t, l.Add(1, quorum, outs.Record))
		l.AckWith(1, 3, "three")
		l.AckWith(1, 1, nil)
		l.AckWith(1, 4, nilPointer) // a typed nil counts as a payload
		l.AckWith(1, 2, 2)
		var peers []PeerID
		var payloads []any
		out := outs.TakeOne(t)
		for peer, payload := range out.Tally.Responses() {
			peers, payloads = append(peers, peer), append(payloads, payload)
		}
		require.Equal(t, []PeerID{3, 4, 2}, peers, name)
		require.Equal(t, []any{"three", nilPointer, 2}, payloads, name)
		for range out.Tally.Responses() {
			break // the runtime panics if the iterator continues after this
		}
		require.Equal(t, []PeerID{1, 2, 3, 4}, slices.Collect(out.Tally.Acked()))
		require.NoError(t, l.Close())
	}
}

func TestResponses_YieldsRosterNamesAndTypedPayloads(t *testing.T) {
	f, got, roster := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string]), cityRoster()
	require.NoError(t, f.Add("k", All(1, 2, 3), got.Record))
	f.AckWith("k", 3, 30)
	f.AckWith("k", 1, 10)
	f.Ack("k", 2)
	tally := got.TakeOne(t).Tally
	assert.Equal(t, map[string]int{"ams": 10, "lon": 30}, maps.Collect(Responses[int](tally, roster)))
	for name := range Responses[any](tally, roster) {
		assert.Equal(t, "lon", name, "the first response to arrive must be yielded first")
		break
	}
	assert.PanicsWithValue(t, "waitlist: Responses: the payload of peer lon is int, not fmt.Stringer", func() {
		_ = maps.Collect(Responses[fmt.Stringer](tally, roster))
	})
	roster.Forget("lon")
	assert.Equal(t, map[string]int{"ams": 10}, maps.Collect(Responses[int](tally, roster)))
	assert.Equal(t, "3", roster.Label(3))
}

func TestTally_RefusedOmitsAPeerThatAckedAfterItsNack(t *testing.T) {
	var outs kit.Recorder[int]
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	changed, a, b := errors.New("changed its mind"), errors.New("a"), errors.New("b")
	require.NoError(t, l.Add(1, Majority(1, 2, 3, 4), outs.Record))
	l.Nack(1, 1, changed)
	l.Ack(1, 1)
	l.Nack(1, 4, a)
	require.Empty(t, outs.Take())
	require.Equal(t, AckDecided, l.Nack(1, 2, b))
	out := outs.TakeOne(t)
	require.Equal(t, "waitlist: quorum is unreachable; peer 4: a; peer 2: b", out.Err.Error())
	require.Equal(t, map[PeerID]error{4: a, 2: b}, maps.Collect(out.Tally.Refused()))
	require.Equal(t, []PeerID{1}, slices.Collect(out.Tally.Acked()))
	require.Equal(t, []PeerID{3}, slices.Collect(out.Tally.Missing()))
	peer, ok := out.Tally.Decider()
	require.True(t, ok)
	require.Equal(t, PeerID(2), peer)
}

func TestTally_EndReportsHowTheEntryEnded(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, ending bulkEnding) {
		f, got := build(Options{}), new(kit.Recorder[int])
		f.park(t, 11, got.Record)
		ending.run(f)
		tally := got.TakeOne(t).Tally
		require.Equal(t, ending.end, tally.End())
		require.Equal(t, ending.end == EndUnreachable, tally.Cause() != nil)
	})
}

func TestTally_EndIsZeroForARequestThatLeavesItsEntryEarly(t *testing.T) {
	f, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
	f.Park(t, "k", got.Record)
	require.NoError(t, f.Join("k", kit.Ignore))
	f.Session.End(nil)
	f.Complete("k", nil)
	require.Zero(t, got.TakeOne(t).Tally.End())
}

func TestTally_StringPutsAMultilineErrorOnOneLine(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	var got kit.Recorder[int]
	require.NoError(t, l.Add(1, All(1, 2, 3), got.Record))
	l.Ack(1, 1)
	l.Nack(1, 2, errors.Join(errors.New("disk full"), errors.New("log full")))
	require.Equal(t, "3 of {1 2 3}: acked [1], 2 refused (disk full; log full)", got.TakeOne(t).Tally.String())
}

func TestTally_IteratorsStopAtBreak(t *testing.T) {
	var outs kit.Recorder[int]
	l := New[int](Options{Timeout: time.Hour})
	l.PeerDown(5, kit.ErrTest)
	require.NoError(t, l.Add(1, AtLeast(4, kit.PeerRange(1, 6)...), outs.Record))
	l.Nack(1, 1, kit.ErrTest)
	l.AckWith(1, 2, "payload")
	l.AckWith(1, 3, "payload")
	require.True(t, l.Fail(1, kit.ErrTest))
	tally := outs.TakeOne(t).Tally
	for n := 1; n <= 2; n++ { // Refused yields the nack first, and then the peer that is down
		seen := 0
		for range tally.Refused() {
			if seen++; seen == n {
				break
			}
		}
		require.Equal(t, n, seen)
	}
	for peer := range tally.Responses() {
		require.Equal(t, PeerID(2), peer)
		break
	}
	for peer := range tally.Missing() {
		require.Equal(t, PeerID(4), peer)
		break
	}
	for range (Tally{}).Acked() {
		t.Fatal("the zero Tally must not yield a peer")
	}
	require.NoError(t, l.Close())
}

func TestTally_IsAnImmutableSnapshot(t *testing.T) {
	for name, quorum := range map[string]Quorum{"few members": Majority(kit.PeerRange(1, 40)...), "many members": Majority(kit.PeerRange(1, 80)...)} {
		l := New[int](Options{ManualSweep: true})
		require.NoError(t, l.Add(1, quorum, kit.Ignore))
		type counts struct{ acked, refused, responses int }
		var tallies []Tally
		var want []counts
		countsOf := func(tally Tally) counts {
			return counts{len(slices.Collect(tally.Acked())), len(maps.Collect(tally.Refused())), len(maps.Collect(tally.Responses()))}
		}
		for i := range PeerID(18) {
			l.AckWith(1, 1+i, i)
			l.Nack(1, 40-i, kit.ErrTest)
			p, ok := l.Get(1)
			require.True(t, ok)
			tallies, want = append(tallies, p.Tally), append(want, countsOf(p.Tally))
			require.Equal(t, counts{int(i) + 1, int(i) + 1, int(i) + 1}, countsOf(p.Tally), name)
		}
		l.FailAll(nil)
		require.NoError(t, l.Add(1, All(7, 8), kit.Ignore)) // reuses the memory of the failed entry
		l.AckWith(1, 7, "x")
		for i, tally := range tallies {
			require.Equal(t, want[i], countsOf(tally))
		}
	}
}

// The responses of up to 64 members fit in the bits of one word. Larger quorums need more words.
func TestTally_CountsResponsesOfMoreThan64Members(t *testing.T) {
	for _, n := range []int{63, 64, 65, 130, 200}[:quick.FullOrShort(5, 3)] {
		peers := kit.PeerRange(7, n)
		for name, quorum := range map[string]Quorum{"majority": Majority(peers...), "all": All(peers...), "any": AtLeast(1, peers...)} {
			var outs kit.Recorder[int]
			l := New[int](Options{Timeout: time.Hour, Capacity: 1})
			need := map[string]int{"majority": n/2 + 1, "all": n, "any": 1}[name]

			require.NoError(t, l.Add(1, quorum, outs.Record))
			for i := range need { // the peers with the highest ids ack first
				peer := peers[n-1-i]
				if i < need-1 {
					if name != "all" {
						require.Equal(t, AckCounted, l.Nack(1, peer, kit.ErrTest), "%s of %d", name, n)
					}
					require.Equal(t, AckCounted, l.AckWith(1, peer, i))
					require.Equal(t, AckDuplicate, l.Ack(1, peer))
					p, _ := l.Get(1)
					require.Len(t, slices.Collect(p.Tally.Acked()), i+1)
					require.Len(t, slices.Collect(p.Tally.Missing()), n-i-1)
				} else {
					require.Equal(t, AckDecided, l.Ack(1, peer))
				}
			}
			out := outs.TakeOne(t)
			require.Equal(t, EndReached, out.End)
			require.Equal(t, peers[n-need:], slices.Collect(out.Tally.Acked()))
			require.Len(t, slices.Collect(out.Tally.Missing()), n-need)

			require.NoError(t, l.Add(1, quorum, outs.Record))
			spare := n - need
			for i := range spare {
				require.Equal(t, AckCounted, l.Nack(1, peers[i], kit.ErrTest))
			}
			require.Equal(t, AckDecided, l.Nack(1, peers[spare], kit.ErrTest))
			out = outs.TakeOne(t)
			require.Equal(t, EndUnreachable, out.End)
			require.Len(t, refusalReasons(out.Tally), spare+1)
			kit.CheckCounters(t, l)
			require.NoError(t, l.Close())
		}
	}
}

func TestTally_HasOnlyTheConcurrentAcksThatMetTheQuorum(t *testing.T) {
	for name, peers := range map[string][]PeerID{"three members": {1, 2, 3}, "many members": kit.PeerRange(0, 70)} {
		t.Run(name, func(t *testing.T) {
			need := 2
			if name == "many members" {
				need = 5
			}
			quorum := AtLeast(need, peers...)
			l := New[int](Options{ManualSweep: true})
			var tally Tally
			var racers []func()
			for _, peer := range peers[:min(need+1, len(peers))] {
				racers = append(racers, func() { l.AckWith(1, peer, peer) })
			}
			kit.Race(kit.Rounds(20_000), func() {
				require.NoError(t, l.Add(1, quorum, func(out Outcome[int]) { tally = out.Tally }))
			}, func() {
				acked := slices.Collect(tally.Acked())
				require.Len(t, acked, need)
				responses := maps.Collect(tally.Responses())
				require.Len(t, responses, need)
				for _, peer := range acked {
					require.Equal(t, peer, responses[peer])
				}
				decider, ok := tally.Decider()
				require.True(t, ok)
				require.Contains(t, acked, decider)
				require.Len(t, slices.Collect(tally.Missing()), len(peers)-need)
				require.Zero(t, l.Len())
			}, racers...)
		})
	}
}
