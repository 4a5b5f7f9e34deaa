package scenario

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist/demo/internal/cluster"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// A Source hands out writes, each a key and a value.
type Source interface {
	// Run sends every write, until ctx ends.
	Run(ctx context.Context, writes chan<- wire.Op) error
	// Total is how many there will be; 0: nobody knows yet.
	Total() int
	String() string
}

// Generated writes are as many as the number says.
type Generated int

func (g Generated) Total() int     { return int(g) }
func (g Generated) String() string { return Thousands(int(g)) + " generated writes" }

func (g Generated) Run(ctx context.Context, writes chan<- wire.Op) error {
	for i := range int(g) {
		o := wire.Op{Key: fmt.Sprintf("key-%06d", i+1), Value: fmt.Sprintf("value of write %d", i+1)}
		if !send(ctx, writes, o) {
			break
		}
	}
	return nil
}

// Endless follows the writes of a source with generated ones, until it is interrupted.
type Endless struct{ First Source }

const (
	holdPause = 10 * time.Millisecond
	holdBatch = 20 // in each pause
)

func (h Endless) Total() int { return 0 }
func (h Endless) String() string {
	return fmt.Sprintf("%v, then %s writes a second until interrupted", h.First, Thousands(int(holdBatch*time.Second/holdPause)))
}

func (h Endless) Run(ctx context.Context, writes chan<- wire.Op) error {
	if err := h.First.Run(ctx, writes); err != nil {
		return err
	}
	tick := time.NewTicker(holdPause)
	defer tick.Stop()
	for n := 1; ; n++ {
		if n%holdBatch == 0 {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return nil
			}
		}
		if !send(ctx, writes, wire.Op{Key: fmt.Sprintf("load-%06d", n), Value: fmt.Sprintf("value of held write %d", n)}) {
			return nil
		}
	}
}

// Lines are writes in the form key=value, one a line. Lines end in LF, CRLF or CR.
// Empty lines and a UTF-8 byte order mark are skipped.
type Lines struct {
	Name   string
	Reader io.ReadCloser
}

func (l Lines) Total() int     { return 0 }
func (l Lines) String() string { return "the lines of " + l.Name }

func (l Lines) Run(ctx context.Context, writes chan<- wire.Op) error {
	defer l.Reader.Close()
	scan := bufio.NewScanner(l.Reader)
	scan.Buffer(nil, wire.MaxOp+len(byteOrderMark+"=\r\n"))
	scan.Split(splitLines())
	n := 1
	for ; scan.Scan(); n++ {
		line := strings.TrimPrefix(scan.Text(), byteOrderMark) // on any line: files may be concatenated
		if strings.TrimSpace(line) == "" {
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		switch {
		case n == 1 && (strings.HasPrefix(line, "\xff\xfe") || strings.HasPrefix(line, "\xfe\xff")):
			return fmt.Errorf("%s is UTF-16; convert it to UTF-8", l.Name)
		case !ok:
			return fmt.Errorf("%s, line %d: no \"=\" in %.40q", l.Name, n, line)
		case key == "":
			return fmt.Errorf("%s, line %d: no key before the \"=\"", l.Name, n)
		case cluster.Sendable(wire.Op{Key: key, Value: value}) != nil:
			return l.tooLong(n)
		}
		if !send(ctx, writes, wire.Op{Key: key, Value: value}) {
			return nil
		}
	}
	if err := scan.Err(); errors.Is(err, bufio.ErrTooLong) {
		return l.tooLong(n)
	} else if err != nil {
		return fmt.Errorf("%s, line %d: %w", l.Name, n, err)
	}
	return nil
}

const byteOrderMark = "\uFEFF"

// splitLines is like bufio.ScanLines, but a lone CR also ends a line. It returns the line
// without waiting for the next byte, which a pipe may not have yet.
func splitLines() bufio.SplitFunc {
	afterCR := false
	return func(data []byte, atEOF bool) (advance int, line []byte, err error) {
		rest := data
		if afterCR {
			rest = bytes.TrimPrefix(data, []byte("\n"))
		}
		if end := bytes.IndexAny(rest, "\r\n"); end >= 0 {
			afterCR = rest[end] == '\r'
			return len(data) - len(rest) + end + 1, rest[:end], nil
		}
		if atEOF && len(rest) > 0 {
			return len(data), rest, nil
		}
		return 0, nil, nil
	}
}

func (l Lines) tooLong(line int) error {
	return fmt.Errorf("%s, line %d: longer than %d bytes", l.Name, line, wire.MaxOp)
}
