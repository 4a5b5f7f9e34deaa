package wire

import (
	"bufio"
	"bytes"
	"container/heap"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"
)

// A Feed supplies the frames that a connection sends.
type Feed interface {
	Next(buf []byte) []byte // appends the next frame; appends nothing when nothing waits
	Wake() <-chan struct{}  // receives when there may be new frames
}

// Faults are what a connection between two nodes does to the frames on it. The
// zero value does nothing.
type Faults struct {
	Drop, Duplicate float64       // shares of the frames, from 0 to 1
	Delay           time.Duration // upper bound; each frame draws its own, so frames overtake
	Healed          *atomic.Bool  // once it is true, nothing goes wrong any more; may be nil
}

// Batch returns the most elements in a frame. With faults it is 1, so that each write and ack fails independently.
func (f Faults) Batch() int {
	if f.Drop > 0 || f.Duplicate > 0 || f.Delay > 0 {
		return 1
	}
	return MaxBatch
}

func (f Faults) over() bool { return f.Healed != nil && f.Healed.Load() }

func (f Faults) copies() int {
	switch {
	case f.over():
		return 1
	case rand.Float64() < f.Drop:
		return 0
	case rand.Float64() < f.Duplicate:
		return 2
	}
	return 1
}

func (f Faults) wait() time.Duration {
	if f.Delay <= 0 || f.over() {
		return 0
	}
	return rand.N(f.Delay)
}

// maxDelayed is how many bytes of frames a pump holds back to delay them. While
// it holds that many it takes nothing more from its feed.
const maxDelayed = 8 << 20

// pump writes what the feed has to the connection, through the faults, until
// stop is closed or a write fails. Frames that are still delayed then are lost,
// as they would be in a network.
func pump(conn net.Conn, from Feed, f Faults, stop <-chan struct{}) error {
	w := bufio.NewWriterSize(StallGuard{Conn: conn}, 64<<10)
	var (
		late delayed
		buf  []byte
	)
	for {
		for late.bytes < maxDelayed {
			if buf = from.Next(buf[:0]); len(buf) == 0 {
				break
			}
			for range f.copies() {
				if d := f.wait(); d > 0 {
					heap.Push(&late, delayedFrame{time.Now().Add(d), bytes.Clone(buf)})
				} else if _, err := w.Write(buf); err != nil {
					return err
				}
			}
		}
		for late.Len() > 0 && !late.frames[0].due.After(time.Now()) {
			if _, err := w.Write(heap.Pop(&late).(delayedFrame).frame); err != nil {
				return err
			}
		}
		if err := w.Flush(); err != nil {
			return err
		}
		var due <-chan time.Time
		if late.Len() > 0 {
			due = time.After(max(1, time.Until(late.frames[0].due))) // positive: see .github/CONTRIBUTING.md
		}
		select {
		case <-stop:
			return nil
		case <-from.Wake():
		case <-due:
		}
	}
}

// StallGuard gives each write to a connection its own deadline, after which the connection counts as broken.
type StallGuard struct{ net.Conn }

func (g StallGuard) Write(p []byte) (int, error) {
	if err := g.SetWriteDeadline(time.Now().Add(Patience * 5 / 2)); err != nil {
		return 0, err
	}
	return g.Conn.Write(p)
}

type delayedFrame struct {
	due   time.Time
	frame []byte
}

// delayed is a heap of frames, the one that is due next in front.
type delayed struct {
	frames []delayedFrame
	bytes  int // of all frames
}

func (d *delayed) Len() int           { return len(d.frames) }
func (d *delayed) Less(i, j int) bool { return d.frames[i].due.Before(d.frames[j].due) }
func (d *delayed) Swap(i, j int)      { d.frames[i], d.frames[j] = d.frames[j], d.frames[i] }

func (d *delayed) Push(x any) {
	f := x.(delayedFrame)
	d.frames = append(d.frames, f)
	d.bytes += len(f.frame)
}

func (d *delayed) Pop() any {
	last := d.frames[len(d.frames)-1]
	d.frames[len(d.frames)-1] = delayedFrame{}
	d.frames = d.frames[:len(d.frames)-1]
	d.bytes -= len(last.frame)
	return last
}
