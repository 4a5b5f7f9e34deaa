package pipeline_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/breaker"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/pipeline"
)

func within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	context.AfterFunc(ctx, cancel)
	return ctx
}

func (n *node) startDisk(id waitlist.PeerID, perCall, perMessage time.Duration) *disk {
	d := &disk{node: n, id: id, perCall: perCall, perMessage: perMessage}
	n.peers.Start(id, pipeline.Local(d.store))
	synctest.Wait()
	return d
}

func (n *node) write(quorum waitlist.Quorum, writes int, opts ...waitlist.AddOption) {
	for range writes {
		n.lastKey++
		require.NoError(n, n.list.Add(n.lastKey, quorum, func(out waitlist.Outcome[int]) {
			if out.Err == nil {
				n.succeeded.Add(1)
			}
		}, append(opts, waitlist.Message(n.lastKey))...))
	}
	synctest.Wait()
}

// inBackground starts a call, and returns the channel for its result.
func inBackground(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	synctest.Wait()
	return result
}

func (n *node) retire(peer waitlist.PeerID) <-chan error {
	return inBackground(func() error { return n.peers.Retire(n.Context(), peer) })
}

// ignoreContext stalls a store until release is closed.
func ignoreContext(release <-chan struct{}) func(context.Context, []int) error {
	return func(context.Context, []int) error {
		<-release
		return errDisk
	}
}

func TestPeers_MisusePanics(t *testing.T) {
	l := waitlist.New[int](waitlist.Options{})
	assert.PanicsWithValue(t, "pipeline: Options.MaxInFlight is negative: -1", func() { pipeline.NewPeers[int](l, pipeline.Options{MaxInFlight: -1}) })
	assert.PanicsWithValue(t, "pipeline: dial is nil", func() { pipeline.NewPeers[int](l, pipeline.Options{}).Start(1, nil) })
}

func TestStart_MovesAPeerOnceItsOldRunHasReturned(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		release := make(chan struct{})
		n.startDisk(1, 0, 0).inject(ignoreContext(release))
		n.write(waitlist.All(1), 3)
		skipped, moved := n.startDisk(1, 0, 0), n.startDisk(1, 0, 0)
		require.Empty(n, moved.calls())
		assert.ErrorContains(n, n.peers.Ready(waitlist.All(1)), "its earlier Run has yet to return")
		close(release)
		assert.Equal(n, upTo(3), moved.stored())
		assert.Empty(n, skipped.calls())
		assert.Empty(n, n.log.take())
	})
}

// Close ends only the sending direction, as on a stream of yamux or QUIC, and the peer is frozen.
func TestPeers_CloseThatLeavesRecvBlockedHoldsUpAMoveRetireAndShutdown(t *testing.T) {
	// Only a stall that comes before the move is logged.
	for movedAfter, warnings := range map[time.Duration]int{0: 0, 2 * timeout: 1} {
		inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
			thaw := make(chan struct{})
			defer close(thaw)
			n.peers.Start(1, func(context.Context) (pipeline.Conn[int], error) {
				return pipeline.Conn[int]{
					Send:  func([]int) error { return nil },
					Recv:  func() (int, error) { <-thaw; return 0, errReset },
					Close: func() error { return nil },
				}, nil
			})
			n.write(waitlist.All(1), 1)
			sleep(movedAfter)
			moved := n.startDisk(1, 0, 0)
			sleep(time.Minute)
			assert.Empty(n, moved.calls())
			assert.Len(n, n.log.take(), warnings)
			assert.ErrorContains(n, n.peers.Retire(within(time.Minute), 1), "its Run has not returned")
			assert.ErrorIs(n, n.peers.Shutdown(within(time.Minute)), context.DeadlineExceeded)
		})
	}
}

func TestStart_MustFollowASetQuorumThatAddsThePeer(t *testing.T) {
	for _, startsAgain := range []bool{false, true} {
		inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
			n.write(waitlist.All(1), 1)
			joiner := n.startDisk(2, 0, 0)
			_, err := n.list.SetQuorum(n.lastKey, waitlist.All(2))
			require.NoError(n, err)
			if startsAgain {
				n.peers.Start(2, pipeline.Local(joiner.store))
			}
			sleep(time.Minute)
			assert.Equal(n, startsAgain, n.succeeded.Load() == 1, "whether the write has succeeded")
		})
	}
}

