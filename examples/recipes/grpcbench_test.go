package recipes

import (
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/waitlist-go/waitlist"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

const benchKeys = 10_000

var benchValue = strings.Repeat("v", 100)

// benchKey returns the key of the i-th request. Consecutive requests have keys that are far apart.
func benchKey(i uint64) string { return strconv.FormatUint(i*7919%benchKeys, 10) }

// BenchmarkPebbleWrites compares three nodes on loopback gRPC with Pebble alone, and with one
// pebbleStorage alone.
func BenchmarkPebbleWrites(b *testing.B) {
	for _, disk := range []struct {
		name string
		fs   vfs.FS
	}{{"5ms", fixedSyncFS{vfs.Default}}, {"disk", vfs.Default}} {
		for _, writers := range []int{1, 48, 512} {
			name := fmt.Sprintf("sync=%s/writers=%d/via=", disk.name, writers)
			b.Run(name+"pebble", func(b *testing.B) {
				db := newPebble(b, disk.fs, filepath.Join(b.TempDir(), "a")).db
				runCallers(b, writers, func(_ int, i uint64) error {
					return db.Set([]byte(benchKey(i)), []byte(benchValue), pebble.Sync)
				})
			})
			b.Run(name+"store", func(b *testing.B) {
				s := newPebble(b, disk.fs, filepath.Join(b.TempDir(), "a"))
				runCallers(b, writers, func(_ int, i uint64) error {
					row := &pb.Row{Value: []byte(benchValue), Version: i}
					_, err := s.apply(b.Context(), &pb.Request{Key: []byte(benchKey(i)), Row: row})
					return err
				})
			})
			for _, via := range []struct {
				name             string
				senders, running int
			}{{"one", 1, 3}, {"all", 3, 3}, {"one,peer-down", 1, 2}} {
				b.Run(name+via.name, func(b *testing.B) {
					nodes := startLoopbackNodes(b, disk.fs, via.running)
					runCallers(b, writers, func(caller int, i uint64) error {
						return nodes[caller%via.senders].write(b.Context(), benchKey(i), benchValue, i)
					})
				})
			}
		}
	}
}

// BenchmarkPebbleReads makes quorum reads through one of three nodes.
func BenchmarkPebbleReads(b *testing.B) {
	n := startLoopbackNodes(b, vfs.Default, 3)[0]
	callConcurrently(b, 48, benchKeys, func(_ int, i uint64) error {
		return n.write(b.Context(), benchKey(i), benchValue, i)
	})
	for _, readers := range []int{1, 48, 512} {
		b.Run(fmt.Sprint("readers=", readers), func(b *testing.B) {
			runCallers(b, readers, func(_ int, i uint64) error {
				_, err := n.read(b.Context(), benchKey(i))
				return err
			})
		})
	}
}

func runCallers(b *testing.B, callers int, request func(caller int, i uint64) error) {
	b.ResetTimer()
	callConcurrently(b, callers, b.N, request)
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "requests/s")
}

// callConcurrently makes total requests. Each caller waits for one before it makes the next.
func callConcurrently(b *testing.B, callers, total int, request func(caller int, i uint64) error) {
	var last atomic.Uint64
	var group errgroup.Group
	for caller := range callers {
		group.Go(func() (err error) {
			for i := last.Add(1); i <= uint64(total) && err == nil; i = last.Add(1) {
				err = request(caller, i)
			}
			return err
		})
	}
	require.NoError(b, group.Wait())
}

// startLoopbackNodes starts that many nodes of a cluster of three, and waits for their connections.
func startLoopbackNodes(b *testing.B, fs vfs.FS, running int) (nodes []*node) {
	config := nodeConfig{
		addresses: map[string]string{}, memberSets: [][]string{three},
		serverCreds: plaintextServer, dialOpts: []grpc.DialOption{plaintext},
		list: waitlist.Options{Timeout: 10 * time.Second}, // a pause of the disk rejects no request
	}
	listeners := map[string]net.Listener{}
	for i, name := range three {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(b, err)
		listeners[name], config.addresses[name] = listener, listener.Addr().String()
		if i >= running {
			listener.Close()
		}
	}
	for _, name := range three[:running] {
		config.id = identityOf(name)
		n, server, err := startNode(config, newPebble(b, fs, filepath.Join(b.TempDir(), name)), listeners[name])
		require.NoError(b, err)
		b.Cleanup(func() { assert.NoError(b, n.stop(server, time.Minute)) })
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		all := waitlist.All(n.names.IDs(three[:running]...)...)
		require.Eventually(b, func() bool { return n.peers.Ready(all) == nil }, time.Minute, time.Millisecond)
	}
	return nodes
}

// fixedSyncFS replaces each sync of Pebble's log with a sleep of 5 ms.
type fixedSyncFS struct{ vfs.FS }

func (fs fixedSyncFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := fs.FS.Create(name, c)
	return withFixedSync(name, file), err
}

func (fs fixedSyncFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := fs.FS.ReuseForWrite(old, name, c)
	return withFixedSync(name, file), err
}

func withFixedSync(name string, file vfs.File) vfs.File {
	if file == nil || filepath.Ext(name) != ".log" {
		return file
	}
	return fixedSyncFile{file}
}

type fixedSyncFile struct{ vfs.File }

func (fixedSyncFile) SyncData() error {
	time.Sleep(5 * time.Millisecond)
	return nil
}
