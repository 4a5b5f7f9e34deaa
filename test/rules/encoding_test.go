package rules

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/internal/safetext"
)

func TestMarshalText_NamesEveryEndAckResultAndVerdict(t *testing.T) {
	type enum interface {
		fmt.Stringer
		MarshalText() ([]byte, error)
	}
	for value, want := range map[enum]string{
		End(0):         "never parked",
		EndReached:     "reached",
		EndCompleted:   "completed",
		EndTimedOut:    "timed out",
		EndUnreachable: "unreachable",
		EndFailed:      "failed",
		EndTruncated:   "truncated",
		EndSession:     "session ended",
		EndCanceled:    "canceled",
		EndSendFailed:  "send failed",
		EndClosed:      "closed",
		EndClosed + 1:  "End(11)",
		End(77):        "End(77)",
		End(255):       "End(255)",

		AckResult(0):   "AckResult(0)",
		AckCounted:     "counted",
		AckDecided:     "decided",
		AckDuplicate:   "duplicate",
		AckNotMember:   "not a member",
		AckUnknown:     "unknown",
		AckBeyond:      "beyond the log's end",
		AckBeyond + 1:  "AckResult(7)",
		AckResult(255): "AckResult(255)",

		Verdict(0):      "Verdict(0)",
		Undecided:       "undecided",
		Reached:         "reached",
		Unreachable:     "unreachable",
		Unreachable + 1: "Verdict(4)",
		Verdict(255):    "Verdict(255)",
	} {
		assert.Equal(t, want, value.String())
		assert.Equal(t, want, fmt.Sprint(value))
		text, err := value.MarshalText()
		require.NoError(t, err)
		assert.Equal(t, want, string(text))
		inJSON, err := json.Marshal(map[string]any{"v": value})
		require.NoError(t, err)
		assert.JSONEq(t, fmt.Sprintf(`{"v": %q}`, want), string(inJSON))
	}
	asKeys, err := json.Marshal(map[End]int{EndTimedOut: 3})
	require.NoError(t, err)
	assert.Equal(t, `{"timed out":3}`, string(asKeys))
}

func marshaled[T any](t *testing.T, v T) string {
	t.Helper()
	data, err := json.Marshal(v)
	require.NoError(t, err)
	return string(data)
}

func unmarshaled[T any](t *testing.T, data string) (v T) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(data), &v), data)
	return v
}

func testEnumUnmarshal[E ~uint8](t *testing.T) {
	for n := 0; n < 256; n += quick.FullOrShort(1, 5) {
		want := map[E][]E{E(n): {E(n)}}
		require.Equal(t, want, unmarshaled[map[E][]E](t, marshaled(t, want)))
		require.Equal(t, want, unmarshaled[map[E][]E](t, fmt.Sprintf(`{"%d":[%d]}`, n, n)))
	}
	value := E(2)
	require.NoError(t, json.Unmarshal([]byte("null"), &value))
	for _, bad := range []string{`""`, `"maybe"`, `"Other(77)"`, `"End(77"`, `"End(256)"`, `256`, `-1`, `1.5`, `true`, `{}`} {
		assert.ErrorContains(t, json.Unmarshal([]byte(bad), &value), strings.Trim(bad, `"`))
	}
	assert.Equal(t, E(2), value, "neither null nor invalid input may change the value")
}

func TestUnmarshalJSON_AcceptsEnumNamesAndNumbers(t *testing.T) {
	t.Run("End", testEnumUnmarshal[End])
	t.Run("AckResult", testEnumUnmarshal[AckResult])
	t.Run("Verdict", testEnumUnmarshal[Verdict])
}

