package scenario

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

const (
	liveInterval = 50 * time.Millisecond // between two versions of the line
	lineInterval = time.Second           // between two lines, unless a tenth is done
)

// console is the screen of the command: a line that is written over and over
// on a terminal, lines one after the other elsewhere.
type console struct {
	w     io.Writer
	total int // 0: not known
	live  bool

	mu      sync.Mutex
	began   time.Time
	last    time.Time // of the last line
	tenths  int       // of the total, in the last line
	shown   int       // replies, in the last line
	showing bool      // the cursor is at the end of a line that will be rewritten
}

func NewConsole(w io.Writer, total int) *console {
	now := time.Now()
	return &console{w: w, total: total, live: isTerminal(w), began: now, last: now}
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok || os.Getenv("TERM") == "dumb" {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

func (c *console) Printf(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wipeLocked()
	fmt.Fprintf(c.w, format+"\n", args...)
}

func (c *console) Show(p Progress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	idle := p.Replied == p.Sent
	if c.live {
		if now.Sub(c.last) < liveInterval && !idle {
			return
		}
		c.last = now
		c.wipeLocked()
		fmt.Fprint(c.w, c.line(p))
		c.showing = true
		return
	}
	tenths := c.tenths
	if c.total > 0 {
		tenths = 10 * p.Replied / c.total
	}
	if tenths > c.tenths || now.Sub(c.last) >= lineInterval && !(idle && p.Replied == c.shown) {
		c.tenths, c.shown, c.last = tenths, p.Replied, now
		fmt.Fprintln(c.w, c.line(p))
	}
}

// Done leaves the last line as it is.
func (c *console) Done() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.showing {
		c.showing = false
		fmt.Fprintln(c.w)
	}
}

func (c *console) wipeLocked() {
	if c.showing {
		c.showing = false
		fmt.Fprint(c.w, "\r\x1b[K")
	}
}

func (c *console) line(p Progress) string {
	of := ""
	if c.total > 0 {
		of = " of " + Thousands(c.total)
	}
	others := ""
	if n := p.Ends[waitlist.EndUnreachable]; n > 0 {
		others += ", " + Thousands(n) + " unreachable"
	}
	if n := p.Ends[0]; n > 0 {
		others += ", " + Thousands(n) + " rejected"
	}
	return fmt.Sprintf("%5.1fs  %s%s answered: %s committed, %s timed out%s; %s in flight", time.Since(c.began).Seconds(),
		Thousands(p.Replied), of, Thousands(p.Ends[waitlist.EndReached]),
		Thousands(p.Ends[waitlist.EndTimedOut]), others, Thousands(p.Sent-p.Replied))
}

// Progress is what the client has seen so far.
type Progress struct {
	Sent, Replied int
	Ends          [waitlist.EndClosed + 1]int
	Rejected      [wire.NumRejections]int
	Stalled       time.Duration // for how long nothing has moved, with writes in flight
}
