package pipeline_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

func TestRun_SendsWithoutWaitingAndResendsWhatIsUnanswered(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.add(1)
		b.start(pipeline.Options{})
		b.add(2, 3)
		require.Equal(b, []int{1, 2, 3}, b.conn().messages())
		b.conn().ack(2)
		b.conn().fail(errReset)
		b.add(4)
		sleep(time.Second)
		assert.Equal(b, []int{1, 3, 4}, b.conn().messages())
	})
}

func TestRun_TwoForOnePeerEachSendEverything(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		other := &bench{T: b.T, list: b.list, result: make(chan error, 1)}
		b.start(pipeline.Options{})
		other.start(pipeline.Options{})
		b.add(1, 2)
		assert.Equal(b, []int{1, 2}, b.conn().messages())
		assert.Equal(b, []int{1, 2}, other.conn().messages())
	})
}

func TestRun_MisusePanics(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		assert.PanicsWithValue(b, "pipeline: dial is nil", func() { _ = pipeline.Run[int](b.Context(), b.list, peer, nil, pipeline.Options{}) })
		assert.PanicsWithValue(b, "pipeline: Options.Timeout is negative: -1ns", func() {
			_ = pipeline.Run(b.Context(), b.list, peer, b.dial, pipeline.Options{Timeout: -1})
		})
		for _, omit := range []func(*pipeline.Conn[int]){
			func(c *pipeline.Conn[int]) { c.Send = nil },
			func(c *pipeline.Conn[int]) { c.Recv = nil },
			func(c *pipeline.Conn[int]) { c.Close = nil },
		} {
			other := &bench{T: b.T, list: b.list}
			assert.PanicsWithValue(b, "pipeline: dial returned a Conn with a nil function", func() {
				_ = pipeline.Run(b.Context(), b.list, peer, func(ctx context.Context) (pipeline.Conn[int], error) {
					c, err := other.dial(ctx)
					omit(&c)
					return c, err
				}, pipeline.Options{})
			})
			assert.Error(b, other.conn().ctx.Err(), "the context of the dial has outlived Run")
		}

		require.NoError(b, b.list.Add(1, waitlist.All(peer), b.ends.Record, waitlist.Message("not an int")))
		b.closeTakes.Store(int64(time.Second))
		assert.Panics(b, func() { _ = pipeline.Run(b.Context(), b.list, peer, b.dial, pipeline.Options{}) })
		assert.Zero(b, b.open.Load(), "Close has outlived Run")
		assert.True(b, b.conn().isClosed())
	})
}

func TestRun_ErrorFromSendOrRecvEndsTheConnection(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		first := b.conn()
		first.blocking.Store(true)
		b.add(1)
		first.fail(errReset)
		require.True(b, first.isClosed())

		sleep(time.Second)
		second := b.conn()
		second.blocking.Store(true)
		b.add(2)
		second.sends <- errReset
		synctest.Wait()
		require.True(b, second.isClosed())
		sleep(time.Second)
		assert.Equal(b, []int{1, 2}, b.conn().messages())
	})
}

func TestRun_RedialsAfterACallbackExitsTheGoroutineOfRecv(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		first := b.conn()
		require.NoError(b, b.list.Add(1, waitlist.All(peer), exitGoroutine, waitlist.Message(1)))
		b.add(2)
		first.ack(1)
		require.True(b, first.isClosed(), "the connection is open without a reader")
		assert.ErrorContains(b, pipeline.ConnErr(b.list, peer), "runtime.Goexit")

		sleep(time.Second)
		assert.Equal(b, []int{2}, b.conn().messages())
		b.conn().ack(2)
		require.NoError(b, b.list.Shutdown(within(time.Second)))
		assert.True(b, b.hasReturned(), "Run must not wait for the response that Recv did not count")
	})
}

func exitGoroutine(waitlist.Outcome[int]) { runtime.Goexit() }

func TestRun_RedialsBackOffWithJitter(t *testing.T) {
	const attempt = time.Second / 2
	for name, fail := range map[string]func(*bench){
		"refused slowly": func(b *bench) {
			b.onDial(func(context.Context) error {
				time.Sleep(attempt)
				return errRefused
			})
		},
		"dropped after a frame": func(b *bench) {
			b.onDial(func(ctx context.Context) error {
				time.AfterFunc(attempt, func() {
					if ctx.Err() == nil {
						c := b.latest()
						c.frames <- frame{}
						c.frames <- frame{err: errReset}
					}
				})
				return nil
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, waitlist.Options{}, func(b *bench) {
				fail(b)
				b.start(pipeline.Options{})
				sleep(time.Minute)
				b.cancel(nil)
				sleep(attempt)
				var waits []time.Duration
				for dials := b.dialTimes(); len(dials) > 1; dials = dials[1:] {
					waits = append(waits, dials[1].Sub(dials[0])-attempt)
				}
				assert.Less(b, waits[0], 50*time.Millisecond)
				late := slices.Sorted(slices.Values(waits[10:]))
				assert.Greater(b, late[0], time.Second/2)
				assert.LessOrEqual(b, late[len(late)-1], time.Second)
				assert.Greater(b, len(slices.Compact(late)), 10, "no jitter")
				assert.Len(b, b.log.take(), 6)
			})
		})
	}
}