// logged returns v as the JSON handler and the text handler of slog print it.
func logged(t *testing.T, v any) (inJSON, inText string) {
	t.Helper()
	var asJSON, asText bytes.Buffer
	noTime := &slog.HandlerOptions{ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && (a.Key == slog.TimeKey || a.Key == slog.LevelKey || a.Key == slog.MessageKey) {
			return slog.Attr{}
		}
		return a
	}}
	slog.New(slog.NewJSONHandler(&asJSON, noTime)).Info("", "v", v)
	slog.New(slog.NewTextHandler(&asText, noTime)).Info("", "v", v)
	require.True(t, json.Valid(asJSON.Bytes()), "%s", asJSON.Bytes())
	require.NotContains(t, asJSON.String(), "!ERROR")
	require.NotContains(t, asText.String(), "!ERROR")
	require.Equal(t, 1, strings.Count(asText.String(), "\n"), "the log record must be one line")
	return strings.TrimSpace(asJSON.String()), strings.TrimSpace(asText.String())
}

// sampleParked returns the snapshot of an entry that was added at kit.StartTime with a timeout of
// ten seconds. Peer 1 has acked the entry, and peer 3 has nacked it.
func sampleParked[K comparable](t *testing.T, key K, note any) Parked[K] {
	t.Helper()
	l := New[K](Options{Clock: NewFakeClock(kit.StartTime), Timeout: 10 * time.Second})
	require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore))
	l.AckWith(key, 1, "payload")
	l.Nack(key, 3, errors.New("disk <full>"))
	p, found := l.Get(key)
	require.True(t, found)
	require.NoError(t, l.Close())
	p.Note = note
	return p
}

func TestParked_LogValueDescribesTheEntryAndOmitsPayloads(t *testing.T) {
	inJSON, inText := logged(t, sampleParked(t, "a b", kit.ErrTest))
	assert.JSONEq(t, `{"v": {"key": "a b", "since": "2024-02-29T23:59:59Z", "deadline": "2024-03-01T00:00:09Z", "note": "test reason",
		"quorum": "2 of {1 2 3}", "acked": ["1"], "missing": ["2"], "refused": [{"peer": "3", "reason": "disk <full>"}]}}`, inJSON)
	assert.Equal(t, `v.key="a b" v.since=2024-02-29T23:59:59.000Z v.deadline=2024-03-01T00:00:09.000Z v.note="test reason" `+
		`v.quorum="2 of {1 2 3}" v.acked=[1] v.missing=[2] v.refused="3: disk <full>"`, inText)
	assert.NotContains(t, inJSON, "payload")
}

func TestOutcome_LogValueDescribesTheEndAndOmitsValue(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l := New[string](Options{Clock: clock, Timeout: time.Second})
	var out Outcome[string]
	done := func(o Outcome[string]) { out = o }

	require.NoError(t, l.Add("a", kit.MajorityOf3, done))
	l.Nack("a", 2, errors.New("disk full"))
	l.Nack("a", 3, errors.New("no route"))
	inJSON, inText := logged(t, out)
	assert.JSONEq(t, `{"v": {"key": "a", "end": "unreachable", "error": "waitlist: quorum is unreachable; peer 2: disk full; peer 3: no route",
		"since": "2024-02-29T23:59:59Z", "quorum": "2 of {1 2 3}", "acked": [], "missing": ["1"],
		"refused": [{"peer": "2", "reason": "disk full"}, {"peer": "3", "reason": "no route"}], "decider": "3"}}`, inJSON)
	assert.Contains(t, inText, `v.acked=[] v.missing=[1] v.refused="2: disk full, 3: no route" v.decider=3`)

	require.NoError(t, l.Add("b", kit.MajorityOf3, done))
	clock.Advance(time.Second)
	_, inText = logged(t, out)
	assert.Equal(t, `v.key=b v.end="timed out" v.error="waitlist: timed out" v.since=2024-02-29T23:59:59.000Z `+
		`v.quorum="2 of {1 2 3}" v.acked=[] v.missing="[1 2 3]"`, inText)

	require.NoError(t, l.Add("c", External(), done))
	l.Complete("c", "a secret")
	_, inText = logged(t, out)
	assert.Equal(t, `v.key=c v.end=completed v.since=2024-03-01T00:00:00.000Z v.quorum=external v.acked=[] v.missing=[]`, inText)

	out, err := l.Wait(t.Context(), "d", Quorum{}, nil)
	require.Error(t, err)
	_, inText = logged(t, out)
	assert.Equal(t, `v.key=d v.end="never parked" v.error="`+err.Error()+`"`, inText)
	require.NoError(t, l.Close())
}