func TestStart_WorksUntilTheListIsDone(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		n.write(waitlist.All(1), 1)
		stopped := inBackground(func() error { return n.peers.Shutdown(n.Context()) })
		n.startDisk(1, 0, 0)
		require.NoError(n, <-stopped)
		assert.EqualValues(n, 1, n.succeeded.Load())
		assert.Empty(n, n.startDisk(2, 0, 0).calls())
	})
}

func TestStart_DoesNotCutTheDrainShort(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		slow := n.startDisk(1, time.Second, 0)
		n.write(waitlist.All(1), 1)
		n.list.Complete(1, nil)
		stopped := inBackground(func() error { return n.peers.Shutdown(n.Context()) })
		n.startDisk(1, 0, 0)
		require.NoError(n, <-stopped)
		assert.Equal(n, []int{1}, slow.stored())
	})
}

func TestPeers_CallbackMayCallStartAndReady(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		n.startDisk(1, 0, 0)
		moved := &disk{node: n, id: 1}
		require.NoError(n, n.list.Add(0, waitlist.All(1), func(waitlist.Outcome[int]) {
			assert.NoError(n, n.peers.Ready(waitlist.All(1)))
			n.peers.Start(1, pipeline.Local(moved.store))
		}, waitlist.Message(0)))
		synctest.Wait()
		n.write(waitlist.All(1), 1)
		assert.Equal(n, []int{1}, moved.stored())
	})
}

func TestRetire_WaitsForEarlierRequestsAndThenForgetsThePeer(t *testing.T) {
	inNode(t, waitlist.Options{TrackPeers: true, Timeout: time.Minute}, pipeline.Options{}, func(n *node) {
		n.startDisk(1, 0, 5*time.Second)
		n.write(waitlist.All(1), 3, waitlist.Retain(time.Hour))
		retired := n.retire(1)
		sleep(15*time.Second - 1)
		require.Empty(n, retired)
		require.NoError(n, <-retired)
		assert.EqualValues(n, 3, n.succeeded.Load())
		assert.Empty(n, page(n.T, n.list))
		assert.NoError(n, n.peers.Retire(n.Context(), 1), "repeated")
		assert.NoError(n, n.peers.Retire(n.Context(), 2), "never started")
	})
}

func TestRetire_IsNotFooledByABusyListThatIsOftenEmpty(t *testing.T) {
	for _, fails := range []bool{false, true} {
		inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
			n.startDisk(1, time.Millisecond, 0)
			ctx := within(5 * time.Second)
			retired := inBackground(func() error { return n.peers.Retire(ctx, 1) })
			for range 20 {
				n.write(waitlist.All(1), 1)
				if fails {
					n.list.Fail(n.lastKey, nil)
				}
				sleep(310 * time.Millisecond)
			}
			err := <-retired
			assert.ErrorIs(n, err, context.DeadlineExceeded)
			assert.ErrorContains(n, err, "peer n1 is not retired")
			assert.NoError(n, pipeline.ConnErr(n.list, 1), "its Run goes on")
		})
	}
}

func TestRetire_PeerDownShortensTheWaitForADeadPeer(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		n.startDisk(1, 0, 0)
		n.startDisk(2, 0, 0)
		n.startDisk(3, 0, 0).inject(failAlways)
		n.write(n.quorum, 1, waitlist.OnSettled(time.Hour, func(waitlist.Tally) {}))
		retired := n.retire(3)
		sleep(time.Minute)
		require.Empty(n, retired, "the write is settling")
		n.list.PeerDown(3, errDisk)
		sleep(3 * time.Second)
		require.Len(n, retired, 1)
		assert.NoError(n, <-retired)
		assert.Empty(n, n.list.Peers())
	})
}

func TestRetire_OfADeadPeerFailsARequestThatNeedsItUnlessItGetsANewQuorum(t *testing.T) {
	for _, setsQuorum := range []bool{false, true} {
		inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
			n.startDisk(1, 0, 0)
			n.startDisk(2, 0, 0).inject(failAlways)
			n.write(waitlist.All(1, 2), 1)
			if setsQuorum {
				_, err := n.list.SetQuorum(n.lastKey, waitlist.All(1))
				require.NoError(n, err)
			}
			require.NoError(n, <-n.retire(2))
			assert.Equal(n, setsQuorum, n.succeeded.Load() == 1, "whether the write has succeeded")
		})
	}
}