func TestRun_BackoffStartsOverAfterAConnectionThatLasted(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.onDial(refuse)
		b.start(pipeline.Options{})
		sleep(time.Minute)
		b.onDial(accept)
		sleep(5 * time.Second)
		b.conn().fail(errReset)
		sleep(50 * time.Millisecond)
		assert.False(b, b.conn().isClosed())
	})
}

func TestRun_TimeoutBoundsADialButNotItsContext(t *testing.T) {
	for name, c := range map[string]struct{ ofList, option, want time.Duration }{
		"short list timeout": {time.Second, 0, 10 * time.Second},
		"long list timeout":  {time.Hour, 0, time.Hour},
		"no list timeout":    {waitlist.Forever, 0, time.Minute},
		"option":             {time.Hour, 2 * time.Second, 2 * time.Second},
		"option and Forever": {waitlist.Forever, 2 * time.Second, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, waitlist.Options{Timeout: c.ofList}, func(b *bench) {
				b.onDial(hang)
				b.start(pipeline.Options{Timeout: c.option})
				b.onDial(accept)
				sleep(c.want)
				require.Len(b, b.dialTimes(), 1)
				sleep(50 * time.Millisecond)
				require.Len(b, b.dialTimes(), 2)
				assert.Contains(b, b.log.take()[0], "dial: timed out after "+c.want.String())

				sleep(3 * c.want)
				assert.NoError(b, b.conn().ctx.Err())
				assert.Len(b, b.dialTimes(), 2)
			})
		})
	}
}

func TestRun_ClosesAConnectionThatArrivesTooLate(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.add(1)
		b.onDial(func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		})
		b.start(pipeline.Options{})
		sleep(timeout)
		assert.True(b, b.conn().isClosed())
		assert.Empty(b, b.conn().messages())
	})
}

func TestRun_OutageFailsNoRequest(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		b.add(1)
		b.onDial(refuse)
		sleep(time.Minute)
		b.add(2)
		assert.Empty(b, b.list.Peers(), "marked as down")

		b.onDial(accept)
		sleep(time.Second)
		b.conn().ack(b.conn().messages()...)
		assert.EqualValues(b, 2, b.list.Stats().Reached)
	})
}

func TestRun_LeavesAPeerDownThatTheCallerHasMarked(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.list.PeerDown(peer, errRefused)
		b.start(pipeline.Options{})
		b.conn().ack()
		sleep(time.Minute)
		assert.Equal(b, []waitlist.PeerStatus{{Peer: peer, Down: errRefused}}, b.list.Peers())
	})
}

func TestRun_ReturnsTheCauseOfItsContext(t *testing.T) {
	for name, connect := range map[string]func(context.Context) error{"dialing": hang, "backing off": refuse, "connected": accept} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, waitlist.Options{}, func(b *bench) {
				b.onDial(connect)
				b.start(pipeline.Options{})
				b.log.take()
				b.cancel(errReset)
				require.True(b, b.hasReturned())
				assert.Equal(b, errReset, <-b.result)
				assert.Empty(b, b.log.take())
			})
		})
	}
}

func TestRun_NoCallOutlivesIt(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		release := make(chan struct{})
		require.NoError(b, b.list.Add(1, waitlist.All(peer), func(waitlist.Outcome[int]) { <-release }, waitlist.Message(1)))
		b.conn().ack(1)
		b.cancel(nil)
		require.False(b, b.hasReturned(), "Recv is still in the callback")
		close(release)
		assert.Equal(b, context.Canceled, <-b.result)
	})
}

func TestRun_WaitsForASlowClose(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.closeTakes.Store(int64(time.Minute))
		b.start(pipeline.Options{})
		b.conn().fail(errReset)
		sleep(time.Minute + time.Second)
		require.Len(b, b.dialTimes(), 2)
		b.cancel(nil)
		<-b.result
		assert.Zero(b, b.open.Load())
	})
}

func TestRun_StopsReadingAConnectionThatItHasClosed(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		ctx, cancel := context.WithCancel(b.Context())
		reads := 0
		_ = pipeline.Run(ctx, b.list, peer, func(ctx context.Context) (pipeline.Conn[int], error) {
			c, err := b.dial(ctx)
			c.Recv = func() (int, error) { // it has frames in a buffer
				cancel()
				if reads++; reads == 100 {
					return 0, errReset
				}
				return 0, nil
			}
			return c, err
		}, pipeline.Options{})
		assert.Equal(b, 1, reads)
	})
}