func TestTally_LogValueListsTheQuorumAndResponses(t *testing.T) {
	_, inText := logged(t, sampleParked(t, 1, nil).Tally)
	assert.Equal(t, `v.quorum="2 of {1 2 3}" v.acked=[1] v.missing=[2] v.refused="3: disk <full>"`, inText)
	inJSON, inText := logged(t, Tally{})
	assert.Equal(t, "{}", inJSON, "a zero Tally must log no attributes")
	assert.Empty(t, inText)
}

// parkedJSON is the decoded output of [Parked.MarshalJSON].
type parkedJSON struct {
	Key, Since, Deadline, Quorum string
	Note                         *string
	Acked, Missing               []string
	Refused                      []struct{ Peer, Reason string }
}

// marshalParked returns the JSON of p, both as text and decoded. It fails the test if the JSON is
// invalid.
func marshalParked[K comparable](t *testing.T, p Parked[K]) (text string, got parkedJSON) {
	t.Helper()
	direct, err := p.MarshalJSON()
	require.NoError(t, err)
	require.True(t, json.Valid(direct), "%s", direct)
	require.True(t, utf8.Valid(direct), "%q", direct)
	nested, err := json.Marshal([]*Parked[K]{&p})
	require.NoError(t, err)
	decoder := json.NewDecoder(bytes.NewReader(direct))
	decoder.DisallowUnknownFields()
	require.NoError(t, decoder.Decode(&got))
	require.Equal(t, "["+string(direct)+"]", string(nested))
	return string(direct), got
}

func TestParked_JSONEncodesKeyAndNoteAsText(t *testing.T) {
	text, _ := marshalParked(t, sampleParked(t, "a", map[string]int{"size": 3}))
	assert.Equal(t, `{"key":"a","since":"2024-02-29T23:59:59Z","deadline":"2024-03-01T00:00:09Z","note":"map[size:3]",`+
		`"acked":["1"],"missing":["2"],"refused":[{"peer":"3","reason":"disk \u003cfull\u003e"}],"quorum":"2 of {1 2 3}"}`, text)

	text, got := marshalParked(t, sampleParked(t, 7, nil))
	assert.Equal(t, "7", got.Key, "a numeric key must be encoded as text")
	assert.NotContains(t, text, "note", "a nil note must be omitted")
	_, got = marshalParked(t, sampleParked(t, 7, ""))
	assert.Equal(t, new(string), got.Note, "an empty note must not be omitted")
	_, got = marshalParked(t, sampleParked(t, 7, (*int)(nil)))
	assert.Equal(t, "<nil>", *got.Note, "a note that is a nil pointer must not be omitted")
}

func TestParked_JSONHasEmptyArraysIfThereAreNoMembers(t *testing.T) {
	text, _ := marshalParked(t, Parked[string]{})
	assert.Equal(t, `{"key":"","since":"0001-01-01T00:00:00Z","deadline":"never","acked":[],"missing":[],"refused":[]}`, text)

	w := NewWatermarkList(0, Options{Clock: NewFakeClock(kit.StartTime), Timeout: time.Second})
	require.NoError(t, w.Add(7, kit.Ignore))
	for p := range w.All() {
		text, _ = marshalParked(t, p)
		assert.Equal(t, `{"key":"7","since":"2024-02-29T23:59:59Z","deadline":"2024-03-01T00:00:00Z","acked":[],"missing":[],"refused":[]}`, text)
		_, inText := logged(t, p)
		assert.Equal(t, `v.key=7 v.since=2024-02-29T23:59:59.000Z v.deadline=2024-03-01T00:00:00.000Z`, inText)
	}
	require.NoError(t, w.Close())

	l := New[string](Options{Timeout: time.Hour})
	require.NoError(t, l.Add("a", External(), kit.Ignore))
	external, _ := l.Get("a")
	require.NoError(t, l.Close())
	text, _ = marshalParked(t, external)
	assert.Contains(t, text, `"acked":[],"missing":[],"refused":[],"quorum":"external"}`)
}

