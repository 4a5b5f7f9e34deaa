package queue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// pullExpiry is the lifetime of one pull request.
const pullExpiry = 200 * time.Millisecond

// A Handler starts the job in a message, and must eventually ack or nack it.
type Handler func(Job, jetstream.Msg, *jetstream.MsgMetadata)

// Pull fetches up to free() messages at a time until ctx ends. When that is zero, it waits for freed.
//
// Canceling a pull request would strand the messages in flight until AckWait. So each request is short and runs to
// its end, and messages that arrive after ctx has ended are nacked.
func (q *Queue) Pull(ctx context.Context, free func() int, freed <-chan struct{}, handle Handler, warn func(error)) {
	var late []jetstream.Msg
	for ctx.Err() == nil {
		n := free()
		if n <= 0 {
			select {
			case <-freed:
			case <-ctx.Done():
			}
			continue
		}
		batch, err := q.consumer.Fetch(n, jetstream.FetchMaxWait(pullExpiry))
		if err == nil {
			for msg := range batch.Messages() {
				if ctx.Err() != nil {
					late = append(late, msg)
				} else if err := dispatch(msg, handle); err != nil {
					warn(err)
				}
			}
			err = batch.Error()
		}
		if err != nil {
			warn(err)
			retry.Sleep(ctx, pullExpiry)
		}
	}
	for _, msg := range late {
		if err := msg.Nak(); err != nil {
			warn(err)
		}
	}
}

// dispatch decodes a message for handle. An invalid one is terminated, so that it is not redelivered.
func dispatch(msg jetstream.Msg, handle Handler) error {
	meta, err := msg.Metadata()
	if err != nil {
		return err
	}
	var j Job
	err = json.Unmarshal(msg.Data(), &j)
	if err == nil && j.ID == "" {
		err = errors.New("it has no ID")
	}
	if err != nil {
		return errors.Join(fmt.Errorf("message %d is not a job: %w", meta.Sequence.Stream, err), msg.Term())
	}
	handle(j, msg, meta)
	return nil
}
