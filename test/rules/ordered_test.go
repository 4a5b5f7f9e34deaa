package rules

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestAck_TellsWhatItDid(t *testing.T) {
	w := NewWatermarkList[uint64](100, Unswept)
	assert.Equal(t, AckNotMember, w.Ack(200, 1), "there is no rule")
	SetRule(t, w, External())
	assert.Equal(t, AckNotMember, w.Ack(200, 1), "an external rule has no members")
	SetRule(t, w, OfThree)
	for _, s := range []struct {
		index uint64
		peer  PeerID
		want  AckResult
		mark  uint64
		why   string
	}{
		{50, 1, AckCounted, 100, "a first ack below the mark is counted"},
		{50, 1, AckDuplicate, 100, "known"},
		{49, 1, AckDuplicate, 100, "known, since acks are cumulative"},
		{0, 2, AckCounted, 100, "a first ack of 0 is an ack"},
		{0, 2, AckDuplicate, 100, "the second ack of 0"},
		{90, 1, AckCounted, 100, "more, though below the mark"},
		{100, 2, AckCounted, 100, "the mark itself"},
		{120, 1, AckCounted, 100, "the second highest is still the mark"},
		{120, 4, AckNotMember, 100, "a learner"},
		{math.MaxUint64, 0, AckNotMember, 100, "0 is a peer like others"},
		{110, 2, AckDecided, 110, "it moved the mark, with nothing parked"},
		{110, 2, AckDuplicate, 110, "again"},
		{110, 3, AckCounted, 110, "a first ack at the mark moves nothing"},
		{111, 3, AckDecided, 111, "two have 111"},
		{111, 2, AckCounted, 111, "the third to have 111"},
		{120, 2, AckDecided, 120, ""},
		{119, 3, AckCounted, 120, ""},
		{120, 1, AckDuplicate, 120, ""},
	} {
		assert.Equal(t, s.want, w.Ack(s.index, s.peer), "ack of %d by %d: %s", s.index, s.peer, s.why)
		assert.Equal(t, s.mark, w.Watermark(), "after ack of %d by %d", s.index, s.peer)
	}
	st := w.Stats()
	assert.Equal(t, []uint64{5, 4, 0, 0}, []uint64{st.AcksDuplicate, st.AcksNotMember, st.AcksUnknown, st.AcksBeyond})
	requireMatches(t, w, map[PeerID]uint64{1: 120, 2: 120, 3: 119}, 0, 4, math.MaxUint64)
}

// requireMatches checks what peers are known to hold, and of which nothing is known.
func requireMatches[I Integer](t testing.TB, w *WatermarkList[I], want map[PeerID]I, strangers ...PeerID) {
	t.Helper()
	for peer, index := range want {
		match, ok := w.Match(peer)
		require.True(t, ok, "peer %d", peer)
		require.Equal(t, index, match, "peer %d", peer)
	}
	for _, peer := range strangers {
		match, ok := w.Match(peer)
		require.False(t, ok, "peer %d", peer)
		require.Zero(t, match)
	}
}

func TestSetQuorum_WithoutARuleOrUnderExternalOnlyAdvanceMoves(t *testing.T) {
	for name, prepare := range map[string]func(w *WatermarkList[int]){
		"no rule":  func(*WatermarkList[int]) {},
		"External": func(w *WatermarkList[int]) { SetRule(t, w, External()) },
		"External after a majority": func(w *WatermarkList[int]) {
			SetRule(t, w, OfThree)
			w.Ack(11, 1)
			assert.Zero(t, SetRule(t, w, External()))
		},
		"only a refused rule": func(w *WatermarkList[int]) {
			_, err := w.SetQuorum(Majority(1, 1), nil)
			require.Error(t, err)
		},
		"no rule, in a term": func(w *WatermarkList[int]) { w.BeginTerm(1) },
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWatermarkList(10, Unswept)
			var outs Outcomes[int]
			ParkAt(t, w, outs.Note, 11)
			prepare(w)
			for peer := range PeerID(5) {
				assert.Equal(t, AckNotMember, w.Ack(20, peer))
				requireMatches(t, w, nil, peer)
			}
			assert.Empty(t, outs.Keys())
			assert.Equal(t, 10, w.Watermark())
			assert.Equal(t, 1, w.Advance(11))
			out := outs.One(t)
			assert.Empty(t, slices.Collect(out.Tally.Acked()))
			assert.Empty(t, slices.Collect(out.Tally.Missing()))
			_, decided := out.Tally.Decider()
			assert.False(t, decided)
			assert.Equal(t, !strings.Contains(name, "External"), out.Tally.Quorum().Err() != nil, "the zero Quorum")
			// A rule that is set now starts from what is acked from now on.
			SetRule(t, w, OfThree)
			assert.Equal(t, AckCounted, w.Ack(20, 2))
			assert.Equal(t, 11, w.Watermark())
			assert.Equal(t, AckDecided, w.Ack(20, 3))
		})
	}
}