// A decoder that uses float64, as JavaScript does, would round ids above 2^53 if they were numbers.
func TestParked_JSONPreservesLargePeerIDs(t *testing.T) {
	large := []PeerID{1<<53 + 1, 1<<63 + 1, math.MaxUint64}
	l := New[string](Options{Timeout: time.Hour})
	require.NoError(t, l.Add("a", All(large...), kit.Ignore))
	l.Ack("a", large[0])
	p, _ := l.Get("a")
	require.NoError(t, l.Close())
	direct, err := p.MarshalJSON()
	require.NoError(t, err)
	var got map[string]any // JSON numbers would decode as float64
	require.NoError(t, json.Unmarshal(direct, &got))
	assert.Equal(t, []any{"9007199254740993"}, got["acked"])
	assert.Equal(t, []any{"9223372036854775809", "18446744073709551615"}, got["missing"])
	inJSON, inText := logged(t, p.Tally)
	assert.Contains(t, inJSON, `"missing":["9223372036854775809","18446744073709551615"]`)
	assert.Contains(t, inText, `v.missing="[9223372036854775809 18446744073709551615]"`)
}

func TestParked_EncodesExtremeTimesAndZones(t *testing.T) {
	zone := time.FixedZone("odd", 25*60*60+1) // time.Time.MarshalJSON rejects this offset
	for _, test := range []struct {
		since    time.Time
		timeout  time.Duration
		deadline string
	}{
		{kit.StartTime.Add(1), time.Second, "2024-03-01T00:00:00.000000001Z"},
		{time.Date(12024, 1, 2, 3, 4, 5, 6, time.UTC), time.Second, "12024-01-02T03:04:06.000000006Z"},
		{time.Date(-5, 1, 2, 3, 4, 5, 0, time.UTC), time.Second, "-0005-01-02T03:04:06Z"},
		{time.Date(0, 1, 2, 3, 4, 5, 0, time.UTC), time.Second, "0000-01-02T03:04:06Z"},
		{time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), time.Second, "10000-01-01T00:00:00Z"},
		{time.Date(2024, 1, 2, 3, 4, 5, 0, zone), time.Second, "2024-01-02T03:04:06+25:00"},
		{kit.StartTime, 99 * 365 * 24 * time.Hour, "2123-02-05T23:59:59Z"},
		{kit.StartTime, 100 * 365 * 24 * time.Hour, "never"},
		{kit.StartTime, math.MaxInt64, "never"},
		{time.Time{}, math.MaxInt64, "never"},
	} {
		p := Parked[string]{Since: test.since, Deadline: test.since.Add(test.timeout)}
		_, got := marshalParked(t, p)
		assert.Equal(t, test.since.Format(time.RFC3339Nano), got.Since)
		assert.Equal(t, test.deadline, got.Deadline)
		inJSON, _ := logged(t, p)
		assert.Contains(t, inJSON, fmt.Sprintf(`"deadline":%q`, test.deadline))
		year := test.since.Year()
		isTime := p.LogValue().Group()[1].Value.Kind() == slog.KindTime
		assert.Equal(t, 0 <= year && year <= 9999, isTime, "since must be a slog time only if a handler can format its year")
	}
}

