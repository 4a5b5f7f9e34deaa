package pipeline_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/pipeline"
)

const (
	logSimTimeout   = time.Second
	logSimStall     = logSimTimeout + logSimTimeout/8 // by when a stall must have been noticed
	logSimFaultsEnd = 6 * time.Second
	logSimRecovered = logSimFaultsEnd + 6*time.Second // after the last faults, a backoff and catching up
)

// logSim streams a log from a leader to four followers in virtual time, with faults for a while.
// It checks that:
//
//   - An entry is acknowledged only once a majority of the current members has synced it and
//     reported so. A follower that then loses its tail counts until its next first report shows the
//     loss, since the leader cannot know sooner. From that report on, the lost entries do not count.
//     So if no tail is lost, every acknowledged entry is on the disks of a majority.
//   - Every follower's log is a prefix of the leader's synced log, with no gap.
//   - Send, Commit, Close and Timeout keep their contracts, and no sender sleeps while it has work.
//   - After the faults, every follower catches up and keeps its connection, and a shutdown delivers
//     the last entry and the last commit.
//
// The seed decides the writes and faults, but not the order of what happens at one instant or the
// jitter of the backoff, so use -count to repeat a failure.
type logSim struct {
	*testing.T

	// Immutable.
	base       int64   // the index at which an empty log ends
	maxSize    int     // of an entry; 1 makes indexes entry numbers, and more makes them byte offsets
	rate       float64 // of faults, in each step
	losesTails bool
	followers  []*simFollower
	events     map[string]int // guarded by mu, and summed over all histories

	// Used only by the goroutine of the test.
	stopRuns context.CancelFunc

	runs, handlers sync.WaitGroup

	mu        sync.Mutex
	random    *rand.Rand // for the writes and faults
	jitter    *rand.Rand // for connections, which draw in an order that varies
	list      *waitlist.WatermarkList[int64]
	listStart int64 // its first watermark
	members   []waitlist.PeerID
	log       []simEntry // of the leader
	synced    int        // how many of its entries survive a restart
	writes    int
	dials     int
}

// simEntry is the entry between two indexes. No two have the same id, even across restarts.
type simEntry struct {
	after, end int64
	id         int
}

// Events that the histories must cause, or the checks would pass for the wrong reason.
const (
	eventOverlap  = "a follower skips entries that another connection has delivered"
	eventAhead    = "a report is ahead of what its connection has sent"
	eventFull     = "Send blocks on a full buffer"
	eventStall    = "a connection stalls"
	eventWithdraw = "a follower loses entries that have not committed"
	eventJoin     = "the report of a joining learner commits entries"
	eventBelow    = "a follower resumes below the start of a new list"
)

func TestRunLog_ReplicatesSafelyAndRecoversUnderRandomFaults(t *testing.T) {
	seed, events := kit.Seed(t), map[string]int{}
	histories, ran := quick.FullOrShort(120, 12), 0
	for history := range uint64(histories) {
		t.Run(fmt.Sprint(history), func(t *testing.T) {
			ran++
			bubble.Test(t, func(t *testing.T) { newLogSim(t, seed, history, events).run() })
		})
	}
	t.Log(events)
	if quick.Enabled() || ran < histories || t.Failed() {
		return // few histories may miss an event by chance
	}
	for _, event := range []string{eventOverlap, eventAhead, eventFull, eventStall, eventWithdraw, eventJoin, eventBelow} {
		assert.Positive(t, events[event], "in no history: %s", event)
	}
}

func newLogSim(t *testing.T, seed, history uint64, events map[string]int) *logSim {
	s := &logSim{T: t, maxSize: 1, losesTails: history%4 != 0, events: events}
	s.random = rand.New(rand.NewPCG(seed, history))
	s.jitter = rand.New(rand.NewPCG(seed, ^history))
	s.rate = 0.05 + 0.4*s.random.Float64()
	if history%3 == 1 {
		s.base, s.maxSize = 1<<40, 5000
	}
	for _, id := range kit.PeerRange(leader+1, 4) {
		s.followers = append(s.followers, &simFollower{
			id:       id,
			perEntry: s.upTo(time.Millisecond),
			batch:    4 + s.random.IntN(20),
			commits:  s.random.IntN(4) > 0,
			disk:     make(chan struct{}, 1),
			killed:   make(chan struct{}),
		})
	}
	s.members = kit.PeerRange(leader, 3+s.random.IntN(3))
	return s
}

