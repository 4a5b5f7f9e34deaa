package waitlistgrpc_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	pb "google.golang.org/grpc/interop/grpc_testing"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

// These tests stream a log whose indexes are byte offsets. A frame to a follower is an offset of
// 8 bytes followed by the bytes from that offset on. A report is an offset alone.

const (
	logLeaderID waitlist.PeerID = 100

	offsetSize = 8
	frameLimit = 32 << 10 // a follower refuses a larger message
	batchLimit = frameLimit - 64
	syncTime   = time.Millisecond // for each frame
)

func encodeOffset(offset int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(offset)) }
func decodeOffset(body []byte) int   { return int(binary.BigEndian.Uint64(body)) }

// logFollower is a host that stores a log, which survives its restarts.
type logFollower struct {
	*host
	t *testing.T

	mu  sync.Mutex
	log []byte
}

func startLogFollowers(t *testing.T, n int) (followers []*logFollower) {
	for range n {
		f := &logFollower{t: t}
		// A fixed window keeps gRPC from widening it, so that a test can state a bound.
		f.host = startHost(t, f.follow, grpc.MaxRecvMsgSize(frameLimit), grpc.StaticStreamWindowSize(2*frameLimit))
		followers = append(followers, f)
	}
	return followers
}

func (f *logFollower) follow(stream serverStream) error {
	for {
		report := &pb.StreamingOutputCallResponse{Payload: &pb.Payload{Body: encodeOffset(len(f.stored()))}}
		if err := stream.Send(report); err != nil {
			return err
		}
		frame, err := stream.Recv()
		if err != nil {
			return err
		}
		time.Sleep(syncTime)
		body := frame.GetPayload().GetBody()
		f.store(decodeOffset(body), body[offsetSize:])
	}
}

// store skips the bytes that an older connection has delivered.
func (f *logFollower) store(offset int, data []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if assert.LessOrEqual(f.t, offset, len(f.log), "a gap") {
		f.log = append(f.log, data[min(len(data), len(f.log)-offset):]...)
	}
}

func (f *logFollower) stored() []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log
}

// restartWith crashes the follower, which comes back with only the first bytes of its log.
func (f *logFollower) restartWith(length int) {
	f.server.Stop()
	time.Sleep(syncTime) // for a handler that is storing a frame
	synctest.Wait()
	f.mu.Lock()
	f.log = bytes.Clone(f.log[:length])
	f.mu.Unlock()
	f.start()
}

// logLeader streams its log to followers, whose ids are their positions. It needs a majority of
// them and itself.
type logLeader struct {
	t         *testing.T
	list      *waitlist.WatermarkList[int]
	followers []*logFollower
	mostAhead atomic.Int64 // bytes that had been sent to a follower but not stored

	mu     sync.Mutex
	log    []byte
	random *rand.ChaCha8
}

// newLogLeader returns a leader with a log of some length, and no RunLog yet.
func newLogLeader(t *testing.T, length int, followers []*logFollower) *logLeader {
	l := &logLeader{t: t, followers: followers, random: rand.NewChaCha8([32]byte{})}
	l.list = waitlist.NewWatermarkList(0, waitlist.Options{Timeout: stallTimeout / 2})
	members := []waitlist.PeerID{logLeaderID}
	for i := range followers {
		members = append(members, waitlist.PeerID(i))
	}
	_, err := l.list.SetQuorum(waitlist.Majority(members...), nil)
	require.NoError(t, err)
	l.append(length)
	return l
}

func startLogLeader(t *testing.T, length int, followers []*logFollower) *logLeader {
	l := newLogLeader(t, length, followers)
	for i := range followers {
		l.runLog(waitlist.PeerID(i))
	}
	return l
}

// runLog starts a RunLog that ends with the test at the latest, and returns a channel for its result.
func (l *logLeader) runLog(peer waitlist.PeerID) <-chan error {
	opts := pipeline.LogOptions{Timeout: stallTimeout, Logger: slog.New(slog.DiscardHandler)}
	result := make(chan error, 1)
	go func() { result <- pipeline.RunLog(l.t.Context(), l.list, peer, l.dialer(l.followers[peer]), opts) }()
	synctest.Wait()
	return result
}

func (l *logLeader) dialer(f *logFollower) func(context.Context) (pipeline.LogConn[int], error) {
	return func(ctx context.Context) (pipeline.LogConn[int], error) {
		stream, hangUp, err := f.dial(ctx)
		return pipeline.LogConn[int]{
			Send: func(after, last int) (int, error) {
				sent := min(last, after+batchLimit)
				if ahead := int64(after - len(f.stored())); ahead > l.mostAhead.Load() {
					l.mostAhead.Store(ahead)
				}
				return sent, stream.Send(withBody(append(encodeOffset(after), l.stored()[after:sent]...)))
			},
			Recv: func() (int, error) {
				report, err := stream.Recv()
				if err != nil {
					return 0, err
				}
				return decodeOffset(report.GetPayload().GetBody()), nil
			},
			Close: hangUp,
		}, err
	}
}

