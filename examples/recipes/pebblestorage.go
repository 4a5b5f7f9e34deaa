package recipes

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

// pebbleStorage is the storage of grpcreplica.go on Pebble. A write that it has acked survives a
// loss of power. Concurrent writes share a sync, even if they have the same key.
//
// Pebble ends the process if it cannot write its log, as on a full disk. Free some space before the
// restart, or opening the storage blocks. Pebble's calls take no context, so they hang for as long
// as the disk does. The other replicas serve in all these cases.
type pebbleStorage struct {
	db       *pebble.DB
	id       *pb.Identity
	checking chan struct{} // held during a check, so that dials do not pile up on a hung disk

	syncing  sync.Mutex         // held during a sync
	nextSync singleflight.Group // the callers that wait for a sync which has not begun

	seed     maphash.Seed
	keyLocks [256]sync.Mutex // by the hash of a key; held to compare and set, but not to sync
}

// The keys of the database. Rows sort last.
const (
	identityKey = "identity"
	rowPrefix   = "row/"
)

const maxKeyBytes = 4 << 10

func pebbleOptions(fs vfs.FS) *pebble.Options {
	// With the default memtable, every large row would cause a flush. Pebble counts its memtables
	// toward CacheSize, so the cache has to grow with them.
	opts := &pebble.Options{FS: fs, MemTableSize: 32 << 20, CacheSize: 128 << 20}
	opts.Levels[0].FilterPolicy = bloom.FilterPolicy(10) // each write looks its key up

	// Keep large rows in files of their own. Otherwise the lookup of a nearby key would read them.
	// Pebble may change an experimental option in any release. If your rows are small, delete the
	// policy: a database that was written with the policy also opens without it.
	opts.FormatMajorVersion = pebble.FormatValueSeparation
	opts.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		return pebble.ValueSeparationPolicy{
			Enabled: true, MinimumSize: 4 << 10, MaxBlobReferenceDepth: 10,
			RewriteMinimumAge: 5 * time.Minute, TargetGarbageRatio: 0.2,
		}
	}
	return opts
}

// createPebbleStorage creates an empty storage in dir, and fails if dir already has one. For the
// real disk, fs is vfs.Default.
//
// Call it from a command that an operator runs once for each new name. Never call it because
// openPebbleStorage has failed: an empty storage under an old name makes reads miss acked writes.
func createPebbleStorage(fs vfs.FS, dir string, id *pb.Identity) error {
	if id.GetCluster() == "" || id.GetReplica() == "" {
		return errors.New("a storage needs the names of its cluster and its replica")
	}
	opts := pebbleOptions(fs)
	opts.ErrorIfNotPristine = true
	db, err := pebble.Open(dir, opts)
	if err != nil {
		return fmt.Errorf("create storage in %q: %w", dir, err)
	}
	return errors.Join(setMessage(db, []byte(identityKey), id, pebble.Sync), db.Close())
}

// openPebbleStorage opens the storage in dir, which must have been created with the same id.
func openPebbleStorage(fs vfs.FS, dir string, id *pb.Identity) (*pebbleStorage, error) {
	opts := pebbleOptions(fs)
	opts.ErrorIfNotExists = true
	db, err := pebble.Open(dir, opts)
	if errors.Is(err, pebble.ErrDBDoesNotExist) {
		err = fmt.Errorf("%w; if its disk was lost, replace the member under a new name", err)
	}
	if err != nil {
		return nil, fmt.Errorf("open storage in %q: %w", dir, err)
	}
	stored := new(pb.Identity)
	if err = getMessage(db, []byte(identityKey), stored); err == nil {
		err = checkIdentity(stored, id)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("identity of the storage in %q: %w", dir, err), db.Close())
	}
	return &pebbleStorage{db: db, id: stored, checking: make(chan struct{}, 1), seed: maphash.MakeSeed()}, nil
}

func (s *pebbleStorage) close() error { return s.db.Close() }

func (s *pebbleStorage) identity() *pb.Identity { return s.id }

func (s *pebbleStorage) check(ctx context.Context) error {
	select {
	case s.checking <- struct{}{}:
		defer func() { <-s.checking }()
		return s.sync()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *pebbleStorage) apply(ctx context.Context, r *pb.Request) (row *pb.Row, err error) {
	if len(r.Key) == 0 || len(r.Key) > maxKeyBytes {
		return nil, status.Errorf(codes.InvalidArgument, "key must have 1 to %d bytes", maxKeyBytes)
	}
	key := append([]byte(rowPrefix), r.Key...)
	if r.Row == nil {
		row, err = s.get(key)
	} else if err = s.setIfNewer(key, r.Row); err == nil {
		// Sync even if nothing was set. Pebble makes a row visible before the row is durable, so
		// the version that has won could still be lost.
		err = s.sync()
	}
	if err != nil {
		slog.ErrorContext(ctx, "storage has failed a request", "key", r.Key, "err", err)
	}
	return row, err
}

// get returns nil if the key has no row.
func (s *pebbleStorage) get(key []byte) (*pb.Row, error) {
	row := new(pb.Row)
	err := getMessage(s.db, key, row)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	return row, err
}

func (s *pebbleStorage) setIfNewer(key []byte, row *pb.Row) error {
	lock := &s.keyLocks[maphash.Bytes(s.seed, key)%uint64(len(s.keyLocks))]
	lock.Lock()
	defer lock.Unlock()
	held, err := s.get(key)
	if err != nil || held != nil && held.Version >= row.Version {
		return err
	}
	return setMessage(s.db, key, row, pebble.NoSync)
}

// sync makes all visible rows durable. Pebble appends a row to its log before the row becomes
// visible, so it is enough to sync an empty record at the end of the log. Earlier log files
// are already durable, because Pebble syncs each one before it starts the next.
//
// Callers share the next sync. Pebble groups syncs too, but starts one for the first write of a
// frame. With few processors, that system call holds up the other writes, and groups stay tiny.
func (s *pebbleStorage) sync() error {
	_, err, _ := s.nextSync.Do("", func() (any, error) {
		s.syncing.Lock()
		defer s.syncing.Unlock()
		runtime.Gosched()     // lets the writes that are ready join
		s.nextSync.Forget("") // a later caller needs a later sync
		return nil, s.db.LogData(nil, pebble.Sync)
	})
	return err
}

// eachKey calls f for each key that had a row when eachKey was called, until f returns an error.
func (s *pebbleStorage) eachKey(f func(key string) error) error {
	rows, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte(rowPrefix)})
	if err != nil {
		return err
	}
	for rows.First(); rows.Valid() && err == nil; rows.Next() {
		err = f(string(rows.Key()[len(rowPrefix):]))
	}
	return errors.Join(err, rows.Close())
}

func getMessage(db *pebble.DB, key []byte, m proto.Message) error {
	value, closer, err := db.Get(key)
	if err != nil {
		return err
	}
	// If Pebble cannot read a value from its blob file, Get returns an empty value and no error.
	// Only Close reports that failure.
	return errors.Join(proto.Unmarshal(value, m), closer.Close())
}

func setMessage(db *pebble.DB, key []byte, m proto.Message, opts *pebble.WriteOptions) error {
	value, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	return db.Set(key, value, opts)
}