// upTo and delayUpTo return a positive duration. Like all that draws or reads the state, they need mu.
func (s *logSim) upTo(limit time.Duration) time.Duration {
	return 1 + time.Duration(s.random.Int64N(int64(limit)))
}

func (s *logSim) delayUpTo(limit time.Duration) time.Duration {
	return 1 + time.Duration(s.jitter.Int64N(int64(limit)))
}

func (s *logSim) endOf(log []simEntry) int64 {
	if len(log) == 0 {
		return s.base
	}
	return log[len(log)-1].end
}

func (s *logSim) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *logSim) run() {
	s.startLeader(s.base)
	defer func() {
		s.stopLeader()
		for _, f := range s.followers {
			s.locked(func() { s.restartFollower(f) })
		}
		s.handlers.Wait()
	}()

	start := time.Now()
	s.stepUntil(start.Add(logSimFaultsEnd), s.rate)
	s.stepUntil(start.Add(logSimRecovered), 0)
	var dials int
	s.locked(func() { dials = s.dials })
	sleep(2 * logSimTimeout) // idle
	s.stepUntil(time.Now().Add(logSimTimeout/4), 0)
	if s.Failed() {
		return
	}
	for _, f := range s.followers {
		assert.NoError(s, pipeline.LogConnErr(s.list, f.id))
	}

	s.write(50)
	s.syncLog()
	assert.NoError(s, s.list.Shutdown(s.Context()))
	s.runs.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	assert.Equal(s, dials, s.dials, "a healthy connection was replaced")
	assert.Equal(s, s.endOf(s.log), s.list.Watermark())
	for _, f := range s.followers {
		assert.True(s, slices.Equal(s.log, f.log), "peer %d has %d of %d entries", f.id, len(f.log), len(s.log))
		if f.commits {
			assert.Equal(s, s.endOf(s.log), f.conn.committed, "the last Commit to peer %d", f.id)
		}
	}
}

// stepUntil writes, syncs and injects faults at a rate. Each step begins while all else is blocked.
func (s *logSim) stepUntil(end time.Time, rate float64) {
	for time.Now().Before(end) && !s.Failed() {
		s.mu.Lock()
		pause, writes := s.upTo(60*time.Millisecond), s.random.IntN(6)
		syncs, faulty := s.random.IntN(4) > 0, s.random.Float64() < rate
		s.mu.Unlock()

		sleep(pause)
		if faulty {
			s.injectFault()
			synctest.Wait()
		}
		s.locked(s.checkAtRest)
		s.write(writes)
		if syncs {
			s.syncLog()
		}
	}
}

// startLeader makes a new list from the synced log, with a RunLog for each follower.
func (s *logSim) startLeader(watermark int64) {
	list := waitlist.NewWatermarkList(watermark, waitlist.Options{Timeout: time.Minute})
	kit.MustSetQuorum(s, list, waitlist.Majority(s.members...))
	ctx, stop := context.WithCancel(s.Context())
	s.stopRuns = stop
	s.locked(func() { s.list, s.listStart, s.log = list, watermark, s.log[:s.synced] })
	for _, f := range s.followers {
		s.locked(func() { f.reported, f.beforeLoss = s.base, s.base })
		s.runs.Go(func() { s.keepRunning(ctx, list, f) })
	}
	synctest.Wait() // the RunLogs must wait for Appended
	s.syncLog()
}

func (s *logSim) stopLeader() {
	s.stopRuns()
	s.runs.Wait()
	assert.NoError(s, s.list.Close())
}

// keepRunning calls RunLog again whenever the follower has lost entries, as an operator would.
func (s *logSim) keepRunning(ctx context.Context, list *waitlist.WatermarkList[int64], f *simFollower) {
	opts := pipeline.LogOptions{Timeout: logSimTimeout, Logger: slog.New(slog.DiscardHandler)}
	for {
		run := &simRun{logSim: s, follower: f}
		err := pipeline.RunLog(ctx, list, f.id, run.dial, opts)
		if !errors.Is(err, pipeline.ErrMissingEntries) {
			assert.Equal(s, ctx.Err(), err)
			return
		}
		assert.True(s, run.mayEnd, "nothing was lost, but: %v", err)
		var pause time.Duration
		s.locked(func() { pause = s.delayUpTo(logSimTimeout) })
		if !simWait(pause, ctx.Done(), nil) {
			return
		}
	}
}

