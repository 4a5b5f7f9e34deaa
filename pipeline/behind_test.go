package pipeline_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

const queueTime = 800 * time.Millisecond

var shedding = pipeline.Options{MaxInFlight: 2, MaxQueueTime: queueTime}

// try returns the error of adding a request with a message. It leaves nothing parked.
func (b *bench) try(quorum waitlist.Quorum) error {
	_, err := b.list.Wait(b.Context(), -1, quorum, func() error { return errReset }, waitlist.Message(-1))
	if errors.Is(err, waitlist.ErrNotParked) {
		return err
	}
	return nil
}

// isBehind must be called only while the window is full or Send blocks, since it could send a message otherwise.
func (b *bench) isBehind() bool { return b.try(waitlist.All(peer)) != nil }

// fallBehind starts a Run whose window has 1 and 2, and which is behind by 3, 4 and 5.
func (b *bench) fallBehind() *conn {
	b.start(shedding)
	b.add(1, 2, 3, 4, 5)
	sleep(queueTime * 5 / 4)
	require.True(b, b.isBehind())
	return b.conn()
}

// alsoRun starts another Run on the list, whose connections never respond.
func (b *bench) alsoRun(to waitlist.PeerID, connect func(context.Context) error, opts pipeline.Options) {
	other := &bench{T: b.T, list: b.list}
	other.onDial(connect)
	opts.Logger = slog.New(slog.DiscardHandler)
	go func() { _ = pipeline.Run(b.Context(), b.list, to, other.dial, opts) }()
	synctest.Wait()
}

func TestBehind_BeginsAtMaxQueueTimeAndEndsWhenTheBacklogIsSent(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(shedding)
		sleep(time.Minute + queueTime/3)
		b.add(1, 2, 3, 4, 5)
		sleep(queueTime - 1)
		require.False(b, b.isBehind())
		sleep(queueTime / 4)
		require.True(b, b.isBehind())
		b.conn().ack(1, 2)
		require.True(b, b.isBehind(), "5 is left")
		b.conn().ack(3)
		assert.False(b, b.isBehind(), "although the window is full")
		assert.Equal(b, []int{1, 2, 3, 4, 5}, b.conn().messages())
	})
}

func TestBehind_ByASendThatBlocks(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{MaxQueueTime: queueTime})
		c := b.conn()
		c.blocking.Store(true)
		b.add(1)
		b.add(2)
		sleep(2 * queueTime)
		require.True(b, b.isBehind())
		c.sends <- nil
		synctest.Wait()
		assert.False(b, b.isBehind())
	})
}

func TestBehind_NeedsAMessageThatStillWaits(t *testing.T) {
	for name, prepare := range map[string]func(*bench){
		"a full window and slow responses": func(b *bench) { b.start(shedding); b.add(1, 2) },
		"a queued request has failed":      func(b *bench) { b.start(shedding); b.add(1, 2, 3); b.list.Fail(3, nil) },
		"a request to resend has ended":    func(b *bench) { b.add(1, 2, 3); b.start(shedding); b.list.Complete(3, nil) },
		"no limit":                         func(b *bench) { b.start(pipeline.Options{MaxInFlight: 1}); b.add(1, 2) },
		"Forever": func(b *bench) {
			b.start(pipeline.Options{MaxInFlight: 1, MaxQueueTime: waitlist.Forever})
			b.add(1, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, waitlist.Options{}, func(b *bench) {
				prepare(b)
				sleep(timeout / 2)
				assert.False(b, b.isBehind())
			})
		})
	}
}

func TestBehind_CountsOnlyTheTimeOnThisConnection(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.fallBehind().fail(errReset)
		require.False(b, b.isBehind(), "there is no connection")
		sleep(queueTime - 1)
		require.False(b, b.isBehind())
		sleep(queueTime / 2)
		assert.True(b, b.isBehind())
	})
}

func TestBehind_AnOverflowDoesNotMakeMessagesOlder(t *testing.T) {
	inBubble(t, waitlist.Options{MaxBacklog: 3}, func(b *bench) {
		b.start(shedding)
		b.add(1, 2)
		require.NoError(b, b.list.Add(100, waitlist.All(peer+1), b.ends.Record, waitlist.Message(100)))
		sleep(2 * queueTime)
		b.add(3, 4, 5, 6)
		sleep(queueTime - 1)
		require.False(b, b.isBehind())
		sleep(queueTime / 4)
		assert.True(b, b.isBehind())
	})
}

func TestBehind_PauseOfThisProcessDoesNotCount(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		resume, opts := make(pauser), shedding
		opts.Logger = slog.New(slog.NewTextHandler(resume, nil))
		b.start(opts)
		b.conn().fail(errReset)
		sleep(2 * time.Second)
		b.add(1, 2, 3)
		sleep(time.Hour)
		close(resume)
		sleep(queueTime / 2)
		require.False(b, b.isBehind())
		sleep(queueTime)
		assert.True(b, b.isBehind())
	})
}

func TestBehind_SkipsOnlyWritesThatHaveSucceededAndSettled(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(shedding)
		b.add(1, 2, 3, 4)
		settles := waitlist.OnSettled(time.Hour, func(waitlist.Tally) {})
		require.NoError(b, b.list.Add(5, waitlist.All(peer), b.ends.Record, waitlist.Message(5), settles))
		b.list.Complete(3, nil)
		b.list.Complete(5, nil)
		sleep(2 * queueTime)
		b.conn().ack(1, 2)
		assert.Equal(b, []int{1, 2, 4, 5}, b.conn().messages())
	})
}

