package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// A source hands out writes, each a key and a value.
type source interface {
	// run sends every write, until ctx ends.
	run(ctx context.Context, writes chan<- op) error
	// total is how many there will be; 0: nobody knows yet.
	total() int
	String() string
}

// generated writes are as many as the number says.
type generated int

func (g generated) total() int     { return int(g) }
func (g generated) String() string { return thousands(int(g)) + " generated writes" }

func (g generated) run(ctx context.Context, writes chan<- op) error {
	for i := range int(g) {
		o := op{key: fmt.Sprintf("key-%06d", i+1), value: fmt.Sprintf("value of write %d", i+1)}
		select {
		case writes <- o:
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// held has, after the writes of a source, generated ones until it is interrupted.
type held struct{ First source }

const (
	holdPause = 10 * time.Millisecond
	holdBatch = 20 // in each pause
)

func (h held) total() int { return 0 }
func (h held) String() string {
	return fmt.Sprintf("%v, then %s writes a second until interrupted", h.First, thousands(int(holdBatch*time.Second/holdPause)))
}

func (h held) run(ctx context.Context, writes chan<- op) error {
	if err := h.First.run(ctx, writes); err != nil {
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
		select {
		case writes <- op{key: fmt.Sprintf("load-%06d", n), value: fmt.Sprintf("value of held write %d", n)}:
		case <-ctx.Done():
			return nil
		}
	}
}

// lines are writes in the form key=value, one a line. Lines end in LF, CRLF or CR.
// Empty lines and a UTF-8 byte order mark are skipped.
type lines struct {
	name string
	r    io.ReadCloser
}

func (l lines) total() int     { return 0 }
func (l lines) String() string { return "the lines of " + l.name }

func (l lines) run(ctx context.Context, writes chan<- op) error {
	defer l.r.Close()
	scan := bufio.NewScanner(l.r)
	scan.Buffer(nil, maxOp+len(byteOrderMark+"=\r\n"))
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
			return fmt.Errorf("%s is UTF-16; convert it to UTF-8", l.name)
		case !ok:
			return fmt.Errorf("%s, line %d: no \"=\" in %.40q", l.name, n, line)
		case key == "":
			return fmt.Errorf("%s, line %d: no key before the \"=\"", l.name, n)
		case sendable(op{key: key, value: value}) != nil:
			return l.tooLong(n)
		}
		select {
		case writes <- op{key: key, value: value}:
		case <-ctx.Done():
			return nil
		}
	}
	if err := scan.Err(); errors.Is(err, bufio.ErrTooLong) {
		return l.tooLong(n)
	} else if err != nil {
		return fmt.Errorf("%s, line %d: %w", l.name, n, err)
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

func (l lines) tooLong(line int) error {
	return fmt.Errorf("%s, line %d: longer than %d bytes", l.name, line, maxOp)
}