// write appends entries that are not synced yet, and parks a request for each.
func (s *logSim) write(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for range n {
		s.writes++
		e := simEntry{after: s.endOf(s.log), id: s.writes}
		e.end = e.after + 1 + int64(s.random.IntN(s.maxSize))
		s.log = append(s.log, e)
		if !assert.Less(s, s.list.Watermark(), e.end) {
			return
		}
		assert.NoError(s, s.list.Add(e.end, s.checkOutcome))
	}
}

func (s *logSim) syncLog() {
	s.mu.Lock()
	s.synced = len(s.log)
	end := s.endOf(s.log)
	s.mu.Unlock()
	s.list.Appended(end)
	s.list.Ack(end, leader)
}

// checkOutcome checks that an acknowledged entry is on a quorum, in the sense given at logSim.
func (s *logSim) checkOutcome(out waitlist.Outcome[int64]) {
	if out.End == waitlist.EndClosed { // by a restart of the leader
		return
	}
	assert.NoError(s, out.Err)
	s.mu.Lock()
	defer s.mu.Unlock()
	var holders []waitlist.PeerID
	if out.Key <= s.endOf(s.log[:s.synced]) {
		holders = append(holders, leader)
	}
	for _, f := range s.followers {
		reported := f.reported
		if time.Now().Equal(f.lossShown) { // the entry may have committed earlier in this instant
			reported = f.beforeLoss
		}
		onDisk := out.Key <= s.endOf(f.log)
		if slices.Contains(s.members, f.id) && out.Key <= reported && (onDisk || s.losesTails) {
			holders = append(holders, f.id)
		}
	}
	if len(holders) <= len(s.members)/2 {
		s.Errorf("index %d is acknowledged, but only %v of %v hold it", out.Key, holders, s.members)
	}
}

// checkAtRest checks the open connections while all other goroutines are blocked.
func (s *logSim) checkAtRest() {
	for _, f := range s.followers {
		c := f.conn
		if c == nil || kit.IsClosed(c.closed) || kit.IsClosed(c.broken) {
			continue
		}
		if waits := !c.resumed || c.sent > c.reported; waits && time.Since(c.waitsSince) > logSimStall {
			s.Errorf("peer %d has stored nothing for %v, but keeps its connection", f.id, time.Since(c.waitsSince))
		}
		if !c.resumed {
			continue
		}
		if c.mustEnd {
			s.Errorf("peer %d has lost entries, but keeps its connection", f.id)
		}
		if match, _ := s.list.Match(f.id); slices.Contains(s.members, f.id) && match != c.reported {
			s.Errorf("peer %d has reported %d, but its match is %d", f.id, c.reported, match)
		}
		if c.writing {
			continue
		}
		if end := s.endOf(s.log[:s.synced]); c.sent != end {
			s.Errorf("the sender to peer %d sleeps at %d, but the log ends at %d", f.id, c.sent, end)
		}
		if want := min(s.list.Watermark(), c.sent); f.commits && c.committed != want {
			s.Errorf("the sender to peer %d sleeps after Commit(%d), but %d is due", f.id, c.committed, want)
		}
	}
}

func (s *logSim) injectFault() {
	s.mu.Lock()
	f := s.followers[s.random.IntN(len(s.followers))]
	fault, lasts := s.random.IntN(20), s.upTo(2*logSimTimeout)
	s.mu.Unlock()
	switch {
	case fault == 0:
		s.restartLeader(lasts / 4)
	case fault < 5:
		s.toggleMember(f.id)
	case fault < 9:
		s.locked(func() { s.crashFollower(f, lasts/2) })
	case fault < 12:
		s.crashOnlyHolder(f, lasts/8)
	default:
		s.locked(func() { s.disturbConn(f.conn, lasts) })
	}
}

