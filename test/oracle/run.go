package oracle

import (
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
)

// Met is the coverage of plans: how often they caused each event.
type Met struct {
	Steps      int
	Rejections map[error]int // rejected requests, by reason
	waitlist.Stats
	seen [numEvents]int
}

// Events that plans must cause, and that Stats does not count.
const (
	seenRetry   = iota // of a retained outcome
	seenExpiry         // of a retained outcome
	seenRejoin         // of an entry without a request
	seenFatal          // a Fatal nack ends an entry
	seenMixed          // nacks of mixed classes leave an entry parked
	seenAckFail        // an ack ends an entry as unreachable
	seenOwed           // Outstanding yields an entry

	// Those of a WatermarkList.
	seenWithdrawal  // of an ack above the watermark
	seenJoinCommits // the watermark rises as a peer joins whose report is above it
	seenReportAfterCut
	seenReportReplaced // a feed is replaced whose report would have counted at a promotion
	numEvents
)

// add adds the counts of one list.
func (m *Met) add(steps int, rejections map[error]int, st waitlist.Stats, seen [numEvents]int) {
	m.Steps += steps
	for event, n := range seen {
		m.seen[event] += n
	}
	if m.Rejections == nil {
		m.Rejections = map[error]int{}
	}
	for reason, n := range rejections {
		m.Rejections[reason] += n
	}
	sum, part := reflect.ValueOf(&m.Stats).Elem(), reflect.ValueOf(st)
	for i := range sum.NumField() {
		if field := sum.Field(i); field.CanUint() {
			field.SetUint(field.Uint() + part.Field(i).Uint())
		}
	}
}

// A Target is a kind of list that plans are tried on.
type Target struct {
	Name  string
	from  []kind
	check func(p plan, met *Met) error
}

// Targets are what plans are tried on, each against the oracle.
var Targets = []Target{
	{"WaitingList", waitingKinds, checkWaiting},
	{"WatermarkList", watermarkKinds, checkWatermark},
	{"WatermarkList, fed", feedKinds, checkWatermark},
}

// Try decodes a plan, compares a list with the oracle on it, and adds its coverage to met. It returns the first
// difference, with a shrunk plan that shows it.
func (t *Target) Try(data []byte, met *Met) error {
	return t.tryPlan(decode(data, t.from), met)
}

func (t *Target) tryPlan(p plan, met *Met) error {
	err := t.check(p, met)
	if err == nil {
		return nil
	}
	p = p.shrink(func(p plan) bool {
		failed := t.check(p, met)
		if failed != nil {
			err = failed
		}
		return failed != nil
	})
	return fmt.Errorf("%s: %w\n\n%v", t.Name, err, p)
}

// TryRound tries the round-th plan of a seed.
func (t *Target) TryRound(seed, round uint64, met *Met) error {
	if err := t.Try(randomBytes(seed, round), met); err != nil {
		return fmt.Errorf("seed %d, round %d: %w", seed, round, err)
	}
	return nil
}

// TryCalm tries the round-th long plan of a seed whose callbacks only return. Its operations cost a tenth.
func (t *Target) TryCalm(seed, round uint64, met *Met) error {
	d := &generator{data: calmBytes(seed, round), watermark: slices.Contains(t.from, opAdvance), calm: true}
	if err := t.tryPlan(d.plan(t.from), met); err != nil {
		return fmt.Errorf("seed %d, calm round %d: %w", seed, round, err)
	}
	return nil
}

func checkWaiting(p plan, met *Met) error {
	return withWatchdog(func() error {
		m := newWaitingModel(p)
		err := m.run(p)
		met.add(m.steps, m.rejections, m.stats(), m.seen)
		return err
	})
}

// checkWatermark runs a plan on lists of signed and of unsigned indexes.
func checkWatermark(p plan, met *Met) error {
	return withWatchdog(func() error {
		signed := newWatermarkModel[int32](p, -2)
		err := signed.run(p)
		if met.add(signed.steps, signed.rejections, signed.stats(), signed.seen); err != nil {
			return fmt.Errorf("int32: %w", err)
		}
		unsigned := newWatermarkModel[uint64](p, 3)
		err = unsigned.run(p)
		if met.add(unsigned.steps, unsigned.rejections, unsigned.stats(), unsigned.seen); err != nil {
			return fmt.Errorf("uint64: %w", err)
		}
		return nil
	})
}

// A Race runs several plans on one list concurrently.
type Race struct {
	Name string
	from []kind
	run  func(plans []plan) error
}

// Races are the concurrent tests.
var Races = []Race{
	{"WaitingList", waitingKinds, func(plans []plan) error { return raceWaiting(plans, true) }},
	{"WaitingList, counted", plainKinds, func(plans []plan) error { return raceWaiting(plans, false) }},
	{"WatermarkList", watermarkKinds, raceWatermark},
	{"WatermarkList, fed", feedKinds, raceWatermark},
}

// Try runs one plan on each goroutine. An error includes the plans.
func (r *Race) Try(seed, round uint64, goroutines int) error {
	var plans []plan
	for i := range uint64(goroutines) {
		plans = append(plans, decode(randomBytes(seed, uint64(goroutines)*round+i), r.from))
	}
	err := withWatchdog(func() error { return r.run(plans) })
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%s: seed %d, round %d: %w", r.Name, seed, round, err)
	for _, p := range plans {
		err = fmt.Errorf("%w\n\n%v", err, p)
	}
	return err
}

func raceWaiting(plans []plan, uncounted bool) error {
	r := newRacer[any](plans[0].setup)
	r.uncounted, r.exactLen = uncounted, r.shards == 1
	waitingList(&r.driver)
	return r.run(plans)
}

// raceWatermark always has an OnPanic: a goroutine of the list may call callbacks, and nobody could recover there.
func raceWatermark(plans []plan) error {
	s := plans[0].setup
	if !s.has(hookOnPanic) {
		s.hooks = append(s.hooks, op{kind: hookOnPanic, n: 1})
	}
	r := newWatermarkRacer(s)
	watermarkList(&r.driver, 3)
	return r.run(plans)
}

// HangAfter, if positive, is how long a plan may take. It is for tools: in a test, a busy machine must not look like a hang,
// so that is left to the timeout of go test.
var HangAfter time.Duration

// after is time.After, except that 0 means never.
func after(d time.Duration) <-chan time.Time {
	if d == 0 {
		return nil
	}
	return time.After(d)
}

// withWatchdog returns an error with all stacks if run hangs.
func withWatchdog(run func() error) error {
	over := make(chan error, 1)
	go func() { over <- run() }()
	select {
	case err := <-over:
		return err
	case <-after(HangAfter):
		stacks := make([]byte, 1<<22)
		return fmt.Errorf("hangs\n%s", stacks[:runtime.Stack(stacks, true)])
	}
}