func TestBehind_RejectionNamesThePeersAndSparesJoins(t *testing.T) {
	names := waitlist.Options{PeerName: func(id waitlist.PeerID) string { return map[waitlist.PeerID]string{peer: "fra", 8: "lon"}[id] }}
	inBubble(t, names, func(b *bench) {
		b.alsoRun(8, accept, shedding)
		for key := 11; key <= 13; key++ {
			require.NoError(b, b.list.Add(key, waitlist.All(8), b.ends.Record, waitlist.Message(key)))
		}
		b.fallBehind()
		err := b.list.Add(6, waitlist.Majority(1, peer, 8), b.ends.Record, waitlist.Message(6))
		assert.ErrorIs(b, err, waitlist.ErrNotParked)
		assert.ErrorIs(b, err, waitlist.ErrFull)
		assert.EqualError(b, err, "waitlist: not parked: the quorum needs peers that are behind: fra, lon")

		assert.ErrorIs(b, b.list.Add(5, waitlist.All(peer), b.ends.Record, waitlist.Message(5)), waitlist.ErrDuplicateKey)
		assert.NoError(b, b.list.Join(5, b.ends.Record))
		_, err = b.list.AddOrJoin(5, waitlist.All(peer), b.ends.Record, waitlist.Message(5))
		assert.NoError(b, err)
		assert.NoError(b, b.list.Add(7, waitlist.All(peer), b.ends.Record), "it has no message")
	})
}

func TestBehind_RejectsOnlyWhatTheOthersCannotServe(t *testing.T) {
	const local, healthy, away, down, behindAndDown waitlist.PeerID = 1, 2, 3, 4, 5
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.alsoRun(healthy, accept, pipeline.Options{})
		b.alsoRun(away, refuse, shedding)
		b.alsoRun(behindAndDown, accept, shedding)
		for key := 11; key <= 13; key++ {
			require.NoError(b, b.list.Add(key, waitlist.Majority(local, healthy, behindAndDown), b.ends.Record, waitlist.Message(key)))
		}
		b.fallBehind()
		b.list.PeerDown(down, errRefused)
		b.list.PeerDown(behindAndDown, errRefused)
		for _, quorum := range []waitlist.Quorum{
			waitlist.Majority(local, healthy, peer),
			waitlist.All(local, healthy),
			waitlist.Majority(local, away, down),
			waitlist.Majority(local, away, behindAndDown),
			waitlist.Answered(waitlist.Majority(local, down, peer)),
			waitlist.External(),
		} {
			assert.NoError(b, b.try(quorum), "%v", quorum)
		}
		for _, quorum := range []waitlist.Quorum{
			waitlist.All(local, healthy, peer),
			waitlist.Majority(local, away, peer),
			waitlist.Majority(healthy, down, peer),
			waitlist.Answered(waitlist.Majority(local, away, peer)),
		} {
			assert.ErrorIs(b, b.try(quorum), waitlist.ErrFull, "%v", quorum)
		}
		assert.ErrorIs(b, b.try(waitlist.All(down, peer)), waitlist.ErrUnreachable)
	})
}

func TestBehind_DisconnectedPeerWithUnlimitedQueueTimeIsUnavailable(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.alsoRun(1, refuse, pipeline.Options{MaxQueueTime: waitlist.Forever})
		b.fallBehind()
		assert.ErrorIs(b, b.try(waitlist.AtLeast(1, 1, peer)), waitlist.ErrFull)
	})
}

func TestBehind_PeerWhoseRunHasReturnedHelpsAgain(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		const other waitlist.PeerID = 2
		ctx, cancel := context.WithCancel(b.Context())
		dead := &bench{T: b.T, list: b.list}
		dead.onDial(hang)
		go func() { _ = pipeline.Run(ctx, b.list, other, dead.dial, shedding) }()
		b.fallBehind()
		require.Error(b, b.try(waitlist.Majority(1, other, peer)))
		cancel()
		synctest.Wait()
		assert.NoError(b, b.try(waitlist.Majority(1, other, peer)))
	})
}

func TestBehind_OnlyIfAllOfAPeersConnectionsAre(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.fallBehind()
		b.alsoRun(peer, refuse, shedding)
		require.True(b, b.isBehind())
		b.alsoRun(peer, accept, shedding)
		require.False(b, b.isBehind())
		sleep(2 * queueTime)
		assert.True(b, b.isBehind())
	})
}

func TestBehind_EndsWithTheConnection(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.closeTakes.Store(int64(time.Minute))
		b.fallBehind()
		b.cancel(nil)
		synctest.Wait()
		assert.False(b, b.isBehind(), "while Close runs")
		<-b.result
		assert.False(b, b.isBehind())
	})
}

func TestBehind_IsNoticedAfterEachIdlePeriod(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(shedding)
		for key := 0; key < 9; key += 3 {
			sleep(time.Minute)
			b.add(key, key+1)
			sleep(2 * queueTime) // nothing moves, but the window is full
			b.add(key + 2)
			sleep(queueTime - 1)
			require.False(b, b.isBehind())
			sleep(queueTime / 4)
			require.True(b, b.isBehind())
			b.conn().ack(key, key+1)
			b.conn().ack(key + 2)
		}
	})
}