func TestSetQuorum_ForgetsWhoLeavesAndStoresNoStrangers(t *testing.T) {
	w := NewWatermarkList[uint64](0, Unswept)
	var outs Outcomes[uint64]
	ParkAt(t, w, outs.Note, 5, 6, 7)
	SetRule(t, w, All(1, 2, 3))
	assert.Equal(t, AckNotMember, w.Ack(7, 4), "a learner")
	w.Ack(6, 1)
	w.Ack(7, 3)
	assert.Equal(t, AckDecided, w.Ack(5, 2))
	assert.Equal(t, []uint64{5}, outs.Keys())

	assert.Equal(t, 1, SetRule(t, w, All(1, 3)), "2 held up 6")
	assert.Equal(t, []uint64{5, 6}, outs.Keys())
	assert.Equal(t, AckNotMember, w.Ack(7, 2), "a removed peer")
	assert.EqualValues(t, 6, w.Watermark())

	assert.Zero(t, SetRule(t, w, All(1, 2, 3, 4)))
	requireMatches(t, w, map[PeerID]uint64{1: 6, 3: 7}, 2, 4)
	w.Ack(7, 1)
	assert.Equal(t, AckCounted, w.Ack(7, 2), "its first, since it was forgotten")
	assert.Equal(t, []uint64{5, 6}, outs.Keys())
	assert.Equal(t, AckDecided, w.Ack(7, 4))
	assert.Equal(t, []uint64{5, 6, 7}, outs.Keys())

	SetRule(t, w, External()) // everybody leaves
	SetRule(t, w, All(1, 2))
	requireMatches(t, w, nil, 1, 2)
}

func TestSetQuorum_ThatIsInvalidLeavesTheOldOneInForce(t *testing.T) {
	var zero Quorum
	for name, bad := range map[string]Quorum{
		"zero": zero, "no peers": Majority(), "repeated": All(1, 1), "too many": AtLeast(4, 1, 2, 3),
		"none needed": AtLeast(0, 1), "no votes": Weighted(0, map[PeerID]uint64{1: 1}),
		"overflow":   Weighted(1, map[PeerID]uint64{1: math.MaxUint64, 2: 1}),
		"empty side": AllOf(OfThree, Majority()), "external part": AllOf(OfThree, External()), "no parts": AllOf(),
	} {
		w := NewWatermarkList(0, Unswept)
		var outs Outcomes[int]
		ParkAt(t, w, outs.Note, 1, 2)
		SetRule(t, w, All(1, 2))
		w.Ack(2, 1)
		completed, err := w.SetQuorum(bad, map[PeerID]int{1: 9, 2: 9, 3: 9})
		require.ErrorIs(t, err, ErrInvalidQuorum, name)
		require.Zero(t, completed)
		requireMatches(t, w, map[PeerID]int{1: 2}, 2, 3)
		require.Zero(t, w.Watermark())
		require.Equal(t, AckDecided, w.Ack(1, 2))
		require.Equal(t, []PeerID{1, 2}, outs.One(t).Tally.Quorum().Members())
	}
}

// requireBehind checks that SetQuorum names a peer and has changed nothing.
func requireBehind[I Integer](t testing.TB, w *WatermarkList[I], q Quorum, match map[PeerID]I, peer string) {
	t.Helper()
	before, mark := w.Stats(), w.Watermark()
	completed, err := w.SetQuorum(q, match)
	require.ErrorIs(t, err, ErrBehind)
	require.ErrorContains(t, err, "peer "+peer+" ")
	require.NotErrorIs(t, err, ErrNotParked)
	require.Zero(t, completed)
	require.Equal(t, before, w.Stats())
	require.Equal(t, mark, w.Watermark())
}

