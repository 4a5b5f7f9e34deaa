package kafka

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/protocol"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/purgatory"
)

// maxFetchBytes is fetch.max.bytes: it limits the records in a response. A larger backlog takes
// several fetches.
const maxFetchBytes = 15 << 20

// A fetchPart is one partition of a Fetch request.
type fetchPart struct {
	purgatory.Position
	topic  int // index in the request and the response
	index  int32
	limit  int
	leader *leader
	err    error
}

// fetch replies once MinBytes are available, or at once if any partition has an error.
func (c *conn) fetch(req *kmsg.FetchRequest, r *reply) {
	var parts []fetchPart
	var positions []purgatory.Position
	for i, t := range req.Topics {
		for _, p := range t.Partitions {
			part := fetchPart{topic: i, index: p.Partition, limit: max(int(p.PartitionMaxBytes), 0)}
			part.Offset = p.FetchOffset
			part.resolve(c.broker, t.Topic, req.ReplicaID)
			parts, positions = append(parts, part), append(positions, part.Position)
		}
	}
	r.body = func() kmsg.Response { return fetchResponse(req, parts) }
	if len(parts) == 0 || slices.ContainsFunc(parts, func(p fetchPart) bool { return p.err != nil }) {
		r.done()
		return
	}
	enough := func() bool {
		var size int64
		for _, p := range parts {
			size += min(p.leader.log.Bytes(p.Offset, p.End()), int64(p.limit))
		}
		return size >= int64(req.MinBytes)
	}
	purgatory.DelayFetch(positions, time.Duration(req.MaxWaitMillis)*time.Millisecond, &c.session, enough, r.done)
}

// resolve finds the partition and the list to wait in, and records a follower's progress.
func (p *fetchPart) resolve(b *Broker, topic string, replica int32) {
	if p.leader, p.err = b.lookUp(topic, p.index); p.err != nil {
		return
	}
	p.List = p.leader.Committed
	if replica >= 0 {
		if p.err = p.leader.recordFetch(replica, p.Offset, time.Now()); p.err != nil {
			return
		}
		p.List = p.leader.Appended
	}
	if p.Offset < 0 || p.Offset > p.leader.log.End() {
		p.err = kerr.OffsetOutOfRange
	}
}

// fetchResponse reads the records. It runs on the connection's writer, since a callback must not block.
func fetchResponse(req *kmsg.FetchRequest, parts []fetchPart) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.FetchResponse)
	for _, t := range req.Topics {
		resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Topic: t.Topic})
	}
	maxBytes := min(max(int(req.MaxBytes), 0), maxFetchBytes) // the first batch may exceed it
	left := maxBytes
	for _, p := range parts {
		out := kmsg.NewFetchResponseTopicPartition()
		out.Partition = p.index
		out.HighWatermark, out.LastStableOffset, out.LogStartOffset = -1, -1, -1
		out.RecordBatches = []byte{} // null would be legal, but librdkafka rejects it
		if p.err == nil {
			// Without transactions all that is committed is stable.
			out.HighWatermark, out.LogStartOffset = p.leader.HighWatermark(), 0
			out.LastStableOffset = out.HighWatermark
			out.RecordBatches, p.err = p.leader.log.Read(p.Offset, p.End(), min(left, p.limit), left == maxBytes)
			left -= min(len(out.RecordBatches), left)
		}
		out.ErrorCode = protocol.CodeOf(p.err)
		t := &resp.Topics[p.topic]
		t.Partitions = append(t.Partitions, out)
	}
	return resp
}
