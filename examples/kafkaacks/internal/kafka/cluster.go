// Package kafka runs a cluster of minimal Kafka brokers in one process.
package kafka

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/protocol"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
)

const (
	numBrokers    = 3
	defaultMinISR = 2 // min.insync.replicas of auto-created topics
)

// A Cluster holds the broker and topic metadata, in place of Kafka's controller.
type Cluster struct {
	dir string
	// lagMax is replica.lag.time.max.ms.
	lagMax time.Duration
	// onISRChange is called in order for each partition. It must not call the leader.
	onISRChange func(ISRChange)
	logf        func(format string, args ...any)
	Metrics     Metrics
	// maxStructure limits a request's structure; see protocol.BaseStructure. It has room for every
	// partition, since a follower lists all that it follows in each fetch, and so may a consumer.
	maxStructure atomic.Int64

	mu     sync.Mutex // taken after a leader's isrMu, never before
	alive  map[int32]*Broker
	latest map[int32]*Broker // alive or not; a dead one still tells its address and where its logs ended
	topics map[string][]Assignment
	// logsLeft is how many more logs may be created. Each keeps a file open, and without spare file
	// descriptors the brokers could accept no connection, even for the topics that they have.
	logsLeft int
}

// ISRChange reports that an ISR has expanded or shrunk. If Old equals New, a follower has failed to
// join the ISR, and the requests that waited for that follower were released.
type ISRChange struct {
	Partition     storage.TopicPartition
	Old, New      []int32
	HighWatermark int64
	Released      int // requests released by the change
}

// Assignment lists a partition's replicas. The first is its permanent leader. Elections would need leader epochs, so
// that followers can truncate what the new leader lacks.
type Assignment struct {
	replicas []int32
	ISR      []int32 // sorted
	minISR   int
}

func (a Assignment) leader() int32 { return a.replicas[0] }

// NewCluster starts the brokers, each in a subdirectory of dir. Together they create at most
// maxLogs logs. They report the requests that exceed a limit to logf.
func NewCluster(dir string, lagMax time.Duration, maxLogs int, changed func(ISRChange), logf func(string, ...any)) (*Cluster, error) {
	c := &Cluster{
		dir: dir, lagMax: lagMax, onISRChange: changed, logf: logf, logsLeft: maxLogs,
		alive: make(map[int32]*Broker), latest: make(map[int32]*Broker), topics: make(map[string][]Assignment),
	}
	c.maxStructure.Store(protocol.BaseStructure)
	for id := range int32(numBrokers) {
		if err := c.Start(id + 1); err != nil {
			c.Close()
			return nil, err
		}
	}
	return c, nil
}

// Close stops the brokers.
func (c *Cluster) Close() {
	for id := range int32(numBrokers) {
		c.Kill(id + 1)
	}
}

// Start starts or restarts a broker.
func (c *Cluster) Start(id int32) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.alive[id] != nil {
		return fmt.Errorf("broker %d is alive", id)
	}
	b, err := newBroker(c, id, filepath.Join(c.dir, fmt.Sprint("broker-", id)), c.addressLocked(id))
	if err != nil {
		return err
	}
	for topic, all := range c.topics {
		for i, a := range all {
			name := storage.TopicPartition{Topic: topic, Index: int32(i)}
			if err := b.host(name, a, c.replicatedLocked(name, a)); err != nil {
				b.kill()
				return err
			}
		}
	}
	b.run()
	c.alive[id], c.latest[id] = b, b
	return nil
}

// Kill simulates a crash, which only the broker's files survive.
func (c *Cluster) Kill(id int32) {
	c.mu.Lock()
	b := c.alive[id]
	delete(c.alive, id)
	c.mu.Unlock()
	if b != nil {
		b.kill()
	}
}

// addressOf returns where a broker is, if it is alive.
func (c *Cluster) addressOf(id int32) (string, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.alive[id]
	return c.addressLocked(id), ok
}

// addressLocked returns where a broker is or was, if it has ever started.
func (c *Cluster) addressLocked(id int32) string {
	if b := c.latest[id]; b != nil {
		return b.Address()
	}
	return ""
}

// replicatedLocked returns the highest log end offset that a follower of a partition is known to have.
func (c *Cluster) replicatedLocked(name storage.TopicPartition, a Assignment) (end int64) {
	for _, id := range a.replicas[1:] {
		if log := c.latest[id].logOf(name); log != nil {
			end = max(end, log.End())
		}
	}
	return end
}

