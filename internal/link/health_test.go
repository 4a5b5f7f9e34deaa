package link

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// Each script reaches a state within a suspicion, and ends with a connection that has just opened.
func TestHealth_StateAfterEachEvent(t *testing.T) {
	const loses = "open send close open "
	events := [...]string{
		alive: "send ack 1s", idle: "1s", cleared: "pause 1s",
		failed: "close", ignored: "send close", stalled: "send stall",
	}
	for _, c := range []struct {
		script string
		from   state
		want   [len(events)]state
	}{
		{loses + "close open 1s close open ", working, [...]state{working, working, working, retrying, retrying, suspect}},
		{loses, retrying, [...]state{working, retrying, retrying, failing, suspect, suspect}},
		{loses + "close open ", failing, [...]state{working, working, retrying, failing, suspect, suspect}},
		{"open send stall open ", suspect, [...]state{working, suspect, retrying, suspect, suspect, suspect}},
	} {
		assert.Equal(t, c.from, play(c.script).state, c.script)
		for e, steps := range events {
			assert.Equal(t, c.want[e], play(c.script+steps).state, c.script+steps)
		}
	}
}

func TestHealth_StateAndLinesAfterEachHistory(t *testing.T) {
	const (
		failed = "connection failed"
		slow   = "peer is lagging, but is still sent every request"
		misses = "peer is lagging, and misses the requests that succeed without it"
	)
	for script, want := range map[string]struct {
		state state
		lines []string
	}{
		"open 1m close":                    {working, []string{"idle connection closed"}},
		"refuse":                           {retrying, []string{failed}},
		"refuse 1s refuse":                 {failing, []string{failed}},
		"refuse 10s refuse":                {failing, []string{failed, failed}},
		"refuse refuse open 1s":            {working, []string{failed, "reconnected"}},
		"open send close open send close":  {suspect, []string{failed}},
		"open send 9s":                     {working, nil},
		"open send 12s":                    {suspect, nil},
		"open send stall open 1m":          {suspect, []string{failed}},
		"open send stall open 61s":         {retrying, []string{failed, "reconnected"}},
		"open send stall open 3m":          {working, []string{failed, "reconnected"}},
		"open send stall open send ack 1s": {working, []string{failed, "reconnected"}},
		"open send send 8s ack 1s":         {working, []string{slow}},
		"open send send late ack 1s close": {retrying, []string{slow, misses, failed}},
	} {
		r := play(script)
		var lines []string
		for _, l := range r.lines {
			lines = append(lines, l.Msg)
		}
		assert.Equal(t, want.state, r.state, script)
		assert.Equal(t, want.lines, lines, script)
	}
}

func TestSilence_EndsSoonAfterARepairThatNoMessageFollows(t *testing.T) {
	const stalls = "open send 10s stall "
	for name, c := range map[string]struct {
		script string
		silent bool
	}{
		"a dial has failed":                        {stalls + "refuse open 1s", false},
		"a dial has waited for the peer":           {stalls + "5s open 1s", false},
		"it has greeted at once":                   {stalls + "1s open 45s", true},
		"and has been idle since":                  {stalls + "1s open 51s", false},
		"soon after the last of many stalls":       {stalls + stalls + stalls + stalls + stalls + "open 29s", true},
		"later":                                    {stalls + stalls + stalls + stalls + stalls + "open 30s", false},
		"a response is outstanding":                {stalls + "refuse open send 9s", true},
		"it was unreachable only before the stall": {"refuse 5s " + stalls + "open 5s", true},
		"it hangs again after an early end":        {stalls + "open 1m send 10s stall open 119s", true},
		"it greets slowly, and hangs again":        {stalls + "5s open 30s send 10s stall 5s open 1m", true},
		"it hangs again, and is restarted":         {stalls + "open 1m send 10s stall refuse open 1s", false},
		"it has missed a heartbeat":                {"open 10s stall open 119s", true},
		"it has responded in between":              {stalls + "5s open 1s send ack 1s send 10s stall 5s open 1s", false},
	} {
		r := play(c.script)
		assert.Equal(t, c.silent, r.Silent(r.now), name)
	}
}
