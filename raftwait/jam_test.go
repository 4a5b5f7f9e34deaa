package raftwait

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

const (
	ms       = time.Millisecond
	interval = 100 * ms
	patience = 400 * ms
)

// jammed returns a jam that began at interval, and whose first probe has gone to log 1. It holds a
// write for each of these logs, which began a millisecond apart, from 1 s on.
func jammed(logs ...uint32) *jam {
	j := &jam{interval: interval}
	for range missesInAJam - 1 {
		j.recordMiss(0, patience)
	}
	j.recordMiss(interval, patience)
	j.hold(&heldWrite{log: 1})
	for i, log := range logs {
		j.hold(&heldWrite{log: log, began: second + time.Duration(i)*ms})
	}
	return j
}

// places returns where these writes stood in the arguments of jammed.
func places(writes ...*heldWrite) (places []int) {
	for _, w := range writes {
		if w != nil {
			places = append(places, int((w.began-second)/ms))
		}
	}
	return places
}

func TestJam_Begins(t *testing.T) {
	applied := func(inTime bool) func(*jam) {
		return func(j *jam) { j.recordApplied(appliedWrite{inTime: inTime}, new(logJam)) }
	}
	for name, row := range map[string]struct {
		misses   int // at time 0
		then     func(*jam)
		lastMiss time.Duration
		want     bool
	}{
		"many misses over an interval": {31, func(*jam) {}, interval, true},
		"too few misses":               {30, func(*jam) {}, time.Hour, false},
		"writes were lost together":    {1000, func(*jam) {}, interval - 1, false},
		"a write was applied in time":  {1000, applied(true), interval, false},
		"a write was applied too late": {31, applied(false), interval, true},
		"a jam has already begun":      {31, func(j *jam) { j.recordMiss(interval, patience) }, interval, false},
	} {
		j := &jam{interval: interval}
		for range row.misses {
			j.recordMiss(0, patience)
		}
		row.then(j)
		assert.Equal(t, row.want, j.recordMiss(row.lastMiss, patience), name)
	}
}

func TestJam_Holds(t *testing.T) {
	ended, unprobed, beginning := jammed(), jammed(), jammed()
	ended.end()
	unprobed.probed = 0
	beginning.on = false
	applied := func(w appliedWrite) func(*logJam) { return func(l *logJam) { l.recordApplied(w, jammed()) } }
	for name, row := range map[string]struct {
		jam  *jam
		then func(*logJam) // after a miss of the log at time 0, with a timeout of 2 s
		now  time.Duration
		want bool
	}{
		"the log has lately missed":     {jammed(), func(*logJam) {}, 2*second - 1, true},
		"its miss is too old":           {jammed(), func(*logJam) {}, 2 * second, false},
		"it has a new leader":           {jammed(), (*logJam).recordNewLeader, second, false},
		"its newest write was in time":  {jammed(), applied(appliedWrite{inTime: true, newest: true}), second, false},
		"its newest write was too late": {jammed(), applied(appliedWrite{newest: true}), second, true},
		"an older write was in time":    {jammed(), applied(appliedWrite{inTime: true}), second, true},
		"the jam has not begun":         {beginning, func(*logJam) {}, second, false},
		"the write is the first probe":  {unprobed, func(*logJam) {}, second, false},
		"the jam has ended":             {ended, func(*logJam) {}, second, false},
	} {
		var log logJam
		log.expectRetry(0, 2*second)
		row.then(&log)
		assert.Equal(t, row.want, row.jam.mayHold(&log, row.now) && row.jam.hold(&heldWrite{log: 1}), name)
	}
}

