package hashicorpraft

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

const (
	self       waitlist.PeerID = 0
	bufferSize                 = 64 << 10
	maxBatch                   = 512 // entries
	headerSize                 = 12  // an index and a length
)

// leader is a fixed leader whose log is in memory.
type leader struct {
	commits *waitlist.WatermarkList[uint64]

	mu  sync.Mutex
	log [][]byte // the first has index 1
}

func newLeader(tb testing.TB) *leader {
	l := &leader{commits: waitlist.NewWatermarkList(uint64(0), waitlist.Options{Timeout: time.Minute})}
	_, err := l.commits.SetQuorum(waitlist.Majority(self, 1, 2), nil)
	require.NoError(tb, err)
	l.commits.Appended(0)
	return l
}

func (l *leader) append(entry []byte) (index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.log = append(l.log, entry)
	index = uint64(len(l.log))
	l.commits.Appended(index)
	l.commits.Ack(index, self)
	return index
}

func (l *leader) write(ctx context.Context, entry []byte) error {
	_, err := l.commits.Wait(ctx, l.append(entry))
	return err
}

func (l *leader) entries(after, last uint64) [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.log[after:last]
}

// replicate streams the log to a new follower on loopback TCP, until the test ends.
func (l *leader) replicate(tb testing.TB, peer waitlist.PeerID, f *follower) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(tb, err)
	tasks := new(sync.WaitGroup)
	tb.Cleanup(tasks.Wait)
	tb.Cleanup(func() { listener.Close() })
	tasks.Go(func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			f.serve(tb.Context(), conn)
		}
	})
	dial := func(ctx context.Context) (pipeline.LogConn[uint64], error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", listener.Addr().String())
		if err != nil {
			return pipeline.LogConn[uint64]{}, err
		}
		return l.logConn(conn), nil
	}
	opts := pipeline.LogOptions{Timeout: time.Hour, Logger: slog.New(slog.DiscardHandler)}
	tasks.Go(func() { _ = pipeline.RunLog(tb.Context(), l.commits, peer, dial, opts) })
}

func (l *leader) logConn(conn net.Conn) pipeline.LogConn[uint64] {
	in, out := bufio.NewReader(conn), bufio.NewWriterSize(conn, bufferSize)
	var report [8]byte
	return pipeline.LogConn[uint64]{
		Send: func(after, last uint64) (uint64, error) {
			for _, entry := range l.entries(after, min(last, after+maxBatch)) {
				after++
				header := binary.LittleEndian.AppendUint64(out.AvailableBuffer(), after)
				out.Write(binary.LittleEndian.AppendUint32(header, uint32(len(entry))))
				out.Write(entry)
			}
			return after, out.Flush()
		},
		Recv: func() (uint64, error) {
			_, err := io.ReadFull(in, report[:])
			return binary.LittleEndian.Uint64(report[:]), err
		},
		Close: conn.Close,
	}
}

// follower keeps a copy of each entry in memory.
type follower struct {
	frozen   bool // it reports once, and then reads nothing
	discards bool // it keeps only the count, so that the heap shows the leader's memory alone

	log    [][]byte
	stored atomic.Uint64
}

// serve reports whenever it has no more input, until the connection breaks.
func (f *follower) serve(ctx context.Context, conn net.Conn) {
	in := bufio.NewReaderSize(conn, bufferSize)
	var header [headerSize]byte
	for {
		if in.Buffered() < headerSize {
			if _, err := conn.Write(binary.LittleEndian.AppendUint64(header[:0], f.stored.Load())); err != nil {
				return
			}
		}
		if f.frozen {
			<-ctx.Done()
			return
		}
		if _, err := io.ReadFull(in, header[:]); err != nil {
			return
		}
		index, size := binary.LittleEndian.Uint64(header[:]), binary.LittleEndian.Uint32(header[8:])
		if index != f.stored.Load()+1 || f.store(in, int(size)) != nil {
			return
		}
		f.stored.Store(index)
	}
}

func (f *follower) store(in *bufio.Reader, size int) error {
	if f.discards {
		_, err := in.Discard(size)
		return err
	}
	entry := make([]byte, size)
	f.log = append(f.log, entry)
	_, err := io.ReadFull(in, entry)
	return err
}

func startRunLog(tb testing.TB, frozen bool) writeFunc {
	l := newLeader(tb)
	l.replicate(tb, 1, &follower{})
	l.replicate(tb, 2, &follower{frozen: frozen})
	return l.write
}