// LiveBrokers returns the running brokers, sorted by id.
func (c *Cluster) LiveBrokers() []*Broker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.SortedFunc(maps.Values(c.alive), func(a, b *Broker) int { return cmp.Compare(a.ID, b.ID) })
}

// Seeds returns the bootstrap addresses.
func (c *Cluster) Seeds() []string {
	var s []string
	for _, b := range c.LiveBrokers() {
		s = append(s, b.Address())
	}
	return s
}

// leaderOf returns the leader of a partition, if its broker is alive.
func (c *Cluster) leaderOf(name storage.TopicPartition) *leader {
	for _, b := range c.LiveBrokers() {
		if l := b.leaderOf(name); l != nil {
			return l
		}
	}
	return nil
}

// Metadata returns a copy of the assignments of a topic, or nil.
func (c *Cluster) Metadata(topic string) []Assignment {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.topics[topic])
}

func (c *Cluster) inSync(name storage.TopicPartition) []int32 {
	return c.Metadata(name.Topic)[name.Index].ISR
}

func (c *Cluster) setInSync(name storage.TopicPartition, isr []int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if all := c.topics[name.Topic]; all != nil { // nil: a topic that could not be made
		all[name.Index].ISR = isr
	}
}

func (c *Cluster) topicNames() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.topics))
}

// Topic names are used as file names.
var legalName = regexp.MustCompile(`^[a-zA-Z0-9_-][a-zA-Z0-9._-]{0,200}$`)

// Create creates a topic on all live brokers, given each partition's replicas. It returns
// kerr.PolicyViolation if the cluster has no room for the topic's logs.
func (c *Cluster) Create(topic string, minISR int, replicas [][]int32) error {
	if !legalName.MatchString(topic) {
		return kerr.InvalidTopicException
	}
	var all []Assignment
	var logs int
	for _, r := range replicas {
		sorted := slices.Compact(slices.Sorted(slices.Values(r)))
		if len(r) == 0 || len(sorted) < len(r) || sorted[0] < 1 || sorted[len(sorted)-1] > numBrokers {
			return kerr.InvalidReplicaAssignment
		}
		all = append(all, Assignment{r, sorted, minISR})
		logs += len(r)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.topics[topic] != nil {
		return kerr.TopicAlreadyExists
	}
	// A topic from an earlier run opens even beyond the limit, or its records would be out of reach.
	if logs > c.logsLeft && !c.storedLocked(topic, all) {
		return kerr.PolicyViolation
	}
	// Make room first, since a follower lists a partition in its fetch as soon as it hosts it.
	room := int64(len(all) * (len(topic) + protocol.PartitionStructure))
	c.maxStructure.Add(room)
	for i, a := range all {
		name := storage.TopicPartition{Topic: topic, Index: int32(i)}
		for _, id := range slices.Backward(a.replicas) { // the leader last, to compare its log with the followers'
			if c.alive[id] == nil {
				continue
			}
			if err := c.alive[id].host(name, a, c.replicatedLocked(name, a)); err != nil {
				for _, b := range c.alive {
					b.drop(topic)
				}
				c.maxStructure.Add(-room)
				return err
			}
		}
	}
	c.topics[topic] = all
	c.logsLeft = max(c.logsLeft-logs, 0)
	return nil
}

// storedLocked reports whether the leader of a topic's first partition has a log of it on disk.
func (c *Cluster) storedLocked(topic string, all []Assignment) bool {
	_, err := os.Stat(c.latest[all[0].leader()].logPath(storage.TopicPartition{Topic: topic}))
	return err == nil
}

// VerifyReplicas checks that all live ISR members have the same bytes below the high watermark.
func VerifyReplicas(c *Cluster, name storage.TopicPartition) error {
	mark := c.leaderOf(name).HighWatermark() // before the set: it may shrink
	inSync := c.inSync(name)
	var others []byte
	for _, b := range c.LiveBrokers() {
		if !slices.Contains(inSync, b.ID) {
			continue
		}
		have, err := b.logOf(name).Read(0, mark, math.MaxInt, true)
		if err != nil {
			return err
		}
		if others != nil && !bytes.Equal(have, others) {
			return fmt.Errorf("%s: broker %d differs from others below the high watermark %d", name, b.ID, mark)
		}
		others = have
	}
	return nil
}
