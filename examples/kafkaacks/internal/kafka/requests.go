package kafka

import (
	"errors"
	"math/rand/v2"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/protocol"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
)

// These requests never wait.

// lookUp returns a partition if this broker leads it, or an error that sends the client
// to the one that does.
func (b *Broker) lookUp(topic string, index int32) (*leader, error) {
	if l := b.leaderOf(storage.TopicPartition{Topic: topic, Index: index}); l != nil {
		return l, nil
	}
	if all := b.cluster.Metadata(topic); index < 0 || int(index) >= len(all) {
		return nil, kerr.UnknownTopicOrPartition
	}
	return nil, kerr.NotLeaderForPartition
}

func (b *Broker) serveMetadata(req *kmsg.MetadataRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	var alive []int32
	for _, other := range b.cluster.LiveBrokers() {
		at := other.listener.Addr().(*net.TCPAddr)
		resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: other.ID, Host: at.IP.String(), Port: int32(at.Port)})
		alive = append(alive, other.ID)
	}
	resp.ClusterID = new("kafkaacks")
	resp.ControllerID = b.ID

	var names []string
	if req.Topics == nil {
		names = b.cluster.topicNames()
	}
	for _, t := range req.Topics {
		if t.Topic != nil {
			names = append(names, *t.Topic)
		}
	}
	// A repeated name must not multiply the response by the number of its topic's partitions.
	slices.Sort(names)
	names = slices.Compact(names)
	// The field exists since version 4. Older requests always allow it.
	autoCreate := req.Version < 4 || req.AllowAutoTopicCreation
	var rejected int
	for _, name := range names {
		out := kmsg.NewMetadataResponseTopic()
		out.Topic = new(name)
		all := b.cluster.Metadata(name)
		err := error(kerr.UnknownTopicOrPartition)
		if all == nil && autoCreate {
			err = b.cluster.Create(name, defaultMinISR, [][]int32{{1, 2, 3}})
			all = b.cluster.Metadata(name)
		}
		if all == nil {
			out.ErrorCode = protocol.CodeOf(err)
		}
		if errors.Is(err, kerr.PolicyViolation) {
			rejected++
		}
		for i, a := range all {
			p := kmsg.NewMetadataResponseTopicPartition()
			p.Partition, p.Leader, p.LeaderEpoch = int32(i), a.leader(), storage.LeaderEpoch
			p.Replicas, p.ISR = a.replicas, a.ISR
			if !slices.Contains(alive, p.Leader) {
				p.Leader, p.ErrorCode = -1, kerr.LeaderNotAvailable.Code
			}
			out.Partitions = append(out.Partitions, p)
		}
		resp.Topics = append(resp.Topics, out)
	}
	if rejected > 0 {
		b.cluster.logf("broker %d rejected %d new topics: their logs would leave too few file descriptors", b.ID, rejected)
	}
	return resp
}

// serveInitProducerID gives an idempotent producer its id. It is random, since a counter would restart with the
// cluster, and a new producer's batches would be taken for duplicates of those in the logs.
func (b *Broker) serveInitProducerID(req *kmsg.InitProducerIDRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	resp.ProducerID = -1
	if req.TransactionalID != nil {
		resp.ErrorCode = kerr.TransactionalIDAuthorizationFailed.Code
		return resp
	}
	resp.ProducerID = rand.Int64()
	return resp
}

const (
	latestOffset   = -1
	earliestOffset = -2
)

func (b *Broker) serveListOffsets(req *kmsg.ListOffsetsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	for _, t := range req.Topics {
		out := kmsg.NewListOffsetsResponseTopic()
		out.Topic = t.Topic
		for _, p := range t.Partitions {
			o := kmsg.NewListOffsetsResponseTopicPartition()
			o.Partition = p.Partition
			o.Offset, o.Timestamp = -1, -1
			l, err := b.lookUp(t.Topic, p.Partition)
			switch {
			case err != nil:
			case p.Timestamp == earliestOffset:
				o.Offset, o.LeaderEpoch = 0, storage.LeaderEpoch
			case p.Timestamp == latestOffset && l.HighWatermark() < l.inherited:
				// The checkpoint may be stale, so a client may have seen a higher offset before.
				err = kerr.OffsetNotAvailable
				if req.Version < 5 { // such a client does not know that error
					err = kerr.LeaderNotAvailable
				}
			case p.Timestamp == latestOffset:
				o.Offset, o.LeaderEpoch = l.HighWatermark(), storage.LeaderEpoch
			default: // lookup by timestamp
				err = kerr.UnsupportedForMessageFormat
			}
			o.ErrorCode = protocol.CodeOf(err)
			out.Partitions = append(out.Partitions, o)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}