func TestRetire_FailsIfThePeerIsStartedAgain(t *testing.T) {
	for name, after := range map[string]time.Duration{"while it waits for requests": 0, "while it waits for the Run": time.Minute} {
		t.Run(name, func(t *testing.T) {
			inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
				release := make(chan struct{})
				n.startDisk(1, 0, 0).inject(ignoreContext(release))
				n.write(waitlist.All(1), 1)
				retired := n.retire(1)
				sleep(after)
				n.startDisk(1, 0, 0)
				close(release)
				assert.ErrorContains(n, <-retired, "started again")
				synctest.Wait()
				assert.NoError(n, n.peers.Ready(waitlist.All(1)))
			})
		})
	}
}

func TestRetire_StopsWaitingForRequestsIfThePeerIsStarted(t *testing.T) {
	inNode(t, waitlist.Options{Timeout: time.Hour}, pipeline.Options{}, func(n *node) {
		n.write(waitlist.All(1, 2), 1)
		retired := inBackground(func() error { return n.peers.Retire(within(time.Minute), 1) })
		n.peers.Start(1, pipeline.Local(failAlways))
		assert.ErrorContains(n, <-retired, "started again")
	})
}

func TestRetire_FailsAsSoonAsItsContextEnds(t *testing.T) {
	for want, limit := range map[string]time.Duration{"requests may still name it": ms, "its Run has not returned": time.Minute} {
		inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
			n.peers.Start(1, pipeline.Local(ignoreContext(n.Context().Done())))
			start := time.Now()
			err := n.peers.Retire(within(limit), 1)
			assert.ErrorIs(n, err, context.DeadlineExceeded)
			assert.ErrorContains(n, err, want)
			assert.Equal(n, limit, time.Since(start))
		})
	}
}

func TestRetire_ConcurrentCallsBothSucceed(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		n.startDisk(1, 0, 0)
		first, second := n.retire(1), n.retire(1)
		assert.NoError(n, errors.Join(<-first, <-second))
	})
}

func TestReady_NeedsAQuorumOfMembersThatWork(t *testing.T) {
	const working, failed, down, unstarted waitlist.PeerID = 1, 2, 3, 4
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		n.startDisk(working, 0, 0)
		n.startDisk(down, 0, 0)
		n.list.PeerDown(down, errRefused)
		n.peers.Start(failed, pipeline.Local(failAlways))
		synctest.Wait()
		assert.NoError(n, n.peers.Ready(waitlist.AtLeast(1, working, failed, down)))
		assert.NoError(n, n.peers.Ready(waitlist.Answered(waitlist.All(working, down))))
		assert.ErrorIs(n, n.peers.Ready(waitlist.Answered(waitlist.All(working, failed))), errDisk)
		assert.ErrorIs(n, n.peers.Ready(waitlist.Answered(waitlist.All(down))), errRefused, "nobody works")

		err := n.peers.Ready(waitlist.AtLeast(2, working, failed, down, unstarted))
		for _, cause := range []error{waitlist.ErrUnreachable, errDisk, errRefused} {
			assert.ErrorIs(n, err, cause)
		}
		assert.EqualError(n, err, `waitlist: quorum is unreachable
pipeline: peer n2 has no working connection: dial: store: disk has failed
pipeline: peer n3 is down: connection refused
pipeline: peer n4 has no working connection: it has no Run`)
		assert.ErrorIs(n, n.peers.Ready(waitlist.Majority()), waitlist.ErrInvalidQuorum)

		n.write(waitlist.All(unstarted), 1)
		inBackground(func() error { return n.peers.Shutdown(n.Context()) })
		assert.ErrorIs(n, n.peers.Ready(waitlist.All(working)), waitlist.ErrClosed)
	})
}

