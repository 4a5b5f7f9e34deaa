package recipes

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// newPrimary returns a primary that needs peers 1 and 2, and a function that starts a write.
func newPrimary(c *cluster) (*primary, func() *caller) {
	opts := waitlist.Options{Timeout: timeout}
	p := &primary{commits: waitlist.NewWatermarkList(uint64(0), opts), appended: waitlist.NewWatermarkList(uint64(0), opts), slots: make(chan struct{}, 10)}
	_, err := p.commits.SetQuorum(waitlist.All(1, 2), nil)
	require.NoError(c, err)
	p.commits.Appended(0)
	return p, func() *caller { return c.startWrite(func(ctx context.Context) error { return p.write(ctx, newRow) }) }
}

func TestPrimary_StalledBackupStopsTheLogFromGrowing(t *testing.T) {
	simulate(t, func(c *cluster) {
		p, write := newPrimary(c)
		for range 1000 {
			write().leaves()
			expire()
		}
		patient := write()
		require.Len(c, p.log, 10)
		for _, index := range []uint64{10, 11} {
			patient.waits()
			p.commits.Ack(index, 1)
			p.commits.Ack(index, 2)
		}
		patient.succeeds()
	})
}

func TestPrimary_ShutdownReleasesBlockedWritersUnlogged(t *testing.T) {
	simulate(t, func(c *cluster) {
		p, write := newPrimary(c)
		var writers []*caller
		for range 30 {
			writers = append(writers, write())
		}
		require.NoError(c, p.commits.Close())
		for _, w := range writers {
			w.fails(waitlist.ErrClosed)
		}
		require.Len(c, p.log, 10)
		require.Empty(c, p.slots)
	})
}

// pipe is a stream whose backup is played by the test.
type pipe struct {
	ctx    context.Context
	sent   chan uint64 // Send fails when it is full
	stored chan uint64 // Recv fails when it is closed
}

func (p *pipe) Send(index uint64, _ row) error {
	select {
	case p.sent <- index:
		return nil
	default:
		return io.ErrShortWrite
	}
}

func (p *pipe) Recv() (uint64, error) {
	select {
	case index, ok := <-p.stored:
		if ok {
			return index, nil
		}
	case <-p.ctx.Done():
	}
	return 0, io.EOF
}

// startReplication also returns a function that accepts the next connection, and reports an index on it.
func startReplication(c *cluster, p *primary, backup waitlist.PeerID) (*caller, func(stored uint64) *pipe) {
	dialed := make(chan *pipe, 1)
	dial := func(ctx context.Context) (stream, error) {
		s := &pipe{ctx, make(chan uint64, 3), make(chan uint64)}
		dialed <- s
		return s, nil
	}
	run := c.startWrite(func(ctx context.Context) error { return replicate(ctx, p, backup, dial, slog.New(slog.DiscardHandler)) })
	return run, func(stored uint64) *pipe {
		s := <-dialed
		s.stored <- stored
		return s
	}
}

func TestReplicate_BrokenStreamLosesNoEntryAndNoAck(t *testing.T) {
	simulate(t, func(c *cluster) {
		p, write := newPrimary(c)
		run, accept := startReplication(c, p, 2)
		s, first, second := accept(0), write(), write()
		p.commits.Ack(2, 1)
		require.Equal(c, []uint64{1, 2}, []uint64{<-s.sent, <-s.sent})
		close(s.stored)
		first.waits()

		s = accept(1)
		first.succeeds()
		second.waits()
		require.EqualValues(c, 2, <-s.sent)
		s.stored <- 2
		second.succeeds()

		time.Sleep(time.Hour)
		require.NoError(c, s.ctx.Err(), "an idle stream stays open")
		for range cap(s.sent) + 1 {
			write()
		}
		require.EqualValues(c, 6, <-accept(5).sent, "a failed Send reconnects too")
		run.leaves()
	})
}

func TestReplicate_BacksOffUntilThereIsProgress(t *testing.T) {
	simulate(t, func(c *cluster) {
		p, write := newPrimary(c)
		write()
		_, accept := startReplication(c, p, 2)
		var delays []int64
		for _, stored := range []uint64{0, 0, 0, 0, 0, 0, 0, 0, 1, 1} {
			start := time.Now()
			close(accept(stored).stored)
			delays = append(delays, time.Since(start).Milliseconds())
		}
		require.Equal(c, []int64{0, 50, 100, 200, 400, 800, 1600, 2000, 2000, 50}, delays)
	})
}

func TestReplicate_DivergedBackupCommitsNothingThatOnlyThePrimaryHolds(t *testing.T) {
	for _, stored := range []uint64{0, 2} {
		simulate(t, func(c *cluster) {
			p, write := newPrimary(c)
			put := write()
			run, accept := startReplication(c, p, 2)
			close(accept(1).stored)
			accept(stored)
			run.fails(errDiverged)

			_, err := p.commits.SetQuorum(waitlist.All(1, 3), nil)
			require.NoError(c, err)
			p.commits.Ack(1, 1)
			_, accept = startReplication(c, p, 3)
			s := accept(0)
			put.waits()
			s.stored <- <-s.sent
			put.succeeds()
		})
	}
}

func TestReplicate_AckBeforeSetQuorumIsNotLost(t *testing.T) {
	simulate(t, func(c *cluster) {
		p, write := newPrimary(c)
		put := write()
		p.commits.Ack(1, 1)
		_, accept := startReplication(c, p, 3)
		s := accept(1)
		put.waits()
		require.Error(c, s.ctx.Err(), "an open stream would never repeat its ack")
		_, err := p.commits.SetQuorum(waitlist.All(1, 3), nil)
		require.NoError(c, err)
		accept(1)
		put.succeeds()
	})
}

func TestPrimary_CanceledWriteIsNotLogged(t *testing.T) {
	simulate(t, func(c *cluster) {
		p, _ := newPrimary(c)
		ctx, cancel := context.WithCancel(c.Context())
		cancel()
		for range 100 {
			require.ErrorIs(c, p.write(ctx, newRow), context.Canceled)
		}
		require.Empty(c, p.log)
	})
}