// Each Send adds one message, so that the loop never blocks, and makes a caller ready that adds another. On one processor,
// that caller runs before the next batch only if Run yields.
func TestRun_YieldsSoThatReadyCallersFillTheNextBatch(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	inBubble(t, waitlist.Options{}, func(b *bench) {
		const batches = 200
		var lastKey atomic.Int64
		add := func() {
			assert.NoError(b, b.list.Add(int(lastKey.Add(1)), waitlist.All(peer), b.ends.Record, waitlist.Message(0)))
		}
		add()
		ctx, cancel := context.WithCancel(b.Context())
		sent, filled := 0, 0
		_ = pipeline.Run(ctx, b.list, peer, func(ctx context.Context) (pipeline.Conn[int], error) {
			c, err := b.dial(ctx)
			c.Send = func(batch []int) error {
				if sent++; sent == batches {
					cancel()
				}
				filled += min(len(batch)-1, 1)
				add()
				go add()
				return nil
			}
			return c, err
		}, pipeline.Options{})
		synctest.Wait()
		assert.Greater(b, filled, batches/2)
	})
}

func TestRun_ReadsRemainingResponsesAfterANetworkErrorInSend(t *testing.T) {
	for _, broken := range []error{&net.OpError{Op: "write", Net: "tcp", Err: errReset}, io.ErrClosedPipe} {
		inBubble(t, waitlist.Options{}, func(b *bench) {
			b.start(pipeline.Options{})
			b.add(1, 2, 3, 4, 5)
			c := b.conn()
			c.blocking.Store(true)
			b.add(6)
			c.sends <- broken
			for key := 1; key <= 5; key++ {
				sleep(200 * time.Millisecond) // as if callbacks were slow
				require.False(b, c.isClosed())
				c.ack(key)
			}
			c.fail(errors.New("disk full"))
			assert.EqualValues(b, 5, b.list.Stats().Reached)
			assert.Contains(b, b.log.take()[0], "disk full")
		})
	}
}

func TestRun_HeartbeatsDoNotKeepAConnectionThatCannotSend(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		c := b.conn()
		c.blocking.Store(true)
		b.add(1)
		c.sends <- io.ErrClosedPipe
		for beats := 0; !c.isClosed(); beats++ {
			require.Less(b, beats, 10)
			c.ack()
			sleep(100 * time.Millisecond)
		}
	})
}

func TestOptions_NegativeLimitsPanic(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		for text, opts := range map[string]pipeline.Options{
			"MaxInFlight is negative: -1":    {MaxInFlight: -1},
			"MaxQueueTime is negative: -1ns": {MaxQueueTime: -1},
			"Deadline is negative: -1ns":     {Deadline: -1},
		} {
			assert.PanicsWithValue(b, "pipeline: Options."+text, func() { _ = pipeline.Run(b.Context(), b.list, peer, b.dial, opts) })
		}
	})
}

// The transport breaks the connection at a batch of over 32 KiB, as a WebSocket may.
func TestRun_BurstOfSmallMessagesNeedsMaxBatchBytesWithinTheTransportsLimit(t *testing.T) {
	const limit, size, writes = 32 << 10, 1 << 10, 64
	for maxBatchBytes, succeeded := range map[int]int64{0: 0, limit: writes} {
		inNode(t, waitlist.Options{MaxBatchBytes: maxBatchBytes}, pipeline.Options{}, func(n *node) {
			count := func(out waitlist.Outcome[int]) {
				if out.Err == nil {
					n.succeeded.Add(1)
				}
			}
			for key := range writes {
				require.NoError(n, n.list.Add(key, waitlist.All(1), count, waitlist.SizedMessage(key, size)))
			}
			n.peers.Start(1, func(ctx context.Context) (pipeline.Conn[int], error) {
				batches := make(chan []int, writes)
				return pipeline.Conn[int]{
					Send: func(batch []int) error {
						if len(batch)*size > limit {
							return errReset
						}
						batches <- batch
						return nil
					},
					Recv: func() (int, error) {
						select {
						case batch := <-batches:
							n.list.AckBatch(batch, 1)
							return len(batch), nil
						case <-ctx.Done():
							return 0, ctx.Err()
						}
					},
					Close: func() error { return nil },
				}, nil
			})
			sleep(2 * timeout)
			assert.Equal(n, succeeded, n.succeeded.Load(), "with MaxBatchBytes %d", maxBatchBytes)
		})
	}
}

// The peer dies within its last line, which the examples of Peers and RunLog then read.
func TestRecv_OfTheExamplesCountsNoCutLine(t *testing.T) {
	dying := func(sent string) net.Conn {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			io.WriteString(far, sent)
		}()
		return near
	}
	conn := dying("orders/fra") // of "orders/fra2\n"
	require.ErrorIs(t, checkGreeting(t.Context(), conn, newLineScanner(conn), "orders/fra"), io.EOF)

	conn = dying("orders/fra\n7\n1") // of "12\n"
	in := newLineScanner(conn)
	require.NoError(t, checkGreeting(t.Context(), conn, in, "orders/fra"))
	var acks []string
	for in.Scan() {
		acks = append(acks, in.Text())
	}
	require.Equal(t, []string{"7"}, acks)

	_, err := readReport(bufio.NewReader(dying("1")))
	require.ErrorIs(t, err, io.EOF)
}
