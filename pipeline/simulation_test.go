package pipeline_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/pipeline"
)

const (
	simTimeout = time.Second
	faultsEnd  = 5 * time.Second
	recovered  = faultsEnd + 3*time.Second // after a last timeout and a backoff
)

// simulation replicates numbered writes to three peers, whose connections break, freeze, hang and refuse for a while.
// Half of the runs shut down amid the faults, and half have limits against overload. Half use Peers, and
// move, add and retire peers meanwhile.
type simulation struct {
	*testing.T
	start time.Time
	list  *waitlist.WaitingList[int]
	opts  pipeline.Options
	rate  float64 // of faults

	quorum atomic.Pointer[waitlist.Quorum]
	open   [8]atomic.Int32 // connections, by peer

	mu     sync.Mutex
	random *rand.Rand
	stored map[int]map[waitlist.PeerID]bool
}

func TestRun_KeepsOrderAndRecoversUnderRandomFaults(t *testing.T) {
	seed := kit.Seed(t)
	for history := range uint64(quick.FullOrShort(400, 8)) {
		t.Run(fmt.Sprint(history), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := &simulation{T: t, start: time.Now(), random: rand.New(rand.NewPCG(seed, history)), stored: map[int]map[waitlist.PeerID]bool{}}
				s.rate = s.random.Float64() / 4
				s.list = waitlist.New[int](waitlist.Options{Timeout: time.Minute, Shards: 2, MaxBatchBytes: 100})
				s.opts = pipeline.Options{Timeout: simTimeout, Logger: slog.New(slog.DiscardHandler)}
				if history%4 >= 2 { // the time is enough for a burst, but not for a frozen peer
					s.opts.MaxInFlight, s.opts.MaxQueueTime = 1+s.random.IntN(8), simTimeout/2+s.upTo(simTimeout/4)
				}
				s.setQuorum(1, 2, 3)
				start := s.startRuns
				if history%8 >= 4 {
					start = s.startPeers
				}
				s.run(history%2 == 0, start())
			})
		})
	}
}

func (s *simulation) setQuorum(members ...waitlist.PeerID) {
	q := waitlist.Majority(members...)
	s.quorum.Store(&q)
}

func (s *simulation) dialer(peer waitlist.PeerID) func(context.Context) (pipeline.Conn[int], error) {
	return func(ctx context.Context) (pipeline.Conn[int], error) { return s.dial(ctx, peer) }
}

// startRuns and startPeers return a function that waits for the Runs, once the list is done.
func (s *simulation) startRuns() (wait func()) {
	var runs sync.WaitGroup
	for _, peer := range s.quorum.Load().Members() {
		runs.Go(func() { assert.NoError(s, pipeline.Run(s.Context(), s.list, peer, s.dialer(peer), s.opts)) })
	}
	return runs.Wait
}

func (s *simulation) startPeers() (wait func()) {
	peers := pipeline.NewPeers[int](s.list, s.opts)
	members := s.quorum.Load().Members()
	for _, peer := range members {
		peers.Start(peer, s.dialer(peer))
	}
	var changes sync.WaitGroup
	changes.Go(func() {
		for added := waitlist.PeerID(4); int(added) < len(s.open); added++ {
			select {
			case <-time.After(s.upTo(faultsEnd / 4)):
			case <-s.list.Done():
				return
			}
			moved := members[s.upTo(3)-1]
			peers.Start(moved, s.dialer(moved))
			peers.Start(added, s.dialer(added))
			retired := members[0]
			members = append(members[1:], added)
			s.setQuorum(members...)
			changes.Go(func() {
				assert.NoError(s, peers.Retire(s.Context(), retired))
				assert.Zero(s, s.open[retired].Load(), "a retired peer is connected")
			})
		}
	})
	return func() {
		assert.NoError(s, peers.Shutdown(s.Context()))
		changes.Wait()
	}
}