func TestJam_RecordApplied(t *testing.T) {
	const fastest, shortQueue = 10 * ms, patience / 8
	took := func(latency time.Duration, wasHeld bool) appliedWrite {
		return appliedWrite{submitted: second, applied: second + latency, wasHeld: wasHeld, inTime: true}
	}
	late := func(queued time.Duration) appliedWrite {
		return appliedWrite{submitted: second, applied: second + fastest + queued, wasHeld: true}
	}
	const short, long = fastest + shortQueue, fastest + shortQueue + 1
	patient := jammed(1, 1, 1)
	patient.patience = time.Minute
	for name, row := range map[string]struct {
		jam      *jam
		write    appliedWrite
		log      logJam
		releases []int
		ends     bool
	}{
		"a long queue":                  {jam: jammed(1, 1, 1), write: took(long, true), releases: []int{2}},
		"late because it was held":      {jam: jammed(1, 1), write: late(patience / 2), releases: []int{1}},
		"late because of the queue":     {jam: jammed(1, 1), write: late(patience/2 + 1)},
		"a short queue":                 {jam: jammed(1, 1, 1), write: took(short, true), releases: []int{2, 1}},
		"another log, a long queue":     {jam: jammed(1), write: took(long, false)},
		"another log, a short queue":    {jam: jammed(1, 1), write: took(short, false), releases: []int{1}},
		"a distant log":                 {jam: jammed(1, 1), write: took(300*ms, true), log: logJam{baseLatency: 250 * ms}, releases: []int{1, 0}},
		"a new lowest latency":          {jam: jammed(1, 1), write: took(ms, true), releases: []int{1, 0}},
		"patience does not add queue":   {jam: patient, write: took(fastest+second/8+1, true), releases: []int{2}},
		"a far more patient caller":     {jam: jammed(1, 1, 1), write: took(2*patience+ms, true), releases: []int{0}},
		"a caller of twice the usual":   {jam: jammed(1, 1, 1), write: took(2*patience, true), releases: []int{2}},
		"a write from before the jam":   {jam: jammed(1), write: appliedWrite{submitted: interval - 1, applied: interval, inTime: true}},
		"the last write is released":    {jam: jammed(1), write: took(long, true), releases: []int{0}},
		"one more could be released":    {jam: jammed(1), write: took(short, true), releases: []int{0}, ends: true},
		"no write is held":              {jam: jammed(), write: took(long, true), ends: true},
		"none is held, and none is due": {jam: jammed(), write: took(long, false)},
	} {
		row.jam.fastest = min(row.jam.fastest, fastest) // as after an earlier write
		before := row.jam.held.Len()
		assert.Equal(t, row.releases, places(row.jam.recordApplied(row.write, &row.log)...), name)
		assert.Equal(t, before-len(row.releases), row.jam.held.Len(), name)
		assert.Equal(t, !row.ends, row.jam.on, name)
		assert.Equal(t, !row.ends, row.jam.hasMisses(), name)
	}
}

func TestJam_Probe(t *testing.T) {
	for name, row := range map[string]struct {
		logs []uint32
		now  time.Duration
		want []int // until the jam ends
	}{
		"no write is held":          {nil, second, nil},
		"one log":                   {[]uint32{1, 1, 1}, second, []int{2, 1, 0}},
		"the logs take turns":       {[]uint32{2, 2, 1, 1}, second, []int{1, 3, 0, 2}},
		"far more patient callers":  {[]uint32{1, 1, 1}, time.Hour, []int{0, 1, 2}},
		"another log precedes them": {[]uint32{1, 2}, time.Hour, []int{1, 0}},
	} {
		j := jammed(row.logs...)
		var probes []*heldWrite
		for j.on {
			probes = append(probes, j.probe(row.now))
		}
		assert.Equal(t, row.want, places(probes...), name)
	}
}

func TestLogJam_LearnsItsBaseLatencyOnlyWhileTheHostHasNoMisses(t *testing.T) {
	var log logJam
	for _, step := range []struct {
		jam   *jam
		write appliedWrite
		want  time.Duration
	}{
		{jammed(), appliedWrite{applied: 9 * ms}, 0},
		{new(jam), appliedWrite{applied: 9 * ms, wasHeld: true}, 0},
		{new(jam), appliedWrite{applied: 5 * ms}, 5 * ms},
		{new(jam), appliedWrite{applied: 6 * ms}, 5 * ms},
		{new(jam), appliedWrite{applied: 4 * ms}, 4 * ms},
	} {
		log.recordApplied(step.write, step.jam)
		assert.Equal(t, step.want, log.baseLatency, "%+v", step.write)
	}
}