// restartLeader loses the entries that were not synced. The new list starts at the old watermark or
// at the start of the log, as if the leader had saved its commit index or had not.
func (s *logSim) restartLeader(down time.Duration) {
	s.stopLeader()
	sleep(down)
	var watermark int64
	s.locked(func() { watermark = []int64{s.base, s.list.Watermark()}[s.random.IntN(2)] })
	s.startLeader(watermark)
}

// toggleMember makes a learner a member, or a member a learner if three members remain.
func (s *logSim) toggleMember(id waitlist.PeerID) {
	s.mu.Lock()
	at := slices.Index(s.members, id)
	if at < 0 {
		s.members = append(s.members, id)
	} else if len(s.members) > 3 {
		s.members = slices.Delete(s.members, at, at+1)
	}
	s.mu.Unlock()
	if completed := kit.MustSetQuorum(s, s.list, waitlist.Majority(s.members...)); completed > 0 && at < 0 {
		s.locked(func() { s.events[eventJoin]++ })
	}
}

// crashOnlyHolder freezes the other followers, so that only f stores the next entries, and then
// crashes f. The others thaw one by one, which commits those entries too soon if f still counts.
func (s *logSim) crashOnlyHolder(f *simFollower, after time.Duration) {
	s.locked(func() {
		for _, other := range s.followers {
			if other != f && other.conn != nil {
				other.conn.readsAt = time.Now().Add(after + s.upTo(logSimTimeout/2))
			}
		}
	})
	s.write(10)
	s.syncLog()
	sleep(after)
	s.locked(func() { s.crashFollower(f, 0) })
}

func (s *logSim) crashFollower(f *simFollower, down time.Duration) {
	s.restartFollower(f)
	f.downUntil, f.dialsHang = time.Now().Add(down), s.random.IntN(3) == 0
	if s.losesTails && s.random.IntN(2) == 0 {
		lost := s.random.IntN([]int{10, 200}[s.random.IntN(2)])
		f.log = f.log[:max(0, len(f.log)-lost)]
	}
}

// restartFollower ends the follower's handlers, and with them what its sockets have buffered.
func (s *logSim) restartFollower(f *simFollower) {
	close(f.killed)
	f.killed = make(chan struct{})
	if f.conn != nil {
		f.conn.reset()
	}
}

func (s *logSim) disturbConn(c *simConn, lasts time.Duration) {
	if c == nil {
		return
	}
	switch s.random.IntN(5) {
	case 0:
		c.reset()
	case 1: // the buffer fills and the connection breaks; the follower reads the rest beside the next one
		c.readsAt = time.Now().Add(lasts/4 + s.upTo(50*time.Millisecond))
		time.AfterFunc(1+lasts/4, func() { s.locked(c.reset) })
	case 2: // frozen in both directions
		c.readsAt, c.reportsAt = time.Now().Add(lasts), time.Now().Add(lasts)
	case 3: // only the reports are held up
		c.reportsAt = time.Now().Add(lasts)
	case 4: // the handler hangs for good, behind heartbeats
		c.readsAt = time.Now().Add(time.Hour)
	}
}

// simFollower is a follower with one disk, which all its connections share.
type simFollower struct {
	// Immutable.
	id       waitlist.PeerID
	perEntry time.Duration
	batch    int  // the most entries in a frame
	commits  bool // its connections have a Commit
	disk     chan struct{}

	// Guarded by logSim.mu.
	log       []simEntry
	killed    chan struct{} // closed when the process that runs now ends
	downUntil time.Time
	dialsHang bool     // while it is down; otherwise they are refused
	conn      *simConn // the latest

	// What the current list has been told, guarded by logSim.mu.
	reported   int64 // only a first report lowers it
	beforeLoss int64 // its value before the last such report
	lossShown  time.Time
}

// simRun is one call of RunLog. Its fields are guarded by logSim.mu.
type simRun struct {
	*logSim
	follower *simFollower
	highest  int64 // of the reports to this RunLog
	mayEnd   bool  // a first report was below an earlier report to the list
	mustEnd  bool  // and below one to this RunLog
}

