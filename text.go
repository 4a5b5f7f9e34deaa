package waitlist

import (
	"encoding/json"
	"fmt"
	"iter"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist/internal/safetext"
)

// The names of the enums, by value. A value without a name is shown by its number.
var (
	endNames = [...]string{
		0:              "never parked",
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
	}
	ackResultNames = [...]string{
		AckCounted:   "counted",
		AckDecided:   "decided",
		AckDuplicate: "duplicate",
		AckNotMember: "not a member",
		AckUnknown:   "unknown",
		AckBeyond:    "beyond the log's end",
	}
	verdictNames = [...]string{
		Undecided:   "undecided",
		Reached:     "reached",
		Unreachable: "unreachable",
	}
)

// enumName returns the name of v, or its type and number if it has none.
func enumName(kind string, names []string, v uint8) string {
	if int(v) < len(names) && names[v] != "" {
		return names[v]
	}
	return kind + "(" + strconv.Itoa(int(v)) + ")"
}

// String returns the end in words, such as "timed out". It returns "never parked" for 0
// and, for a value that is no end, the number, such as "End(77)".
func (e End) String() string { return enumName("End", endNames[:], uint8(e)) }

// MarshalText returns the text of [End.String], for JSON and logs. It never fails.
func (e End) MarshalText() ([]byte, error) { return []byte(e.String()), nil }

// String returns the result in words, such as "not a member". For a value that is no
// result it returns the number, such as "AckResult(77)".
func (r AckResult) String() string { return enumName("AckResult", ackResultNames[:], uint8(r)) }

// MarshalText returns the text of [AckResult.String], for JSON and logs. It never fails.
func (r AckResult) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// String returns the verdict in lower case. For a value that is no verdict it returns the
// number, such as "Verdict(77)".
func (v Verdict) String() string { return enumName("Verdict", verdictNames[:], uint8(v)) }

// MarshalText returns the text of [Verdict.String], for JSON and logs. It never fails.
func (v Verdict) MarshalText() ([]byte, error) { return []byte(v.String()), nil }

// LogValue returns the tally as a group for [log/slog]: quorum, acked, missing, refused
// and decider. The last two are left out if nobody refused or if no answer ended the
// entry. Peers are strings, as in [Parked.MarshalJSON]. Payloads are left out. The group
// of a tally without a rule is empty, and handlers leave it out.
func (t Tally) LogValue() slog.Value { return slog.GroupValue(t.attrs()...) }

// LogValue returns the entry as a group for [log/slog], with the names and the texts of
// [Parked.MarshalJSON]. Times that a handler can format are times.
func (p Parked[K]) LogValue() slog.Value {
	attrs := []slog.Attr{
		slog.String("key", safetext.Of(p.Key)),
		slog.Any("since", timeValue(p.Since)),
	}
	if isNever(p.Since, p.Deadline) {
		attrs = append(attrs, slog.String("deadline", neverText))
	} else {
		attrs = append(attrs, slog.Any("deadline", timeValue(p.Deadline)))
	}
	if p.Note != nil {
		attrs = append(attrs, slog.String("note", safetext.Of(p.Note)))
	}
	return slog.GroupValue(append(attrs, p.Tally.attrs()...)...)
}

// LogValue returns the outcome as a group for [log/slog]: key, end and error (if there is
// one) as text, since, and what [Tally.LogValue] returns. The outcome of a request that was
// never parked has neither since nor a tally. Value is left out: it is the application's
// data, and may be large or secret.
func (o Outcome[K]) LogValue() slog.Value {
	attrs := []slog.Attr{
		slog.String("key", safetext.Of(o.Key)),
		slog.String("end", o.End.String()),
	}
	if o.Err != nil {
		attrs = append(attrs, slog.String("error", safetext.Of(o.Err)))
	}
	if o.End != 0 {
		attrs = append(attrs, slog.Any("since", timeValue(o.Since)))
		attrs = append(attrs, o.Tally.attrs()...)
	}
	return slog.GroupValue(attrs...)
}

