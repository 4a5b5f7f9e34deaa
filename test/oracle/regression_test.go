package oracle

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func settledAfter(time int, o op) op {
	o.kind, o.time = withSettled, time
	return o
}

// Shortest plans on which a list and the oracle once differed, each named for what went wrong.
var regressions = map[string]plan{
	"OnEnd reports a nanosecond when no time has passed": {
		setup: setup{hooks: []op{{kind: hookOnEnd, n: 1}}},
		ops:   []op{{kind: opAdd}},
	},
	"the tally of OnSettled forgets whose response ended the entry": {ops: []op{
		{kind: opAdd, options: []op{settledAfter(0, op{})}}, {kind: opAck}, {kind: opAck, peer: 1}, {kind: opAck, peer: 2},
	}},
	"OnSettled exits and takes the callback's panic with it": {ops: []op{
		{kind: opAdd, termination: panics, options: []op{settledAfter(0, op{termination: exits})}},
	}},
	"OnEnd exits and takes the panic of send with it": {
		setup: setup{hooks: []op{{kind: hookOnEnd, n: 1, termination: exits}}},
		ops:   []op{{kind: opWait, termination: panics}},
	},
	"a repeated key is unknown if its first occurrence has settled the entry": {ops: []op{
		{kind: opAdd, options: []op{settledAfter(0, op{})}}, {kind: opAck}, {kind: opAck, peer: 1},
		{kind: opAckBatch, peer: 2, n: 2, quorum: 1}, {kind: opAckBatch, peer: 2, n: 40},
	}},
	"a send fails when its own wait is over, and others wait forever": {ops: []op{
		{kind: opWait, termination: fails, options: []op{{kind: withSession, session: 1}}, nested: []op{
			{kind: opJoin}, {kind: opEndSession, session: 1},
		}},
	}},
	"Has reports the outcome of a settling entry during Shutdown": {ops: []op{
		{kind: opAdd, options: []op{settledAfter(0, op{}), {kind: withRetain}}}, {kind: opComplete},
		{kind: opShutdown, nested: []op{{kind: opHas}}},
	}},
}

func TestWaitingListMatchesTheOracleOnPastFailures(t *testing.T) {
	for name, p := range regressions {
		t.Run(name, func(t *testing.T) { require.NoError(t, checkWaiting(p, new(Met))) })
	}
}
