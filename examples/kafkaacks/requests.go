package main

import (
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file answers the requests that wait for nothing.

// versions says which requests there are. asked is nil if the question itself came in a
// version that is too new; then the answer is in the oldest, which everybody can read.
func versions(asked *kmsg.ApiVersionsRequest) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	if asked == nil {
		resp.ErrorCode = kerr.UnsupportedVersion.Code
	} else {
		resp.Version = asked.Version
	}
	for key, s := range served {
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey, k.MinVersion, k.MaxVersion = key.Int16(), s.lowest, s.highest
		resp.ApiKeys = append(resp.ApiKeys, k)
	}
	return resp
}

// lookUp returns a partition if this broker leads it, or an error that sends the client
// to the one that does.
func (b *broker) lookUp(topic string, index int32) (*leader, error) {
	if l := b.leaderOf(partitionName{topic, index}); l != nil {
		return l, nil
	}
	if all := b.cluster.metadata(topic); index < 0 || int(index) >= len(all) {
		return nil, kerr.UnknownTopicOrPartition
	}
	return nil, kerr.NotLeaderForPartition
}

func (b *broker) serveMetadata(req *kmsg.MetadataRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	var alive []int32
	for _, other := range b.cluster.living() {
		at := other.listener.Addr().(*net.TCPAddr)
		mb := kmsg.NewMetadataResponseBroker()
		mb.NodeID, mb.Host, mb.Port = other.id, at.IP.String(), int32(at.Port)
		resp.Brokers = append(resp.Brokers, mb)
		alive = append(alive, other.id)
	}
	resp.ClusterID = new("kafkaacks")
	resp.ControllerID = b.id // anyone can do what a controller is asked for

	var names []string
	if req.Topics == nil {
		names = b.cluster.topicNames()
	}
	for _, t := range req.Topics {
		if t.Topic != nil {
			names = append(names, *t.Topic)
		}
	}
	// The field exists since version 4. Older requests always allow it.
	autoCreate := req.Version < 4 || req.AllowAutoTopicCreation
	for _, name := range names {
		out := kmsg.NewMetadataResponseTopic()
		out.Topic = new(name)
		all := b.cluster.metadata(name)
		err := error(kerr.UnknownTopicOrPartition)
		if all == nil && autoCreate {
			err = b.cluster.create(name, usualMinInSync, [][]int32{{1, 2, 3}})
			all = b.cluster.metadata(name)
		}
		if all == nil {
			out.ErrorCode = codeOf(err)
		}
		for i, a := range all {
			p := kmsg.NewMetadataResponseTopicPartition()
			p.Partition, p.Leader, p.LeaderEpoch = int32(i), a.leader(), leaderEpoch
			p.Replicas, p.ISR = a.replicas, a.inSync
			if !slices.Contains(alive, p.Leader) {
				p.Leader, p.ErrorCode = -1, kerr.LeaderNotAvailable.Code
			}
			out.Partitions = append(out.Partitions, p)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// serveInitProducerID gives an idempotent producer its id.
func (b *broker) serveInitProducerID(req *kmsg.InitProducerIDRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	resp.ProducerID = -1
	if req.TransactionalID != nil {
		resp.ErrorCode = kerr.TransactionalIDAuthorizationFailed.Code
		return resp
	}
	resp.ProducerID = b.cluster.nextProducerID()
	return resp
}

const (
	latestOffset   = -1
	earliestOffset = -2
)

func (b *broker) serveListOffsets(req *kmsg.ListOffsetsRequest) kmsg.Response {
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
				o.Offset, o.LeaderEpoch = 0, leaderEpoch
			case p.Timestamp == latestOffset:
				o.Offset, o.LeaderEpoch = l.highWatermark(), leaderEpoch
			default: // a time, and nobody looks into records here
				err = kerr.UnsupportedForMessageFormat
			}
			o.ErrorCode = codeOf(err)
			out.Partitions = append(out.Partitions, o)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}
