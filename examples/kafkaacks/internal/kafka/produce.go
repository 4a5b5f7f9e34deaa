package kafka

import (
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/protocol"
)

// produce appends to each partition, and replies when all of them have a result.
func (c *conn) produce(req *kmsg.ProduceRequest, r *reply) error {
	resp := req.ResponseKind().(*kmsg.ProduceResponse)
	var partitions int
	for _, t := range req.Topics {
		out := kmsg.NewProduceResponseTopic()
		out.Topic = t.Topic
		out.Partitions = make([]kmsg.ProduceResponseTopicPartition, len(t.Partitions))
		partitions += len(t.Partitions)
		resp.Topics = append(resp.Topics, out)
	}

	var failed atomic.Bool
	var left atomic.Int64
	left.Store(int64(partitions) + 1) // plus one for the loop below
	// The callbacks must not refer to req, or a parked request would keep its records in memory.
	wantsResponse := req.Acks != acksNone
	finishOne := func() {
		if left.Add(-1) > 0 {
			return
		}
		if wantsResponse {
			r.body = func() kmsg.Response { return resp }
		}
		r.done()
	}
	timeout := time.Duration(req.TimeoutMillis) * time.Millisecond
	for i, t := range req.Topics {
		for j, p := range t.Partitions {
			// Each partition writes its own element, so no lock is needed.
			out := &resp.Topics[i].Partitions[j]
			out.Default()
			out.Partition = p.Partition
			done := func(base int64, err error) {
				out.BaseOffset, out.ErrorCode, out.LogStartOffset = base, protocol.CodeOf(err), 0
				if err != nil {
					failed.Store(true)
				}
				finishOne()
			}
			l, err := c.broker.lookUp(t.Topic, p.Partition)
			switch {
			case err != nil:
			case req.TransactionID != nil:
				err = kerr.TransactionalIDAuthorizationFailed
			case req.Acks < acksAll || req.Acks > acksLeader:
				err = kerr.InvalidRequiredAcks
			}
			if err != nil {
				done(-1, err)
				continue
			}
			l.append(p.Records, req.Acks, timeout, &c.session, done)
		}
	}
	finishOne()
	if req.Acks == acksNone && failed.Load() {
		// With acks=0 there is no response. Closing the connection makes the client refresh its metadata.
		return errAcksNone
	}
	return nil
}