func (r *simRun) dial(ctx context.Context) (pipeline.LogConn[int64], error) {
	f := r.follower
	r.mu.Lock()
	r.dials++
	assert.False(r, r.mustEnd, "peer %d has lost entries, but is dialed again", f.id)
	assert.True(r, f.conn == nil || kit.IsClosed(f.conn.closed) && !f.conn.writing, "dialed before the last connection had ended")
	if time.Now().Before(f.downUntil) {
		hangs := f.dialsHang
		r.mu.Unlock()
		if hangs {
			return pipeline.LogConn[int64]{}, hang(ctx)
		}
		return pipeline.LogConn[int64]{}, errRefused
	}
	defer r.mu.Unlock()

	c := &simConn{
		simRun: r, killed: f.killed, waitsSince: time.Now(), committed: -1,
		frames: make(chan simFrame, 2+r.jitter.IntN(8)), reports: make(chan int64, 4),
		closed: make(chan struct{}), broken: make(chan struct{}),
	}
	f.conn = c
	c.reports <- r.endOf(f.log)
	r.handlers.Go(c.handle)
	r.handlers.Go(c.beat)
	conn := pipeline.LogConn[int64]{Send: c.send, Recv: c.recv, Close: c.close}
	if f.commits {
		conn.Commit = c.commit
	}
	return conn, nil
}

// simConn is a connection with a finite buffer in each direction. As with TCP, the follower can
// read what was buffered after the leader has closed its end.
type simConn struct {
	// Immutable.
	*simRun
	frames         chan simFrame
	reports        chan int64
	closed, broken chan struct{} // by the leader, and by a fault
	killed         chan struct{}

	// Guarded by logSim.mu.
	readsAt, reportsAt        time.Time // until when each direction is frozen
	resumed                   bool      // Recv has returned the first report
	writing                   bool      // Send or Commit is running
	sent, reported, committed int64
	waitsSince                time.Time // for the follower to store more
}

// simFrame carries entries, or else a commit index.
type simFrame struct {
	entries   []simEntry
	committed int64
}

// simWait sleeps, and reports false if either channel is closed first.
func simWait(d time.Duration, a, b <-chan struct{}) bool {
	select {
	case <-time.After(max(d, 1)): // a timer of 0 can crash a bubble under -race
		return true
	case <-a:
	case <-b:
	}
	return false
}

// reset breaks the connection for the leader. It needs logSim.mu.
func (c *simConn) reset() {
	if !kit.IsClosed(c.broken) {
		close(c.broken)
	}
}

func (c *simConn) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sent > c.reported && time.Since(c.waitsSince) >= logSimTimeout {
		c.events[eventStall]++
	}
	close(c.closed) // panics if Close is called twice
	return nil
}

func (c *simConn) send(after, last int64) (sent int64, err error) {
	c.mu.Lock()
	synced := c.log[:c.synced]
	from := sort.Search(len(synced), func(i int) bool { return synced[i].end > after })
	to := sort.Search(len(synced), func(i int) bool { return synced[i].end > last })
	if after != c.sent || from >= to || synced[from].after != after || synced[to-1].end != last {
		c.Errorf("Send(%d, %d) after %d was sent, in a log that ends at %d", after, last, c.sent, c.endOf(synced))
	}
	if c.follower.commits && c.committed < 0 {
		c.Error("Send is called before the first Commit")
	}
	entries := slices.Clone(synced[from:max(from, min(to, from+c.follower.batch))])
	c.mu.Unlock()

	sent = c.endOf(entries)
	err = c.writeFrame(simFrame{entries: entries}, func() {
		if c.sent <= c.reported {
			c.waitsSince = time.Now()
		}
		c.sent = sent
	})
	return sent, err
}

func (c *simConn) commit(committed int64) error {
	c.mu.Lock()
	if committed <= c.committed || committed > min(c.list.Watermark(), c.sent) {
		c.Errorf("Commit(%d) after Commit(%d), with %d sent and a watermark of %d", committed, c.committed, c.sent, c.list.Watermark())
	}
	c.mu.Unlock()
	return c.writeFrame(simFrame{committed: committed}, func() { c.committed = committed })
}