func (l *logLeader) stored() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.log
}

// append adds random bytes to the log, and returns its new end.
func (l *logLeader) append(size int) (end int) {
	entry := make([]byte, size)
	l.mu.Lock()
	_, _ = l.random.Read(entry)
	l.log = append(l.log, entry...)
	end = len(l.log)
	l.list.Appended(end)
	l.mu.Unlock()
	l.list.Ack(end, logLeaderID)
	return end
}

// write appends an entry, which must commit, and must then be on a majority.
func (l *logLeader) write(size int) {
	end := l.append(size)
	_, err := l.list.Wait(context.Background(), end)
	assert.NoError(l.t, err)
	copies := 1
	for _, f := range l.followers {
		if len(f.stored()) >= end {
			copies++
		}
	}
	assert.Greater(l.t, 2*copies, len(l.followers)+1)
}

// underLoad makes 50 writes a second while during runs.
func (l *logLeader) underLoad(size int, during func()) {
	var writes sync.WaitGroup
	defer writes.Wait()
	ctx, stop := context.WithCancel(l.t.Context())
	defer stop()
	writes.Go(func() {
		for ctx.Err() == nil {
			writes.Go(func() { l.write(size) })
			time.Sleep(20 * time.Millisecond)
		}
	})
	during()
}

// shutDown requires that the drain leaves every follower with the leader's log.
func (l *logLeader) shutDown() {
	l.t.Helper()
	require.NoError(l.t, l.list.Shutdown(l.t.Context()))
	time.Sleep(stallTimeout)
	for i, f := range l.followers {
		assert.True(l.t, bytes.Equal(l.stored(), f.stored()), "follower %d has %d of %d bytes", i, len(f.stored()), len(l.stored()))
	}
}

func TestRunLog_CatchesUpThroughFlowControlInFramesOfLimitedSize(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const frames = 200
		followers := startLogFollowers(t, 1)
		start := time.Now()
		l := startLogLeader(t, frames*batchLimit, followers)
		l.write(100)

		assert.Equal(t, (frames+1)*syncTime, time.Since(start), "the follower's disk was idle")
		assert.Greater(t, l.mostAhead.Load(), int64(batchLimit), "Send waited for reports")
		// The window and gRPC's write buffer hold two frames each, and the handler one more.
		assert.LessOrEqual(t, l.mostAhead.Load(), int64(8*frameLimit))
		assert.EqualValues(t, 1, followers[0].streams.Load())
		l.shutDown()
	})
}

func TestRunLog_RollingRestartFailsNoWrite(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		followers := startLogFollowers(t, 2)
		l := startLogLeader(t, 0, followers)
		l.underLoad(1000, func() {
			for _, f := range followers {
				time.Sleep(time.Second)
				_, err := f.shutdown(time.Second)
				assert.NoError(t, err)
				time.Sleep(2 * time.Second)
				f.start()
				time.Sleep(2 * time.Second) // for the leader to find the new server
			}
		})
		l.shutDown()
		for _, f := range followers {
			assert.EqualValues(t, 2, f.streams.Load())
		}
	})
}

func TestRunLog_FrozenFollowerFailsNoWriteAndCatchesUp(t *testing.T) {
	for _, size := range []int{100, 10_000} { // the larger entries fill the window, which blocks Send
		t.Run(fmt.Sprint("size=", size), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				followers := startLogFollowers(t, 2)
				l := startLogLeader(t, 0, followers)
				l.underLoad(size, func() {
					require.NoError(t, pipeline.LogConnErr(l.list, 0))
					followers[0].Freeze()
					time.Sleep(3 * stallTimeout / 2)
					assert.ErrorContains(t, pipeline.LogConnErr(l.list, 0), "no response")
					time.Sleep(2 * stallTimeout)
					assert.ErrorContains(t, pipeline.LogConnErr(l.list, 0), "timed out")
					assert.NoError(t, pipeline.LogConnErr(l.list, 1))

					followers[0].Thaw()
					time.Sleep(3 * time.Second)
					assert.NoError(t, pipeline.LogConnErr(l.list, 0))
				})
				l.shutDown()
			})
		})
	}
}

func TestRunLog_LostTailStopsCountingAndIsSentAgain(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		followers := startLogFollowers(t, 3) // so a commit needs two of them
		l := newLogLeader(t, 1000, followers)
		first := l.runLog(0)
		time.Sleep(time.Second)
		match, _ := l.list.Match(0)
		require.Equal(t, 1000, match)

		followers[0].restartWith(400)
		require.ErrorIs(t, <-first, pipeline.ErrMissingEntries)
		assert.ErrorIs(t, pipeline.LogConnErr(l.list, 0), pipeline.ErrMissingEntries)
		l.runLog(1)
		time.Sleep(time.Second)
		assert.Equal(t, 400, l.list.Watermark())

		l.runLog(0)
		l.write(100)
		assert.NoError(t, pipeline.LogConnErr(l.list, 0))
		l.runLog(2)
		l.shutDown()
	})
}