func TestSetQuorum_MatchTellsWhatNewMembersHoldInOneStep(t *testing.T) {
	w := NewWatermarkList(10, Unswept)
	var outs Outcomes[int]
	ParkAt(t, w, outs.Note, 12, 15, 18, 20)
	n, err := w.SetQuorum(All(1, 2), map[PeerID]int{1: 15, 2: 13, 7: 0})
	require.NoError(t, err, "7 is no member: ignored, though it is behind")
	require.Equal(t, 1, n)
	require.Equal(t, 13, w.Watermark())
	requireMatches(t, w, map[PeerID]int{1: 15, 2: 13}, 7)
	require.Equal(t, AckDuplicate, w.Ack(13, 2), "it is known to hold it")
	requireBehind(t, w, All(1, 2, 3), map[PeerID]int{3: 12}, "3")
	requireBehind(t, w, All(1, 3, 4), map[PeerID]int{3: 99, 4: 0}, "4")
	requireMatches(t, w, map[PeerID]int{1: 15, 2: 13}, 3, 4)
	require.Equal(t, AckNotMember, w.Ack(20, 3), "the old rule is in force")

	// Members that stay keep their own; what match says of them is ignored, high or low.
	n, err = w.SetQuorum(All(1, 2, 3), map[PeerID]int{1: 0, 2: 99, 3: 13})
	require.NoError(t, err)
	require.Zero(t, n)
	requireMatches(t, w, map[PeerID]int{1: 15, 2: 13, 3: 13})
	require.Equal(t, AckDecided, AckAt(w, 18, 1, 2, 3))

	// One that is not named is not checked, and holds everything up until it acks.
	n, err = w.SetQuorum(All(1, 4), map[PeerID]int{})
	require.NoError(t, err)
	require.Zero(t, n)
	requireMatches(t, w, map[PeerID]int{1: 18}, 4)
	require.Equal(t, AckCounted, w.Ack(20, 1))
	require.Equal(t, 18, w.Watermark())
	n, err = w.SetQuorum(All(1, 5), map[PeerID]int{5: 20})
	require.NoError(t, err)
	require.Equal(t, 1, n, "an in-sync set that changes completes what it held up")
	require.Equal(t, []int{12, 15, 18, 20}, outs.Keys())
	for _, out := range outs.Take() {
		_, decided := out.Tally.Decider()
		require.Equal(t, out.Key == 15 || out.Key == 18, decided)
	}
	w.BeginTerm(30)
	n, err = w.SetQuorum(All(1, 5, 6), map[PeerID]int{6: 25, 5: 90})
	require.NoError(t, err)
	require.Zero(t, n)
	requireMatches(t, w, map[PeerID]int{6: 25}, 1, 5)
	require.Equal(t, 20, w.Watermark())
	AuditMarks(t, w)
}