// MarshalJSON returns the entry as a JSON object. It never fails and holds no lock.
//
//	{
//	  "key": "txn-7",
//	  "since": "2024-02-29T23:59:59Z",
//	  "deadline": "2024-03-01T00:00:09Z",
//	  "note": "PUT /a",
//	  "acked": ["1"],
//	  "missing": ["2"],
//	  "refused": [{"peer": "3", "reason": "disk full"}],
//	  "quorum": "2 of {1 2 3}"
//	}
//
// The key, the note and the reasons are text as [fmt.Sprint] prints them, whatever their
// type. Text of more than 1,024 bytes is cut and ends with an ellipsis. A value that is
// too large, or holds itself, is shown by its type alone. Text that is not UTF-8 is
// escaped as in Go source. If a String or Error method panics, the text says so. Printing
// reads what the key and the note point to. So do not change that while the entry is
// parked, unless a String method guards it.
//
// Times are in the format of [time.RFC3339Nano]. The deadline is "never" if it lies a
// century or more after since. The note is left out if it is nil. The lists are never
// null. The quorum is left out if the list has no rule.
//
// Peers are strings, because a [PeerID] may be any 64-bit number. JavaScript and other
// readers of JSON round numbers above 2^53, and would show another peer.
func (p Parked[K]) MarshalJSON() ([]byte, error) {
	out := struct {
		Key      string  `json:"key"`
		Since    string  `json:"since"`
		Deadline string  `json:"deadline"`
		Note     *string `json:"note,omitempty"`
		tallyText
	}{
		Key:       safetext.Of(p.Key),
		Since:     p.Since.Format(time.RFC3339Nano),
		Deadline:  p.Deadline.Format(time.RFC3339Nano),
		tallyText: p.Tally.text(),
	}
	if isNever(p.Since, p.Deadline) {
		out.Deadline = neverText
	}
	if p.Note != nil {
		note := safetext.Of(p.Note)
		out.Note = &note
	}
	return json.Marshal(out)
}

// tallyText is a tally as JSON and logs show it.
type tallyText struct {
	Acked   []string `json:"acked"`
	Missing []string `json:"missing"`
	Refused refusals `json:"refused"`
	Quorum  string   `json:"quorum,omitempty"`
}

// text returns the tally in words. None of the lists is nil.
func (t Tally) text() tallyText {
	text := tallyText{Acked: peerTexts(t.Acked()), Missing: peerTexts(t.Missing()), Refused: refusals{}}
	for peer, reason := range t.Refused() {
		text.Refused = append(text.Refused, refusalText{peerText(peer), safetext.Of(reason)})
	}
	if q := t.Quorum(); q.Err() == nil {
		text.Quorum = q.String()
	}
	return text
}

// attrs returns the tally for logs: nothing if there is no rule.
func (t Tally) attrs() (attrs []slog.Attr) {
	text := t.text()
	if text.Quorum != "" {
		attrs = append(attrs, slog.String("quorum", text.Quorum), slog.Any("acked", text.Acked), slog.Any("missing", text.Missing))
	}
	if len(text.Refused) > 0 {
		attrs = append(attrs, slog.Any("refused", text.Refused))
	}
	if decider, decided := t.Decider(); decided {
		attrs = append(attrs, slog.String("decider", peerText(decider)))
	}
	return attrs
}

// refusals are the peers that refused, with their reasons.
type refusals []refusalText

type refusalText struct {
	Peer   string `json:"peer"`
	Reason string `json:"reason"`
}

// String is what a text log shows: "2: disk full, 3: no route".
func (r refusals) String() string {
	var text strings.Builder
	for i, refusal := range r {
		if i > 0 {
			text.WriteString(", ")
		}
		fmt.Fprintf(&text, "%s: %s", refusal.Peer, refusal.Reason)
	}
	return text.String()
}

func peerText(p PeerID) string { return strconv.FormatUint(uint64(p), 10) }

func peerTexts(peers iter.Seq[PeerID]) []string {
	texts := []string{}
	for p := range peers {
		texts = append(texts, peerText(p))
	}
	return texts
}

// neverText stands for a deadline that does not come.
const neverText = "never"

// isNever reports whether a deadline is too far away to be meant. That of an entry that
// never expires lies centuries ahead: a duration cannot say more than 292 years.
func isNever(since, deadline time.Time) bool {
	const century = 100 * 365 * 24 * time.Hour
	return deadline.IsZero() || deadline.Sub(since) >= century
}

// timeValue returns t as a time, or as text if its year has not four digits: handlers
// cannot format such a time.
func timeValue(t time.Time) slog.Value {
	if y := t.Year(); y < 0 || y > 9999 {
		return slog.StringValue(t.Format(time.RFC3339Nano))
	}
	return slog.TimeValue(t)
}
