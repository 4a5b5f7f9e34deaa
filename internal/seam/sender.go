package seam

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/sendq"
)

// SenderOf returns the Sender of a WaitingList, or of a struct that embeds one. For any other list
// it returns nil.
var SenderOf func(list any) Sender

// Sender is a list as package pipeline sees it.
type Sender interface {
	Linked
	// Timeout returns Options.Timeout, or its default.
	Timeout() time.Duration
	// OpenOutbox starts to queue the messages for a peer. The outbox tells the link whether it is
	// behind.
	OpenOutbox(peer uint64, link *link.Link) Outbox

	// Closed reports whether the list has begun to shut down.
	Closed() bool
	// Down returns why a peer is down, or nil.
	Down(peer uint64) error
	// Names calls wait, and reports whether a message has named the peer meanwhile, or an entry
	// that is parked or settling names it afterwards.
	Names(peer uint64, wait func()) bool
	// Forget drops what the list knows about a peer. It ends no entry, and runs no user code.
	Forget(peer uint64)
}

// Outbox is the messages for one connection. One goroutine calls Next, while another may call
// Backlog and Shed.
type Outbox interface {
	// Next waits for messages, and returns up to room of them in an array that it reuses. It
	// returns no messages if ctx ends, or if no more messages will come.
	Next(ctx context.Context, room int) []any
	// Backlog describes what Next has yet to return.
	Backlog() sendq.Backlog
	// Shed reports whether the backlog contains a message whose Seq is at most due. If so, Shed
	// drops the backlog. The outbox is then behind, until Next has returned all the messages that
	// remain.
	Shed(due sendq.Seq) (late bool)
	// Close stops queuing.
	Close()
}

// NextBatch returns the next messages of o in a new slice. It returns nil if ctx has ended, or if
// no more messages will come. It panics if a message is not an M.
func NextBatch[M any](ctx context.Context, o Outbox, room int) []M {
	values := o.Next(ctx, room)
	if len(values) == 0 || ctx.Err() != nil {
		return nil
	}
	batch := make([]M, len(values))
	for i, value := range values {
		m, ok := value.(M)
		if !ok && (value != nil || any(m) != nil) { // nil is an M if that is an interface
			panic(fmt.Sprintf("waitlist: Outbox: a message is %T, not %v", value, reflect.TypeFor[M]()))
		}
		batch[i] = m
	}
	clear(values)
	return batch
}