func TestParked_EncodesTheDeadlineOfForeverAsNever(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l := New[string](Options{Clock: clock, Timeout: math.MaxInt64})
	clock.Advance(24 * time.Hour) // so that the list's age plus the timeout would overflow
	require.NoError(t, l.Add("a", kit.MajorityOf3, kit.Ignore))
	p, _ := l.Get("a")
	_, got := marshalParked(t, p)
	assert.Equal(t, "never", got.Deadline)
	_, inText := logged(t, p)
	assert.Contains(t, inText, "v.deadline=never")
	require.NoError(t, l.Close())
}

func TestMarshalJSON_EncodesTheContentsOfErrTallyAndQuorum(t *testing.T) {
	var out Outcome[int]
	l := New[int](Options{Clock: NewFakeClock(kit.StartTime)})
	require.NoError(t, l.Add(7, All(1, 2, 3), func(o Outcome[int]) { out = o }))
	l.AckWith(7, 1, "payload")
	l.Nack(7, 3, errors.New("disk full"))
	require.NoError(t, l.Close())

	tally := `{"acked":["1"],"missing":["2"],"refused":[{"peer":"3","reason":"disk full"}],"quorum":"3 of {1 2 3}","decider":"3"}`
	outcome := `{"Key":7,"End":"unreachable","Err":"waitlist: quorum is unreachable; peer 3: disk full",` +
		`"Value":null,"Since":"2024-02-29T23:59:59Z","Tally":` + tally + `}`
	assert.Equal(t, outcome, marshaled(t, out))
	for _, test := range []struct {
		value any
		want  string
	}{
		{[]Outcome[int]{out}, "[" + outcome + "]"},
		{Ended{End: out.End, Waited: 5, Tally: out.Tally}, `{"End":"unreachable","Waited":5,"Tally":` + tally + `}`},
		{out.Tally, tally},
		{[]Tally{{}}, `[{}]`},
		{out.Tally.Quorum(), `{"quorum":"3 of {1 2 3}","members":["1","2","3"]}`},
		{External(), `{"quorum":"external","members":[]}`},
		{All(), `{"quorum":"invalid: no peers","members":[]}`},
	} {
		assert.Equal(t, test.want, marshaled(t, test.value))
		inJSON, _ := logged(t, test.value)
		assert.JSONEq(t, `{"v":`+test.want+`}`, inJSON)
	}
}

type panicsInError struct{}

func (panicsInError) Error() string { panic("in Error") }

type unencodableError struct{ Retry func() }

func (unencodableError) Error() string { return "try again" }

func TestOutcome_JSONKeepsTheFieldsAndTextOfErr(t *testing.T) {
	for want, err := range map[string]error{
		`null`:                                nil,
		`"try again"`:                         unencodableError{},
		`"a\\xff"`:                            errors.New("a\xff"),
		`"%!v(PANIC=Error method: in Error)"`: panicsInError{},
		`{"Op":"open","Path":"wal","Err":{}},"ErrText":"open wal: test reason"`: &fs.PathError{Op: "open", Path: "wal", Err: kit.ErrTest},
	} {
		assert.Contains(t, marshaled(t, Outcome[int]{Err: err}), `"Err":`+want+`,"Value"`)
	}
}

func TestOutcome_JSONUsesTheStandardEncodingOfKeyAndValue(t *testing.T) {
	type key struct{ Term, Index int }
	out := Outcome[key]{Key: key{1, 2}, End: EndCompleted, Value: []any{"<a>", 1.5}, Since: kit.StartTime}
	assert.Equal(t, out, unmarshaled[Outcome[key]](t, marshaled(t, out)))
	assert.Contains(t, marshaled(t, out), `\u003ca\u003e`)
	inJSON, _ := logged(t, []Outcome[key]{out})
	assert.Contains(t, inJSON, "<a>", "HTML escaping must be left to the caller's encoder")

	out.Value = func() {}
	_, err := json.Marshal(out)
	assert.ErrorAs(t, err, new(*json.UnsupportedTypeError))
}

