//go:build unix

package txlog

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/waitlist-go/waitlist/examples/internal/disk"
)

func (l *Log) open() (err error) {
	if err := os.MkdirAll(l.dir, 0o700); err != nil {
		return err
	}
	if l.lock, err = disk.OpenLocked(filepath.Join(l.dir, "lock"), 0o600); errors.Is(err, disk.ErrLocked) {
		return fmt.Errorf("another coordinator has the log: %w", err)
	} else if err != nil {
		return err
	}
	path := filepath.Join(l.dir, "decisions")
	old, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		var id [4]byte
		rand.Read(id[:])
		l.ID = hex.EncodeToString(id[:])
	case err != nil:
		return err
	default:
		if err := l.replay(string(old)); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	l.Epoch++
	return l.rewrite(path)
}

// replay reads an old file.
func (l *Log) replay(old string) error {
	lines := slices.Collect(strings.Lines(old))
	for i, line := range lines {
		body, ok := decodeLine(line)
		if !ok && i > 0 && i == len(lines)-1 {
			break // torn by a crash, and never acted on
		}
		if !ok {
			// A commit record may be missing, and recovery would roll back half of its transaction.
			return fmt.Errorf("line %d is damaged; the log cannot be trusted", i+1)
		}
		if i == 0 {
			if _, err := fmt.Sscanf(body, "twophase %s %d", &l.ID, &l.Epoch); err != nil {
				return fmt.Errorf("line 1: %w", err)
			}
			if body != l.header() {
				return fmt.Errorf("line 1: unknown format %.60q", body)
			}
			continue
		}
		for word := range strings.FieldsSeq(body) {
			switch kind, id := word[0], word[1:]; {
			case kind == '+' && id != "":
				l.commits[id] = struct{}{}
			case kind == '-' && id != "":
				delete(l.commits, id)
			default: // it may be a decision, and rewrite would drop it
				return fmt.Errorf("line %d: unknown record %.60q", i+1, word)
			}
		}
	}
	if len(lines) == 0 {
		return errors.New("the file is empty; the log cannot be trusted")
	}
	return nil
}

// header is the body of the first line.
func (l *Log) header() string { return fmt.Sprintf("twophase %s %d", l.ID, l.Epoch) }

// spareSize holds the commit records of all transactions in flight.
const spareSize = 8 << 10

// rewrite atomically replaces the file. It writes into a preallocated spare, so that it works on a full disk.
func (l *Log) rewrite(path string) (err error) {
	spare := path + ".new"
	// Truncating would give up the spare's blocks.
	if l.File, err = os.OpenFile(spare, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return err
	}
	head := encodeLine(l.header())
	if len(l.commits) > 0 {
		head += encodeLine("+" + strings.Join(slices.Sorted(maps.Keys(l.commits)), " +"))
	}
	if _, err := l.File.WriteString(head); err != nil {
		return err
	}
	if err := l.File.Truncate(int64(len(head))); err != nil {
		return err
	}
	if err := l.File.Sync(); err != nil {
		return err
	}
	if err := os.Rename(spare, path); err != nil {
		return err
	}
	if err := disk.SyncDir(l.dir); err != nil {
		return err
	}
	// If this fails the log still works, but the next Open needs free space.
	_ = os.WriteFile(spare, make([]byte, spareSize), 0o600)
	return nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodeLine adds the checksum and the newline.
func encodeLine(body string) string {
	return fmt.Sprintf("%08x %s\n", crc32.Checksum([]byte(body), castagnoli), body)
}

// decodeLine returns a line's body, and whether the line is complete and its checksum matches.
func decodeLine(line string) (body string, ok bool) {
	sum, body, found := strings.Cut(line, " ")
	body, complete := strings.CutSuffix(body, "\n")
	want, err := strconv.ParseUint(sum, 16, 32)
	return body, found && complete && len(sum) == 8 && err == nil && uint32(want) == crc32.Checksum([]byte(body), castagnoli)
}