func (s *simulation) run(outlastsFaults bool, waitForRuns func()) {
	end := recovered + time.Second
	if !outlastsFaults {
		end = s.upTo(faultsEnd)
	}
	var afterFaults []int
	for key := 1; time.Since(s.start) < end; key++ {
		if time.Since(s.start) > recovered {
			afterFaults = append(afterFaults, key)
		}
		err := s.list.Add(key, *s.quorum.Load(), func(out waitlist.Outcome[int]) {
			assert.NoError(s, out.Err, "an outage has failed a write")
			assert.GreaterOrEqual(s, s.copies(key), 2)
			assert.Less(s, time.Since(s.start), max(recovered, out.Since.Sub(s.start)+time.Second), "no progress")
		}, waitlist.SizedMessage(key, int(s.upTo(60))))
		if err != nil {
			assert.ErrorIs(s, err, waitlist.ErrFull)
			assert.True(s, s.opts.MaxQueueTime > 0 && time.Since(s.start) < recovered, "rejected without a cause")
		}
		time.Sleep(s.upTo(100*time.Millisecond) * (s.upTo(2) - 1)) // half come in bursts
	}
	assert.NoError(s, s.list.Shutdown(s.Context()))
	drained := time.Now()
	waitForRuns()
	assert.LessOrEqual(s, time.Since(drained), simTimeout)
	for peer := range s.open {
		assert.Zero(s, s.open[peer].Load(), "a connection is left open")
	}
	for _, key := range afterFaults {
		assert.Equal(s, 3, s.copies(key), "a healthy peer lacks write %d", key)
	}
	time.Sleep(time.Minute) // for the peers to end
}

// dial returns a stream like gRPC's. It has buffers that a close loses, and only Recv says why it has ended.
func (s *simulation) dial(ctx context.Context, peer waitlist.PeerID) (pipeline.Conn[int], error) {
	if s.fault() {
		return pipeline.Conn[int]{}, errRefused
	} else if s.fault() {
		return pipeline.Conn[int]{}, hang(ctx)
	}
	assert.EqualValues(s, 1, s.open[peer].Add(1), "connections to one peer overlap")
	stream, end := context.WithCancelCause(context.Background())
	requests, responses := make(chan []int, 4), make(chan []int, 4)
	go func() { end(s.serve(stream, peer, requests, responses)) }()
	var inFlight atomic.Int64
	return pipeline.Conn[int]{
		Send: func(batch []int) error {
			if n := int(inFlight.Add(int64(len(batch)))); s.opts.MaxInFlight > 0 {
				assert.LessOrEqual(s, n, s.opts.MaxInFlight)
			}
			select {
			case requests <- batch:
				return nil
			case <-stream.Done():
				return io.EOF
			}
		},
		Recv: func() (int, error) {
			select {
			case keys := <-responses:
				s.list.AckBatch(keys, peer)
				inFlight.Add(-int64(len(keys)))
				return len(keys), nil
			case <-stream.Done():
				return 0, context.Cause(stream)
			}
		},
		Close: func() error {
			s.open[peer].Add(-1)
			end(nil)
			return nil
		},
	}, nil
}

func (s *simulation) serve(stream context.Context, peer waitlist.PeerID, requests <-chan []int, responses chan<- []int) error {
	for last := 0; ; {
		var batch []int
		select {
		case batch = <-requests:
		case <-stream.Done():
		}
		switch time.Sleep(s.upTo(time.Duration(1+peer%3) * 5 * time.Millisecond)); {
		case stream.Err() != nil, s.fault():
			return errReset
		case s.fault():
			return hang(stream)
		}
		for _, key := range batch {
			assert.Greater(s, key, last, "out of order")
			last = key
			s.store(key, peer)
		}
		if s.fault() {
			return errReset
		}
		select {
		case responses <- batch:
		case <-stream.Done():
		}
	}
}

func (s *simulation) fault() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.start) < faultsEnd && s.random.Float64() < s.rate
}

// upTo returns a positive duration.
func (s *simulation) upTo(d time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return 1 + time.Duration(s.random.Int64N(int64(d)))
}

func (s *simulation) store(key int, peer waitlist.PeerID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stored[key] == nil {
		s.stored[key] = map[waitlist.PeerID]bool{}
	}
	s.stored[key][peer] = true
}

func (s *simulation) copies(key int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.stored[key])
}
