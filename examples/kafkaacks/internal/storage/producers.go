package storage

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Producers is the state of a partition's idempotent producers, by producer id. It is rebuilt from the log.
type Producers map[int64]*producer

type producer struct {
	epoch  int16
	recent []BatchInfo // as many as a producer may have in flight
}

const producerWindow = 5

// Check validates a batch's sequence number. For a duplicate, it returns the original.
func (p Producers) Check(i BatchInfo) (repeated *BatchInfo, err error) {
	if i.producer < 0 {
		return nil, nil
	}
	known := p[i.producer]
	switch {
	case known != nil && i.epoch < known.epoch:
		return nil, kerr.InvalidProducerEpoch
	case known == nil || i.epoch > known.epoch:
		// A new producer or epoch starts at sequence 0.
		if i.sequence != 0 {
			return nil, kerr.OutOfOrderSequenceNumber
		}
		return nil, nil
	}
	at := slices.IndexFunc(known.recent, func(r BatchInfo) bool {
		return r.sequence == i.sequence && r.count == i.count
	})
	if at >= 0 {
		return &known.recent[at], nil
	}
	last := known.recent[len(known.recent)-1].lastSequence()
	if i.sequence != int32((int64(last)+1)&(1<<31-1)) {
		return nil, kerr.OutOfOrderSequenceNumber
	}
	return nil, nil
}

// Record adds a batch that is in the log.
func (p Producers) Record(i BatchInfo) {
	if i.producer < 0 {
		return
	}
	known := p[i.producer]
	if known == nil || known.epoch != i.epoch {
		known = &producer{epoch: i.epoch}
		p[i.producer] = known
	}
	if len(known.recent) == producerWindow {
		known.recent = append(known.recent[:0], known.recent[1:]...)
	}
	known.recent = append(known.recent, i)
}