func TestReady_QuotesOnlyTheStartOfALongReason(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		ready := func() error { return n.peers.Ready(waitlist.All(1, 2)) }
		breaker.CheckNoChain(n, n.list, []waitlist.PeerID{1, 2}, ready)

		long := errors.New(strings.Repeat("€", 1<<10))
		n.list.PeerDown(1, long)
		assert.ErrorIs(n, ready(), long)
		assert.ErrorContains(n, ready(), "peer n1 is down: "+strings.Repeat("€", 1<<10/3)+"…\n")
	})
}

func TestReady_FailsWhileThePeersDisksStallBehindHandshakes(t *testing.T) {
	opts := pipeline.Options{MaxInFlight: 10, MaxQueueTime: 100 * time.Millisecond}
	inNode(t, waitlist.Options{Timeout: time.Second}, opts, func(n *node) {
		n.startDisk(1, 0, 0)
		stalled := []*disk{n.startDisk(2, 0, 0), n.startDisk(3, 0, 0)}
		for _, d := range stalled {
			d.inject(stallOnWrites)
		}
		n.offer(50, 12*time.Second)
		for range quick.FullOrShort(600, 10) {
			n.offer(50, 100*time.Millisecond)
			_ = n.list.Add(-n.lastKey, n.quorum, func(waitlist.Outcome[int]) {}, waitlist.Message(0))
			synctest.Wait()
			require.ErrorIs(n, n.peers.Ready(n.quorum), waitlist.ErrUnreachable)
		}
		sleep(15 * time.Second)
		require.NoError(n, n.peers.Ready(n.quorum), "without traffic, the stalled peers owe nothing")
		require.NoError(n, pipeline.ConnErr(n.list, 2))
	})
}

func TestReady_PeerThatHasReturnedWorksFromItsFirstResponse(t *testing.T) {
	inNode(t, waitlist.Options{Timeout: time.Minute}, pipeline.Options{}, func(n *node) {
		d := n.startDisk(1, 0, 10*time.Millisecond)
		d.inject(failAlways)
		n.write(waitlist.All(1), 1000)
		sleep(20 * time.Second)
		d.repair()
		for start := time.Now(); n.succeeded.Load() == 0; {
			require.Less(n, time.Since(start), time.Minute)
			sleep(5 * time.Millisecond)
		}
		assert.NoError(n, n.peers.Ready(waitlist.All(1)))
	})
}

func TestReady_NoticesAStallAfterTenSecondsDespiteALongTimeout(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{Timeout: time.Hour}, func(n *node) {
		n.startDisk(1, 0, 0).inject(stallOnWrites)
		n.write(waitlist.All(1), 1)
		sleep(9 * time.Second)
		require.NoError(n, n.peers.Ready(waitlist.All(1)))
		sleep(3 * time.Second)
		assert.ErrorIs(n, n.peers.Ready(waitlist.All(1)), waitlist.ErrUnreachable)
		assert.NoError(n, pipeline.ConnErr(n.list, 1), "the connection is still open")
	})
}

func TestReady_PeerThatNacksEverythingWorks(t *testing.T) {
	inNode(t, waitlist.Options{}, paced, func(n *node) {
		n.peers.Start(1, pipeline.Local(func(_ context.Context, batch []int) error {
			for _, key := range batch {
				n.list.Nack(key, 1, errDisk)
			}
			return nil
		}))
		for range 20 {
			n.write(waitlist.All(1), 10)
			sleep(time.Second)
			require.NoError(n, n.peers.Ready(waitlist.All(1)))
		}
	})
}

func TestReady_PeerThatLagsWorks(t *testing.T) {
	opts := pipeline.Options{MaxInFlight: 10, MaxQueueTime: 100 * time.Millisecond}
	inNode(t, waitlist.Options{}, opts, func(n *node) {
		n.startDisk(1, 0, 20*time.Millisecond)
		n.quorum = waitlist.All(1)
		for range 30 {
			require.Positive(n, n.offer(200, time.Second).rejected)
			require.NoError(n, n.peers.Ready(n.quorum))
		}
	})
}

func TestPeersShutdown_WaitsForCallbacksAndASlowerPeer(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		n.startDisk(1, 0, 0)
		slow := n.startDisk(2, 0, 100*time.Millisecond)
		n.write(waitlist.AtLeast(1, 1, 2), 20)
		release := make(chan struct{})
		require.NoError(n, n.list.Add(0, waitlist.External(), func(waitlist.Outcome[int]) { <-release }))
		go n.list.Complete(0, nil)
		stopped := inBackground(func() error { return n.peers.Shutdown(n.Context()) })
		sleep(time.Second)
		close(release)
		require.NoError(n, <-stopped)
		assert.Equal(n, upTo(20), slow.stored())
	})
}