func TestBeginTerm_OldAcksNeverAddUpWithNewOnes(t *testing.T) {
	w := NewWatermarkList(10, Unswept)
	var outs Outcomes[int]
	ParkAt(t, w, outs.Note, 12, 15, 20)
	SetRule(t, w, OfThree)
	w.Ack(20, 1)
	w.BeginTerm(15)
	requireMatches(t, w, nil, 1)
	assert.Equal(t, 3, w.Len(), "what is parked stays")
	assert.Equal(t, AckCounted, w.Ack(20, 2))
	assert.Equal(t, AckCounted, w.Ack(14, 1), "counted as a first ack; two hold 14, but that is of an older term")
	assert.Equal(t, 10, w.Watermark())
	assert.Empty(t, outs.Keys())
	assert.Equal(t, AckDecided, w.Ack(15, 3), "two hold 15, which is of this term, and all below with it")
	assert.Equal(t, []int{12, 15}, outs.Keys())

	// SetQuorum does not bring back what was forgotten, nor does it commit below first.
	w.BeginTerm(20)
	assert.Zero(t, SetRule(t, w, All(2)))
	assert.Equal(t, AckCounted, w.Ack(19, 2))
	assert.Zero(t, SetRule(t, w, AtLeast(1, 1, 2)))
	assert.Equal(t, 15, w.Watermark())

	// The last call counts, also with a lower first.
	w.BeginTerm(17)
	assert.Equal(t, AckCounted, w.Ack(16, 2))
	assert.Equal(t, AckDecided, w.Ack(17, 2))
	w.BeginTerm(math.MinInt)
	assert.Equal(t, AckDecided, w.Ack(18, 2))

	// Advance is not restricted.
	w.BeginTerm(1000)
	assert.Equal(t, 1, w.Advance(20))
	assert.Equal(t, []int{12, 15, 20}, outs.Keys())
	AuditMarks(t, w)

	w = NewWatermarkList(0, Unswept)
	w.BeginTerm(5) // before the first rule
	SetRule(t, w, All(1))
	assert.Equal(t, AckCounted, w.Ack(4, 1))
	assert.Zero(t, w.Watermark())
	assert.Equal(t, AckDecided, w.Ack(5, 1))
	assert.Equal(t, 5, w.Watermark())
}

// markedAtTen makes a list whose mark is 10. Of its two peers, 1 holds everything up to 1000.
func markedAtTen() *WatermarkList[int] {
	w := NewWatermarkList(10, Unswept)
	_, _ = w.SetQuorum(All(1, 2), nil)
	w.Ack(1000, 1)
	return w
}

func TestTruncate_EndsTheSuffixAndForgetsItsAcks(t *testing.T) {
	for _, from := range []int{10, 9, 0, -1, math.MinInt} {
		w := markedAtTen()
		ParkAt(t, w, Ignore, 11)
		before := w.Stats()
		n, err := w.Truncate(from, ErrTest)
		require.ErrorIs(t, err, ErrBelowWatermark)
		require.NotErrorIs(t, err, ErrTest)
		require.Zero(t, n)
		require.Equal(t, before, w.Stats(), "nothing has changed")
		requireMatches(t, w, map[PeerID]int{1: 1000}, 2)
		require.Equal(t, AckDecided, w.Ack(11, 2))
	}
	for from := 31; from <= 61; from += Sized(1, 10) {
		w := markedAtTen()
		w.Ack(30, 2)
		require.Equal(t, 30, w.Watermark())
		var outs Outcomes[int]
		for i := range 30 {
			ParkAt(t, w, outs.Note, 31+(i*7)%30, 31+(i*7)%30) // out of order
		}
		n, err := w.Truncate(from, nil)
		require.NoError(t, err)
		require.Equal(t, 2*(61-from), n)
		for _, out := range outs.List {
			require.GreaterOrEqual(t, out.Key, from)
			require.Equal(t, EndTruncated, out.End)
			require.ErrorIs(t, out.Err, ErrTruncated)
			require.ErrorIs(t, out.Err, ErrNoReason)
			require.Equal(t, []PeerID{1}, slices.Collect(out.Tally.Acked()), "as before the cut")
			require.Equal(t, []PeerID{2}, slices.Collect(out.Tally.Missing()))
		}
		require.Len(t, outs.Take(), n)
		require.Equal(t, 60-n, w.Len())
		requireMatches(t, w, map[PeerID]int{1: from - 1, 2: 30})
		require.Equal(t, AckDuplicate, w.Ack(from-1, 1))
		w.Ack(2000, 2)
		require.Equal(t, from-1, w.Watermark(), "the acks of 1 for the suffix are forgotten")
		require.Len(t, outs.Take(), 60-n)
		ParkAt(t, w, outs.Note, from)
		require.Equal(t, AckDecided, w.Ack(from, 1))
		require.Equal(t, EndReached, outs.One(t).End)
		AuditMarks(t, w)
	}
	// Beyond everything; with acks of nobody known; without a rule.
	w := NewWatermarkList[uint64](0, Unswept)
	for _, from := range []uint64{math.MaxUint64, 6} {
		n, err := w.Truncate(from, ErrTest)
		require.NoError(t, err)
		require.Zero(t, n)
		SetRule(t, w, OfThree)
		ParkAt(t, w, Ignore, 5)
	}
	requireMatches(t, w, nil, 1)
	require.Equal(t, AckCounted, w.Ack(0, 1))
	require.Equal(t, 2, w.Len())
}

