package debug

import (
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

// hostile are texts that a client may have chosen as a key.
var hostile = []string{
	`<script>alert(1)</script>`,
	`"><img src=x onerror=alert(1)>`,
	`'-alert(1)-'`,
	`</style></title></textarea><svg onload=alert(1)>`,
	`javascript:alert(1)`,
	`{{.Query}}`,
	"\x1b[2J\x1b]0;owned\a",
	"user\u202egnp.exe",
	"broken \xff\xfe utf-8",
	"two\nlines\r\nand a \x00",
	"",
}

func TestHandler_HostileKeysNotesReasonsAndNamesAreText(t *testing.T) {
	list, clock := newWrites(t, waitlist.AtLeast(1, 1, 2))
	for i, text := range hostile {
		key := string(rune('a'+i)) + text
		require.NoError(t, list.Add(key, waitlist.AtLeast(1, 1, 2), func(waitlist.Outcome[string]) {}, waitlist.Note(text)))
		list.Nack(key, 1, errors.New(text))
	}
	h := Handler(List("list "+strings.Join(hostile, ""), list), Clock(clock),
		Names(func(waitlist.PeerID) (string, bool) { return strings.Join(hostile, ""), true }))

	page := get(t, h, "?text=&peer="+"%22%3E%3Cscript%3E").Body.String()
	page += get(t, h, "").Body.String()
	require.NotRegexp(t, regexp.MustCompile(`(?i)<(script|img)`), page)
	require.NotContains(t, page, "<svg onload")
	require.NotRegexp(t, `href="[^?#d]`, page, "links lead to this page only")
	require.Equal(t, strings.Count(page, "</style>"), 2)

	for _, f := range []string{"html", "text"} {
		body := get(t, h, "?format="+f).Body.String()
		require.True(t, utf8.ValidString(body))
		require.NotContains(t, body, "\u202e", f)
		require.NotRegexp(t, `[\x00-\x09\x0b-\x1f\x7f]`, body, f)
		require.Contains(t, body, `\u202egnp.exe`)
		require.Contains(t, body, `broken \xff\xfe utf-8`)
	}
	found := map[string]bool{}
	for _, e := range getJSON(t, h, "&n=1000").Lists[0].Oldest {
		found[e.Key] = true
	}
	for i, text := range hostile {
		require.True(t, found[string(rune('a'+i))+strings.ToValidUTF8(text, "\uFFFD")] || strings.Contains(text, "\xff"),
			"JSON holds the text as it is: %q", text)
	}
}

// panics panics whenever it is asked for its text.
type panics struct{ with any }

func (p panics) String() string { panic(p.with) }

type nilError struct{ text string }

func (e *nilError) Error() string { return e.text }

func TestHandler_AKeyWhoseStringPanicsIsShownAsText(t *testing.T) {
	list := waitlist.New[any](waitlist.Options{Clock: waitlist.NewFakeClock(start)})
	defer func() { require.NoError(t, list.Close()) }()
	nothing := func(waitlist.Outcome[any]) {}
	q := waitlist.AtLeast(1, 1, 2)
	require.NoError(t, list.Add(panics{"boom"}, q, nothing, waitlist.Note(panics{panics{"again"}})))
	require.NoError(t, list.Add(panics{panics{"nested"}}, q, nothing))
	require.NoError(t, list.Add(math.NaN(), q, nothing))
	list.Nack(panics{"boom"}, 2, (*nilError)(nil))
	h := Handler(List("any", list), Names(func(waitlist.PeerID) (string, bool) { panic("no names today") }))
	for _, f := range []string{"html", "json", "text"} {
		w := get(t, h, "?format="+f)
		require.Equal(t, http.StatusOK, w.Code)
		for _, part := range []string{"boom", "debug.panics(PANIC)", "NaN"} {
			require.Contains(t, w.Body.String(), part, f)
		}
	}
}

func TestNames_ACyclicNameIsShownByItsType(t *testing.T) {
	loop := map[string]any{}
	loop["self"] = loop
	list, _ := newWrites(t, waitlist.All(1), "k")
	h := Handler(List("writes", list), Names(func(waitlist.PeerID) (any, bool) { return &loop, true }))
	require.Regexp(t, `^\*map\[string\]interface \{\}\(0x[0-9a-f]+\)$`, getJSON(t, h, "").Lists[0].Peers[0].Name)
}

func TestHandler_AKeyLooksAsItDoesInLogs(t *testing.T) {
	type pair struct {
		id   [2]byte
		name string
	}
	list := waitlist.New[any](waitlist.Options{Clock: waitlist.NewFakeClock(start)})
	defer func() { require.NoError(t, list.Close()) }()
	q := waitlist.AtLeast(1, 1, 2)
	loop := []any{nil}
	loop[0] = loop
	require.NoError(t, list.Add(pair{[2]byte{1, 2}, "x"}, q, func(waitlist.Outcome[any]) {}, waitlist.Note(loop)))
	require.NoError(t, list.Add(strings.Repeat("k", 5000), q, func(waitlist.Outcome[any]) {}))
	for i, e := range getJSON(t, Handler(List("any", list)), "").Lists[0].Oldest {
		logged := list.Oldest(2)[i].LogValue().Group()
		require.Equal(t, logged[0].Value.String(), e.Key)
		if e.Note != "" {
			require.Equal(t, logged[3].Value.String(), e.Note)
		}
	}
}

type hostileIndex uint64

func (hostileIndex) String() string { return "\x1b[2J" }

func TestHandler_AWatermarkReachesNoTerminalUnescaped(t *testing.T) {
	list := waitlist.NewWatermarkList[hostileIndex](5, waitlist.Options{})
	require.NotContains(t, get(t, Handler(List("log", list)), "?format=text").Body.String(), "\x1b")
}

func TestHandler_OutOfRangeTimesStillGiveValidJSON(t *testing.T) {
	for _, since := range []time.Time{{}, start.AddDate(9000, 0, 0), start.AddDate(-5000, 0, 0)} {
		f := &fake[int]{parked: []waitlist.Parked[int]{{Key: 1, Since: since, Deadline: since.Add(math.MaxInt64)}}}
		h := Handler(List("fake", f), Clock(waitlist.NewFakeClock(start)))
		w := get(t, h, "?format=json")
		require.Equal(t, http.StatusOK, w.Code)
		require.True(t, json.Valid(w.Body.Bytes()))
		require.Equal(t, never, getJSON(t, h, "").Lists[0].Oldest[0].Deadline)
		require.Contains(t, get(t, h, "").Body.String(), ">none</span>")
	}
}