func TestMarshalJSON_StructWithATallyOrQuorumCanBeUnmarshaled(t *testing.T) {
	type record struct {
		Ended
		Quorum Quorum
		Node   string
	}
	data := marshaled(t, record{Ended{End: EndTimedOut, Tally: sampleParked(t, 1, nil).Tally}, kit.MajorityOf3, "a"})
	assert.Equal(t, record{Ended: Ended{End: EndTimedOut}, Node: "a"}, unmarshaled[record](t, data))
}

func TestPeerStatus_JSONShowsWhyAPeerIsDown(t *testing.T) {
	got, err := json.Marshal([]PeerStatus{{Peer: 1, Down: kit.ErrTest, Requests: 3, Answers: 2}, {Peer: 2}})
	require.NoError(t, err)
	require.JSONEq(t, `[{"Peer":"1","Down":"test reason","Requests":3,"Answers":2},
		{"Peer":"2","Down":null,"Requests":0,"Answers":0}]`, string(got))
}

func TestPeerHealth_JSONShowsFailures(t *testing.T) {
	l := New[int](Options{TrackPeers: true, Timeout: time.Hour})
	defer l.Close()
	for key := range 3 {
		require.NoError(t, l.Add(key, All(1, 2), func(Outcome[int]) {}))
	}
	l.Ack(0, 1)
	l.Nack(1, 1, errors.New("disk full"))
	l.PeerDown(2, kit.ErrTest)

	const want = `[{"Peer":"1","Down":null,"Requests":3,"Answers":2,"Failures":1,"LastError":"disk full"},` +
		`{"Peer":"2","Down":"test reason","Requests":3,"Answers":0,"Failures":0,"LastError":null}]`
	assert.Equal(t, want, marshaled(t, l.PeerHealth()))
	inJSON, _ := logged(t, l.PeerHealth())
	assert.Contains(t, inJSON, want)
}

func TestMarshalJSON_HasEveryFieldOfPeerStatusAndPeerHealth(t *testing.T) {
	for _, value := range []json.Marshaler{PeerStatus{}, PeerHealth{}} {
		encoded := unmarshaled[map[string]json.RawMessage](t, marshaled(t, value))
		for _, field := range reflect.VisibleFields(reflect.TypeOf(value)) {
			// An embedded struct has no key of its own. VisibleFields also lists its fields.
			if field.Anonymous && field.Type.Kind() == reflect.Struct {
				continue
			}
			assert.Contains(t, encoded, field.Name, "the JSON of %T lacks a field", value)
		}
	}
}

// This test only shows that keys and notes are formatted by package safetext, whose own tests cover
// many more values.
func TestParked_EncodesUnprintableKeysAndNotesSafely(t *testing.T) {
	cycle := map[string]any{}
	cycle["self"] = cycle
	for _, value := range []any{&cycle, panicsInError{}, math.NaN(), make(chan int), "a\xff\x00\n", strings.Repeat("x", quick.FullOrShort(1<<20, 1<<12))}[quick.FullOrShort(0, 1):] {
		p := sampleParked[any](t, "key", value)
		p.Key = value
		_, got := marshalParked(t, p)
		require.Equal(t, safetext.Of(value), got.Key)
		require.Equal(t, safetext.Of(value), *got.Note)
		logged(t, p)
		logged(t, Outcome[any]{Key: value, End: EndFailed, Err: panicsInError{}, Tally: p.Tally})
	}
}

func TestNack_ReasonWhoseErrorMethodPanicsIsEncodedAsText(t *testing.T) {
	l := New[string](Options{Timeout: time.Hour})
	var out Outcome[string]
	require.NoError(t, l.Add("a", kit.MajorityOf3, func(o Outcome[string]) { out = o }))
	l.Nack("a", 1, panicsInError{})
	p, _ := l.Get("a")
	_, got := marshalParked(t, p)
	require.Equal(t, "%!v(PANIC=Error method: in Error)", got.Refused[0].Reason)
	l.Nack("a", 2, panicsInError{})
	inJSON, _ := logged(t, out)
	require.Contains(t, inJSON, `"end":"unreachable"`)
	require.Contains(t, inJSON, "PANIC=Error method")
	require.NoError(t, l.Close())
}