// A mark that has gone too far cannot come back, so what nobody can hold is not believed.
func TestAppended_AnAckBeyondTheLogIsAMistake(t *testing.T) {
	w := NewWatermarkList(0, Unswept)
	var outs Outcomes[int]
	SetRule(t, w, OfThree)
	ParkAt(t, w, outs.Note, 5, 10)
	w.Appended(10)
	for range 2 {
		require.Equal(t, AckBeyond, AckAt(w, 1<<30, 1, 2))
		require.Equal(t, AckBeyond, w.Ack(11, 3))
	}
	require.Equal(t, AckNotMember, w.Ack(11, 4), "a stranger is that first")
	requireMatches(t, w, nil, 1, 2, 3)
	require.Zero(t, w.Watermark())
	require.EqualValues(t, 6, w.Stats().AcksBeyond)
	require.Empty(t, outs.Keys())
	require.Equal(t, AckDecided, AckAt(w, 10, 1, 3), "the end of the log itself is none")
	require.Len(t, outs.Take(), 2)
	ParkAt(t, w, outs.Note, 11)
	require.Equal(t, 1, w.Len(), "10 is the mark, 11 is parked")
	AuditMarks(t, w)
}

func TestAppended_EndsTheLogWhereItIsCut(t *testing.T) {
	w, outs := NewWatermarkList(0, Unswept), Outcomes[int]{}
	SetRule(t, w, All(1, 2))
	w.Ack(30, 1)
	w.Appended(20) // the first call also forgets what is beyond
	requireMatches(t, w, map[PeerID]int{1: 20}, 2)
	w.Appended(40)
	require.Equal(t, AckCounted, w.Ack(35, 1))
	w.Appended(50)
	requireMatches(t, w, map[PeerID]int{1: 35}, 2)
	w.Appended(25)
	requireMatches(t, w, map[PeerID]int{1: 25}, 2)
	require.Equal(t, AckBeyond, w.Ack(26, 2))
	require.Equal(t, AckDecided, w.Ack(25, 2))

	// It never ends below the mark, wherever that goes.
	w.Appended(3)
	requireMatches(t, w, map[PeerID]int{1: 25, 2: 25})
	require.Equal(t, AckBeyond, w.Ack(26, 1))
	w.Advance(40)
	require.Equal(t, []AckResult{AckCounted, AckBeyond}, []AckResult{w.Ack(40, 1), w.Ack(41, 1)})
	requireBehind(t, w, All(1, 2, 3), map[PeerID]int{3: 41}, "3")
	n, err := w.SetQuorum(All(1, 2, 3), map[PeerID]int{3: 40, 2: 99})
	require.NoError(t, err)
	require.Zero(t, n)

	// Truncate moves the end, and only down.
	w.Appended(60)
	ParkAt(t, w, outs.Note, 45, 55)
	_, err = w.Truncate(50, nil)
	require.NoError(t, err)
	require.Equal(t, 55, outs.One(t).Key)
	require.Equal(t, []AckResult{AckCounted, AckBeyond}, []AckResult{w.Ack(49, 1), w.Ack(50, 1)})
	_, err = w.Truncate(100, nil)
	require.NoError(t, err)
	require.Equal(t, AckBeyond, w.Ack(50, 1))

	// Neither Add nor Advance is limited; BeginTerm lifts the limit until the next call.
	ParkAt(t, w, outs.Note, 500)
	w.BeginTerm(51)
	require.Equal(t, AckCounted, w.Ack(1000, 1))
	w.Appended(70)
	require.Equal(t, AckBeyond, w.Ack(71, 2))
	requireMatches(t, w, map[PeerID]int{1: 70}, 2, 3)
	require.Equal(t, 2, w.Advance(500))
	AuditMarks(t, w)

	w = NewWatermarkList(0, Unswept) // one that was not told is not limited by Truncate
	SetRule(t, w, All(1))
	_, err = w.Truncate(5, nil)
	require.NoError(t, err)
	require.Equal(t, AckDecided, w.Ack(9, 1))
}
