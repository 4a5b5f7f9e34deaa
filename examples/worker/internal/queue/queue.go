// Package queue is a job queue on NATS JetStream, with a lease and idempotent results.
package queue

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Job is the payload of a message. Its effect is applied once per ID, however often it is delivered.
// An ID is any non-empty UTF-8 string.
type Job struct {
	ID    string
	Takes time.Duration
}

const (
	MaxPlainKey  = 3584 // a key has to fit in a protocol line of 4,096 bytes, with its bucket's name
	hashedPrefix = "=sha256/"
)

// plainKey matches the keys that a JetStream bucket accepts.
var plainKey = regexp.MustCompile(`^[-/=\w]+(\.[-/=\w]+)*$`)

// Key identifies the job in the effects bucket and in message headers, neither of which
// can hold arbitrary text. It is the ID where possible, and otherwise a hash of it.
func (j Job) Key() string {
	if len(j.ID) <= MaxPlainKey && plainKey.MatchString(j.ID) && !strings.HasPrefix(j.ID, hashedPrefix) {
		return j.ID
	}
	return fmt.Sprintf("%s%x", hashedPrefix, sha256.Sum256([]byte(j.ID)))
}

// Effect is the stored result of a job.
type Effect struct {
	By       string // the worker
	Lease    uint64 // the lease's term, which increases with each holder
	Delivery uint64
	Result   string
}

// Queue is a work-queue stream with a durable consumer, and buckets for the lease and the results.
type Queue struct {
	Name     string
	Conn     *nats.Conn
	JS       jetstream.JetStream
	stream   jetstream.Stream   // of jobs; a job leaves it when it is acked
	consumer jetstream.Consumer // shared by all workers
	Leases   jetstream.KeyValue
	Effects  jetstream.KeyValue
	Timeout  time.Duration // AckWait and lease TTL
}

const consumerName = "workers"

func (q *Queue) Subject() string { return q.Name + ".jobs" }

// Connect returns a connection that survives its server's restart.
func Connect(url, name string) (*nats.Conn, jetstream.JetStream, error) {
	conn, err := nats.Connect(url, nats.Name(name), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond))
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(conn)
	if err != nil {
		conn.Close()
		return nil, nil, err
	}
	return conn, js, nil
}

// Create creates a queue, with timeout as both its AckWait and its lease TTL.
func Create(ctx context.Context, js jetstream.JetStream, name string, timeout time.Duration) (*Queue, error) {
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{
		Name: name, Subjects: []string{name + ".jobs"}, Retention: jetstream.WorkQueuePolicy,
	})
	if err != nil {
		return nil, err
	}
	_, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: consumerName, AckPolicy: jetstream.AckExplicitPolicy, AckWait: timeout,
	})
	if err != nil {
		return nil, err
	}
	_, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{
		Bucket: "leases-" + name, TTL: timeout,
		LimitMarkerTTL: time.Second, // notifies watchers of expiry
	})
	if err != nil {
		return nil, err
	}
	if _, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "effects-" + name}); err != nil {
		return nil, err
	}
	return Open(ctx, js, name)
}

// Open opens an existing queue. It reads the timeout from the server, so that all workers agree on it.
func Open(ctx context.Context, js jetstream.JetStream, name string) (*Queue, error) {
	q := &Queue{Name: name, JS: js, Conn: js.Conn()}
	var err error
	if q.stream, err = js.Stream(ctx, name); err != nil {
		return nil, fmt.Errorf("queue %s: %w", name, err)
	}
	if q.consumer, err = q.stream.Consumer(ctx, consumerName); err != nil {
		return nil, fmt.Errorf("queue %s: %w", name, err)
	}
	if q.Leases, err = js.KeyValue(ctx, "leases-"+name); err != nil {
		return nil, fmt.Errorf("queue %s: %w", name, err)
	}
	if q.Effects, err = js.KeyValue(ctx, "effects-"+name); err != nil {
		return nil, fmt.Errorf("queue %s: %w", name, err)
	}
	status, err := q.Leases.Status(ctx)
	if err != nil {
		return nil, fmt.Errorf("queue %s: %w", name, err)
	}
	q.Timeout = status.TTL()
	if wait := q.consumer.CachedInfo().Config.AckWait; wait != q.Timeout || wait <= 0 {
		return nil, fmt.Errorf("queue %s: AckWait (%v) must be positive and equal the lease TTL (%v)", name, wait, q.Timeout)
	}
	return q, nil
}

// Publish adds jobs to the stream, which deduplicates them by ID.
func (q *Queue) Publish(ctx context.Context, jobs ...Job) error {
	for _, j := range jobs {
		if j.ID == "" || !utf8.ValidString(j.ID) { // JSON would replace the invalid bytes
			return fmt.Errorf("job id %q is empty or not UTF-8; no job was sent", j.ID)
		}
	}
	for _, j := range jobs {
		data, err := json.Marshal(j)
		if err != nil {
			return err
		}
		if _, err := q.JS.Publish(ctx, q.Subject(), data, jetstream.WithMsgID(j.Key())); err != nil {
			return err
		}
	}
	return nil
}

// Apply stores a job's effect with a create-only write, and reports whether this call created it.
// A nil error means that an effect is stored. After any error, the job must not be acked.
func (q *Queue) Apply(ctx context.Context, j Job, e Effect) (first bool, err error) {
	data, err := json.Marshal(e)
	if err != nil {
		return false, err
	}
	_, err = q.Effects.Create(ctx, j.Key(), data)
	// ErrKeyExists is not enough. In a cluster, it also matches a conflict with a write that the
	// leader has only proposed, and that write is lost if the leader fails.
	var apiErr *jetstream.APIError
	if errors.As(err, &apiErr) && apiErr.ErrorCode == jetstream.JSErrCodeStreamWrongLastSequence {
		return false, nil
	}
	return err == nil, err
}
