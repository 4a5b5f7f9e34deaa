package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

func TestScenarioOverTCP(t *testing.T) {
	var out strings.Builder
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	require.NoError(t, run(&out, clock, clock.Advance))
	assert.Equal(t, introduction+`
Fault:  lon pauses.
Result: 2,000 writes succeed without lon.

Fault:  lon resumes, and fra pauses.
Result: 500 writes succeed without fra.

Fault:  lon slows to half of the load. Then fra pauses again, so every write needs lon.
Result: Some writes are rejected as safe to retry. All others succeed, and none times out.

Fault:  Both connections of ams break, halfway through the writes v1 to v500.
Result: ams reconnects, and all 500 succeed.

Fault:  fra becomes the leader, and nobody tells ams.
Result: fra reads "v500". A write to ams is rejected: waitlist: not parked: session ended: not the leader

Fault:  fra can no longer reach the others.
Result: A write to fra fails: waitlist: timed out; no response from ams, lon

Fault:  ams is given the address of fra for lon too.
Result: fra does not count twice: pipeline: no connection to peer lon: dial: the address leads to the wrong node: got greeting "register/fra", want "register/lon"
`, out.String())
}