// writeFrame takes a moment, and blocks while the buffer is full. If it succeeds, it calls
// written under logSim.mu.
func (c *simConn) writeFrame(frame simFrame, written func()) error {
	c.mu.Lock()
	if c.writing || !c.resumed {
		c.Error("a Send or Commit overlaps another, or comes before the first report")
	}
	if len(c.frames) == cap(c.frames) && frame.entries != nil {
		c.events[eventFull]++
	}
	c.writing = true
	takes := c.delayUpTo(2 * time.Millisecond)
	if frame.entries != nil && c.jitter.IntN(8) == 0 { // they are not in the leader's cache
		takes *= 20
	}
	c.mu.Unlock()
	defer c.locked(func() { c.writing = false })

	time.Sleep(takes)
	select {
	case c.frames <- frame:
		c.locked(written)
		return nil
	case <-c.broken:
		return io.EOF
	case <-c.closed:
		return io.ErrClosedPipe
	}
}

func (c *simConn) recv() (stored int64, err error) {
	select {
	case stored = <-c.reports:
	case <-c.broken:
		return 0, errReset
	case <-c.closed:
		return 0, io.ErrClosedPipe
	}
	var delay time.Duration
	c.locked(func() { delay = max(0, time.Until(c.reportsAt)) + c.delayUpTo(2*time.Millisecond) })
	if !simWait(delay, c.closed, nil) { // a report can arrive after its follower has crashed
		return 0, io.ErrClosedPipe
	}
	c.locked(func() { c.recordReport(stored) })
	return stored, nil
}

// recordReport records a report that Recv is about to return. It needs logSim.mu.
func (c *simConn) recordReport(stored int64) {
	f := c.follower
	switch {
	case !c.resumed:
		c.resumed, c.sent, c.reported = true, stored, stored
		if stored < c.listStart {
			c.events[eventBelow]++
		}
		if stored < f.reported {
			if f.reported > c.list.Watermark() {
				c.events[eventWithdraw]++
			}
			c.mayEnd, c.mustEnd = true, stored < c.highest
			f.reported, f.beforeLoss, f.lossShown = stored, f.reported, time.Now()
		}
	case stored > c.reported:
		c.reported, c.waitsSince = stored, time.Now()
		if stored > c.sent {
			c.events[eventAhead]++
		}
	}
	f.reported, c.highest = max(f.reported, stored), max(c.highest, stored)
}

// handle is the follower's handler of the connection. It reports on the latest connection.
func (c *simConn) handle() {
	for {
		var frame simFrame
		select {
		case frame = <-c.frames:
		case <-c.killed:
			return
		}
		var frozen time.Duration
		c.locked(func() { frozen = time.Until(c.readsAt) })
		if !simWait(frozen, c.killed, nil) || !c.store(frame) {
			return
		}
		if frame.entries != nil {
			var latest *simConn
			c.locked(func() { latest = c.follower.conn })
			latest.report(0)
		}
	}
}

// store syncs the entries of a frame that the follower lacks. It reports false if the follower has
// crashed meanwhile.
func (c *simConn) store(frame simFrame) bool {
	f := c.follower
	if frame.entries != nil {
		f.disk <- struct{}{}
		simWait(time.Millisecond+time.Duration(len(frame.entries))*f.perEntry, c.killed, nil)
		<-f.disk
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if kit.IsClosed(c.killed) {
		return false
	}
	if frame.committed > c.endOf(f.log) {
		c.Errorf("peer %d ends at %d, but is told that %d has committed", f.id, c.endOf(f.log), frame.committed)
	}
	for _, e := range frame.entries {
		switch end := c.endOf(f.log); {
		case e.end <= end:
			c.events[eventOverlap]++
		case e.after != end:
			c.Errorf("peer %d ends at %d, but is sent the entry after %d", f.id, end, e.after)
			return false
		case len(f.log) >= c.synced || e != c.log[len(f.log)]:
			c.Errorf("peer %d is sent %+v, which is not in the leader's synced log", f.id, e)
			return false
		default:
			f.log = append(f.log, e)
		}
	}
	return true
}

// beat sends heartbeats, which a later report can overtake.
func (c *simConn) beat() {
	for simWait(logSimTimeout/4, c.closed, c.killed) {
		c.report(10 * time.Millisecond)
	}
}

// report reads the end of the follower's log, and sends it after a delay.
func (c *simConn) report(delay time.Duration) {
	var stored int64
	c.locked(func() { stored = c.endOf(c.follower.log) })
	if !simWait(delay, c.killed, nil) || kit.IsClosed(c.killed) {
		return
	}
	select {
	case c.reports <- stored:
	case <-c.closed:
	case <-c.killed:
	}
}
