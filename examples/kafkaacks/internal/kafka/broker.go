package kafka

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
)

// Broker leads some partitions and follows others.
type Broker struct {
	ID         int32
	cluster    *Cluster
	dir        string
	listener   net.Listener
	checkpoint map[storage.TopicPartition]int64 // high watermarks, as read at startup

	ctx  context.Context // ends with the broker
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu       sync.Mutex
	replicas map[storage.TopicPartition]replica
}

// replica is a broker's copy of a partition.
type replica struct {
	log     *storage.Log
	follows int32   // the broker that leads it
	leader  *leader // nil on a follower
}

func (r replica) close() {
	if r.leader != nil {
		r.leader.Close()
	}
	r.log.Close()
}

const anyPort = "127.0.0.1:0"

// newBroker opens a listener, preferably at address. run starts serving it.
func newBroker(c *Cluster, id int32, dir, address string) (*Broker, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	marks, err := storage.ReadCheckpoint(dir)
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", cmp.Or(address, anyPort))
	if err != nil { // somebody has taken the port in the meantime
		listener, err = net.Listen("tcp", anyPort)
	}
	if err != nil {
		return nil, err
	}
	b := &Broker{
		ID: id, cluster: c, dir: dir, listener: listener, checkpoint: marks,
		replicas: make(map[storage.TopicPartition]replica),
	}
	b.ctx, b.stop = context.WithCancel(context.Background())
	return b, nil
}

func (b *Broker) run() {
	b.wg.Go(b.accept)
	b.wg.Go(b.watch)
	for id := range int32(numBrokers) {
		if leader := id + 1; leader != b.ID {
			b.wg.Go(func() { b.follow(leader) })
		}
	}
}

func (b *Broker) Address() string { return b.listener.Addr().String() }

// host opens a partition's log, if this broker is one of its replicas. A leader must have the offsets below
// replicated, which a follower has, or it would reuse them for other records.
//
// Logs are compared only by length. After a restart of the whole cluster, a leader that has lost records does start if
// all followers that have them are down. It then rejects their fetches, but only until its next restart. A restarted
// leader detects that a follower has lost records only if that log ends below the checkpoint.
func (b *Broker) host(name storage.TopicPartition, a Assignment, replicated int64) error {
	if !slices.Contains(a.replicas, b.ID) {
		return nil
	}
	known := make(storage.Producers)
	log, err := storage.OpenLog(b.logPath(name), known.Record)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if a.leader() != b.ID {
		b.replicas[name] = replica{log, a.leader(), nil}
		return nil
	}
	mark := b.checkpoint[name]
	if end := log.End(); end < mark {
		log.Close()
		return fmt.Errorf("%s: the log of its leader is damaged: it ends at offset %d, and all up to %d was committed", name, end, mark)
	} else if end < replicated {
		log.Close()
		return fmt.Errorf("%s: its leader has lost records: its log ends at offset %d, and a follower's at %d", name, end, replicated)
	}
	b.replicas[name] = replica{log, b.ID, newLeader(b, name, a, log, known, mark)}
	return nil
}

func (b *Broker) logPath(name storage.TopicPartition) string {
	return filepath.Join(b.dir, fmt.Sprintf("%s-%d.log", name.Topic, name.Index))
}

// drop closes the replicas of a topic that could not be created.
func (b *Broker) drop(topic string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, r := range b.replicas {
		if name.Topic == topic {
			r.close()
			delete(b.replicas, name)
		}
	}
}

func (b *Broker) leaderOf(name storage.TopicPartition) *leader {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.replicas[name].leader
}

// logOf returns the broker's log of a partition, or nil.
func (b *Broker) logOf(name storage.TopicPartition) *storage.Log {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.replicas[name].log
}

func (b *Broker) leaders() []*leader {
	b.mu.Lock()
	defer b.mu.Unlock()
	var leaders []*leader
	for _, r := range b.replicas {
		if r.leader != nil {
			leaders = append(leaders, r.leader)
		}
	}
	return leaders
}

// kill drops all connections without replying, and waits for all goroutines and callbacks.
func (b *Broker) kill() {
	b.stop()
	b.listener.Close()
	b.wg.Wait()
	for _, r := range b.replicas {
		r.close()
	}
}

func (b *Broker) accept() {
	for b.ctx.Err() == nil {
		nc, err := b.listener.Accept()
		if err != nil {
			retry.Sleep(b.ctx, retry.Interval) // out of descriptors, most likely
			continue
		}
		b.wg.Go(func() { b.serve(nc) })
	}
}

// watch periodically removes lagging followers and writes the checkpoint.
func (b *Broker) watch() {
	written := b.checkpoint
	for retry.Sleep(b.ctx, min(b.cluster.lagMax/8, storage.CheckpointEvery)) {
		marks := make(map[storage.TopicPartition]int64)
		for _, l := range b.leaders() {
			l.removeLagging(time.Now())
			marks[l.name] = l.HighWatermark()
		}
		// If the disk is full the older one is still good.
		if !maps.Equal(marks, written) && storage.WriteCheckpoint(b.dir, marks) == nil {
			written = marks
		}
	}
}
