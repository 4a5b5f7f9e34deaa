package main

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
type kind byte

const (
	kindHello    kind = 1 + iota // both ways, first on every connection: who is there
	kindWrite                    // client to leader: ops, under the client's own ids
	kindAnswer                   // leader to client: how each write ended
	kindStore                    // leader to peer: ops, under correlation ids
	kindStored                   // peer to leader: correlation ids that it now holds
	kindRefused                  // peer to leader: correlation ids that it will not hold
	kindAppend                   // leader to peer: ops, under log indexes
	kindHint                     // leader to peer: ops that it did not ack in time
	kindHinted                   // peer to leader: correlation ids of hints that it now holds
	kindSkip                     // leader to peer: a log index; what lies before is no longer there
	kindAppended                 // peer to leader: the log index up to which it holds everything
)

const (
	maxFrame      = 1 << 20   // the longest frame that a reader accepts
	maxBatch      = 64        // the most elements that a writer puts into one frame
	maxBatchBytes = 256 << 10 // the most bytes of keys and values that a writer puts into one frame
	maxOp         = 64 << 10  // the longest key and value together that a leader accepts
)

// What a writer puts into a frame, every reader accepts. A client may send
// longer writes than maxOp, and its leader refuses them. The constants do not
// compile if the largest batch of a leader, or of the client in this program,
// could exceed a frame. An op is encoded with its id and two lengths.
const (
	opOverhead    = 3 * binary.MaxVarintLen64
	frameOverhead = 1 + binary.MaxVarintLen64 // the kind and the number of elements

	_ = uint(maxBatchBytes - maxOp) // so that one op always goes into a batch
	_ = uint(maxFrame - (frameOverhead + maxBatchBytes + maxBatch*opOverhead))
	_ = uint(maxFrame - (frameOverhead + maxBatchBytes + maxOp + maxBatch*opOverhead))
)

var errMalformed = errors.New("malformed frame")

// op is one write. Its id is the client's on the way to the leader, and the
// leader's from there on: a correlation id or a log index.
type op struct {
	id         uint64
	key, value string
}

// size is what the limits count: the bytes of the key and the value.
func (o op) size() int { return len(o.key) + len(o.value) }

func (o op) String() string { return o.key }

// answer tells a client how its write ended. Stored is the leader's id for it.
// An end of 0 says that the write was never parked, so no peer has seen it, and
// why.
type answer struct {
	id, stored uint64
	end        waitlist.End
	why        refusal
}

// refusal says why a leader did not park a write.
type refusal byte

const (
	tooFewPeers refusal = 1 + iota // too many are known to be down
	tooLarge
	listFull
	listClosed
	endOfRefusals
)

func (r refusal) String() string {
	names := [...]string{tooFewPeers: "too few peers up", tooLarge: "too large", listFull: "list full", listClosed: "closing"}
	if r == 0 || r >= endOfRefusals {
		return fmt.Sprintf("refusal(%d)", byte(r))
	}
	return names[r]
}

// hello opens a connection, from both sides. The token is the cluster's: ports
// of loopback are reused quickly, and a peer that was killed must not be
// mistaken for another run's.
type hello struct {
	token  uint64
	client bool
	peer   waitlist.PeerID
}

// verdict is a follower's word on a correlation id or a log index.
type verdict struct {
	kind kind
	id   uint64
}

// weight returns the memory that a queued message holds, in bytes.
func (o op) weight() int    { return 40 + o.size() }
func (answer) weight() int  { return answerBytes }
func (verdict) weight() int { return 16 }

// answerBytes is the weight of a reply.
const answerBytes = 24