// wideOutcome times out for want of its last members. Those before them have nacked, and the others
// have acked.
func wideOutcome(t *testing.T, members, nacks, missing int, opts Options) Outcome[string] {
	peers := make([]PeerID, members)
	for i := range peers {
		peers[i] = PeerID(i + 1)
	}
	clock, got := NewFakeClock(time.Unix(0, 0)), new(kit.Recorder[string])
	opts.Clock, opts.Timeout = clock, time.Second
	list := New[string](opts)
	require.NoError(t, list.Add("k", AtLeast(members-nacks, peers...), got.Record))
	for i, peer := range peers[:members-missing] {
		if i < members-missing-nacks {
			list.Ack("k", peer)
		} else {
			list.Nack("k", peer, errOutage)
		}
	}
	clock.Advance(time.Minute)
	return got.TakeOne(t)
}

func TestTally_OfOver64MembersIsShortenedInLogsButNotInJSON(t *testing.T) {
	whole := wideOutcome(t, 64, 1, 2, Options{}).Tally
	assert.Regexp(t, `^63 of \{(\d+ ){63}64\}: acked \[(\d+ ){60}61\], 62 refused \(outage\)$`, whole.String())
	assert.Regexp(t, `^\[quorum=.* 64\} acked=\[(\d+ ){60}61\] missing=\[63 64\] refused=62: outage\]$`, whole.LogValue().String())

	short := wideOutcome(t, 65, 1, 2, Options{}).Tally
	const quorum, acked = `64 of \{1 2 3 4 5 and 60 more\}`, `\[1 2 [ \d]+ and \d+ more\]`
	assert.Regexp(t, `^`+quorum+`: missing \[64 65\], refused \[63: outage\], acked `+acked+`$`, short.String())
	assert.Regexp(t, `^\[quorum=`+quorum+` missing=\[64 65\] refused=63: outage acked=`+acked+`\]$`, short.LogValue().String())

	var decoded struct {
		Quorum string
		Acked  []string
	}
	text, err := json.Marshal(short)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &decoded))
	assert.Equal(t, short.Quorum().String(), decoded.Quorum)
	assert.Len(t, decoded.Acked, 62)
}

func TestOutcome_LogValueOfAWideQuorumIsBoundedAndCountsEveryMember(t *testing.T) {
	for _, length := range []int{1, 12, 5000} {
		name := func(peer PeerID) string { return fmt.Sprint(peer, strings.Repeat("x", length)) }
		out := wideOutcome(t, 10_000, 500, 3000, Options{PeerName: name})
		var line strings.Builder
		slog.New(slog.NewJSONHandler(&line, nil)).Info("", "out", out)
		assert.Less(t, line.Len(), 5000, "names of %d bytes", length)
		assert.Less(t, len(out.Tally.String()), 4000, "names of %d bytes", length)

		var logged struct {
			Out struct {
				Acked, Missing []string
				Refused        []struct{ Peer string }
			}
		}
		require.NoError(t, json.Unmarshal([]byte(line.String()), &logged))
		rest := func(members, elements int) string { return fmt.Sprintf("and %d more", members-(elements-1)) }
		o := logged.Out
		assert.Equal(t, rest(6500, len(o.Acked)), o.Acked[len(o.Acked)-1])
		assert.Equal(t, rest(3000, len(o.Missing)), o.Missing[len(o.Missing)-1])
		assert.Equal(t, rest(500, len(o.Refused)), o.Refused[len(o.Refused)-1].Peer)
	}
}
