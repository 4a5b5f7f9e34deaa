// Package wire encodes the demo's messages, sends them through bounded queues, and injects network faults.
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/waitlist-go/waitlist"
)

// A frame is a length of four bytes (big endian), a byte for the kind, and a body.
// The length counts the kind and the body. Numbers in a body are uvarints, and
// strings follow their length. Every kind but the first carries a batch, whose
// body starts with the number of elements.
type Kind byte

const (
	KindHello    Kind = 1 + iota // both ways, first on every connection: who is there
	KindWrite                    // client to leader: ops, under the client's own ids
	KindReply                    // leader to client: how each write ended
	KindStore                    // leader to peer: ops, under request ids
	KindStored                   // peer to leader: request ids that it now holds
	KindNack                     // peer to leader: request ids that it will not hold
	KindAppend                   // leader to peer: ops, under log indexes
	KindHint                     // leader to peer: ops that it did not ack in time
	KindHinted                   // peer to leader: request ids of hints that it now holds
	KindSkip                     // leader to peer: a log index; what lies before is no longer there
	KindAppended                 // peer to leader: the log index up to which it holds everything
)

const (
	MaxFrame      = 1 << 20   // the longest frame that a reader accepts
	MaxBatch      = 64        // the most elements that a writer puts into one frame
	MaxBatchBytes = 256 << 10 // the most bytes of keys and values that a writer puts into one frame
	MaxOp         = 64 << 10  // the longest key and value together that a leader accepts
)

// What a writer puts into a frame, every reader accepts. A client may send
// longer writes than MaxOp, and its leader rejects them. The constants do not
// compile if the largest batch of a leader, or of the client in this program,
// could exceed a frame. An op is encoded with its id and two lengths.
const (
	opOverhead    = 3 * binary.MaxVarintLen64
	frameOverhead = 1 + binary.MaxVarintLen64 // the kind and the number of elements

	_ = uint(MaxBatchBytes - MaxOp) // so that one op always goes into a batch
	_ = uint(MaxFrame - (frameOverhead + MaxBatchBytes + MaxBatch*opOverhead))
	_ = uint(MaxFrame - (frameOverhead + MaxBatchBytes + MaxOp + MaxBatch*opOverhead))
)

var ErrMalformed = errors.New("malformed frame")

// Op is one write. Its id is the client's on the way to the leader, and the
// leader's from there on: a request id or a log index.
type Op struct {
	ID         uint64
	Key, Value string
}

// Size is what the limits count: the bytes of the key and the value.
func (o Op) Size() int { return len(o.Key) + len(o.Value) }

func (o Op) String() string { return o.Key }

// Reply tells a client how its write ended. Stored is the leader's id for it. An End of 0 means that it was rejected,
// and Reason says why.
type Reply struct {
	ID, Stored uint64
	End        waitlist.End
	Reason     Rejection
}

// Rejection says why a leader did not park a write.
type Rejection byte

const (
	TooFewPeers Rejection = 1 + iota // too many are known to be down
	TooLarge
	ListFull
	ListClosed
	NumRejections
)

func (r Rejection) String() string {
	names := [...]string{TooFewPeers: "too few peers up", TooLarge: "too large", ListFull: "list full", ListClosed: "closing"}
	if r == 0 || r >= NumRejections {
		return fmt.Sprintf("rejection(%d)", byte(r))
	}
	return names[r]
}

// Hello opens a connection, from both sides. The token is the cluster's: ports
// of loopback are reused quickly, and a peer that was killed must not be
// mistaken for another run's.
type Hello struct {
	Token  uint64
	Client bool
	Peer   waitlist.PeerID
}

// Response is a follower's ack or nack of a request id or a log index.
type Response struct {
	Kind Kind
	ID   uint64
}

// Weight returns the memory that a queued message holds, in bytes.
func (o Op) Weight() int     { return 40 + o.Size() }
func (Reply) Weight() int    { return ReplyBytes }
func (Response) Weight() int { return 16 }

// ReplyBytes is the weight of a reply.
const ReplyBytes = 24