func TestPeersShutdown_DeadlineCancelsTheRunsAndASecondCallWaitsForThem(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		release := make(chan struct{})
		n.startDisk(1, time.Second/2, 0) // owes a response at first, but gives it in time
		n.startDisk(2, 0, 0).inject(ignoreContext(release))
		n.startDisk(3, 0, 0).inject(stallOnWrites)
		n.write(waitlist.AtLeast(1, 1, 2, 3), 1)
		n.list.Complete(1, nil)
		ctx, cancel := context.WithTimeoutCause(n.Context(), time.Second, errReset)
		defer cancel()
		err := n.peers.Shutdown(ctx)
		assert.ErrorIs(n, err, context.DeadlineExceeded)
		assert.ErrorIs(n, err, errReset)
		assert.ErrorContains(n, err, "the Runs of n2, n3:")

		stopped := inBackground(func() error { return n.peers.Shutdown(n.Context()) })
		require.Empty(n, stopped, "a store has not returned")
		close(release)
		synctest.Wait()
		require.Len(n, stopped, 1)
		assert.NoError(n, <-stopped)
		assert.NoError(n, n.peers.Shutdown(ctx), "nothing is left to wait for")
	})
}

func TestPeersShutdown_IsNotNilWhileACallbackRuns(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		release := make(chan struct{})
		defer close(release)
		require.NoError(n, n.list.Add(0, waitlist.External(), func(waitlist.Outcome[int]) { <-release }))
		go n.list.Complete(0, nil)
		n.startDisk(2, 0, 0)
		require.NoError(n, <-n.retire(2))
		n.write(waitlist.All(3), 1)
		assert.ErrorContains(n, n.peers.Shutdown(within(time.Second)), "gave back 1 parked")
		n.startDisk(1, 0, 0)
		err := n.peers.Shutdown(within(time.Second))
		assert.ErrorIs(n, err, context.DeadlineExceeded)
		assert.EqualError(n, err, "pipeline: shutdown: callbacks are still running: context deadline exceeded",
			"neither an idle peer nor a retired one is to blame")
		ctx, cancel := context.WithCancelCause(n.Context())
		cancel(errReset)
		assert.ErrorIs(n, n.peers.Shutdown(ctx), context.Canceled, "the cause of ctx must not hide its error")
	})
}

func TestReady_DirectlyAfterStartBlamesTheFirstDial(t *testing.T) {
	inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
		n.peers.Start(1, pipeline.Local(func(ctx context.Context, _ []int) error { return hang(ctx) }))
		assert.ErrorContains(n, n.peers.Ready(waitlist.All(1)), "the first dial has not returned")
		assert.ErrorContains(n, pipeline.ConnErr(n.list, 1), "the first dial has not returned")
	})
}

func TestPeersShutdown_DoesNotNameHealthyPeersWhenTheListRunsOutOfTime(t *testing.T) {
	for name, store := range map[string]func(context.Context, []int) error{
		"dead":        failAlways,
		"frozen":      stallOnWrites,
		"unreachable": func(ctx context.Context, _ []int) error { return hang(ctx) },
	} {
		for _, quorum := range []waitlist.Quorum{waitlist.All(1, 2, 3), waitlist.Majority(1, 2, 3)} {
			inNode(t, waitlist.Options{}, pipeline.Options{}, func(n *node) {
				n.startDisk(1, 0, 0)
				n.peers.Start(2, pipeline.Local(store))
				n.startDisk(3, 0, 0)
				n.write(quorum, 1, waitlist.OnSettled(time.Minute, func(waitlist.Tally) {}))
				// If the write has succeeded, all Runs may happen to return before Shutdown looks.
				if err := n.peers.Shutdown(within(time.Second)); err != nil || n.succeeded.Load() == 0 {
					assert.ErrorContains(n, err, "the Runs of n2:", name)
					assert.ErrorIs(n, err, context.DeadlineExceeded, name)
				}
			})
		}
	}
}
