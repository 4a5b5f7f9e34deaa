package recipes

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

const rowFormat = "%q %q %d\n"

// fileLog is a log in a real file, with one line for each row.
type fileLog struct {
	file       *os.File
	beforeSync func() error // may be nil

	mu     sync.Mutex
	rows   []row
	synced int64 // the size of the file at the last sync
}

// openFileLog reads the file, and cuts off a torn last line.
func openFileLog(t *testing.T, path string) *fileLog {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, file.Close()) })
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	content = content[:bytes.LastIndexByte(content, '\n')+1]
	require.NoError(t, file.Truncate(int64(len(content))))
	l := &fileLog{file: file}
	for line := range bytes.Lines(content) {
		var r row
		_, err := fmt.Sscanf(string(line), rowFormat, &r.key, &r.value, &r.version)
		require.NoError(t, err)
		l.rows = append(l.rows, r)
	}
	return l
}

func (l *fileLog) Last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return uint64(len(l.rows))
}

func (l *fileLog) Append(rows []row) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range rows {
		if _, err := fmt.Fprintf(l.file, rowFormat, r.key, r.value, r.version); err != nil {
			return err
		}
		l.rows = append(l.rows, r)
	}
	return nil
}

func (l *fileLog) Sync() error {
	if l.beforeSync != nil {
		if err := l.beforeSync(); err != nil {
			return err
		}
	}
	info, err := l.file.Stat()
	if err != nil {
		return err
	}
	l.synced = info.Size()
	return l.file.Sync()
}

func (l *fileLog) Read(after, last uint64) ([]row, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.rows[after:min(last, after+rowsPerRead)]), nil
}

func TestPrimary_RestartsFromFiles(t *testing.T) {
	// crash ends the leader between an append and its sync, and leaves that many bytes of the row.
	crash := func(left int64) func(*logCluster, *primary, *fileLog) {
		return func(c *logCluster, p *primary, log *fileLog) {
			log.beforeSync = func() error {
				time.Sleep(timeout / 2) // long enough for the followers to get the row, if it were sent
				return errDisk
			}
			require.Error(c, writeInTime(p, row{"k", "unsynced", 1}))
			require.NoError(c, stopWithin(p, recovery))
			require.NoError(c, log.file.Truncate(log.synced+left))
		}
	}
	for name, s := range map[string]struct {
		end  func(*logCluster, *primary, *fileLog)
		tail int // rows that survive without having been acknowledged
	}{
		"graceful":             {func(c *logCluster, p *primary, _ *fileLog) { require.NoError(c, stopWithin(p, recovery)) }, 0},
		"the tail is lost":     {crash(0), 0},
		"the tail is torn":     {crash(7), 0},
		"the tail is unsynced": {crash(int64(len(`"k" "unsynced" 1` + "\n"))), 1},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			withoutFaults(t, func(w *world) {
				open := func(name string) *fileLog { return openFileLog(w.T, filepath.Join(dir, name)) }
				c := newLogCluster(w, 30)
				startFollowers := func() {
					for name, host := range c.hosts {
						host.start(open(name))
					}
				}
				c.killFollowers()
				startFollowers()
				log := open("a")
				p := c.startLeader(log)
				acknowledged := make([]row, 100)
				var writers sync.WaitGroup
				for range acknowledged {
					writers.Go(func() {
						r := c.newRow()
						index, err := p.write(context.Background(), r)
						if assert.NoError(c, err) {
							acknowledged[index-1] = r
						}
					})
				}
				writers.Wait()
				s.end(c, p, log)
				c.killFollowers()

				log = open("a")
				require.Len(c, log.rows, 100+s.tail)
				require.Equal(c, acknowledged, log.rows[:100], "the leader's disk has every acknowledged write")
				p = c.startLeader(log)
				assert.ErrorIs(c, writeInTime(p, c.newRow()), waitlist.ErrFull, "no follower has reported")
				assert.Zero(c, p.commits.Watermark())

				startFollowers()
				time.Sleep(recovery)
				written := c.mustWrite(p, 3)
				require.NoError(c, stopWithin(p, recovery))
				c.killFollowers()
				want := slices.Concat(log.rows[:100+s.tail], written)
				for _, name := range three {
					assert.Equal(c, want, open(name).rows, "the file of %s", name)
				}
			})
		})
	}
}
