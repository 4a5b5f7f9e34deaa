// Package waitlist parks the requests of a cluster node until its peers have responded.
//
// A node accepts a request at once, but can reply only after a majority has stored the write, the log has committed, or
// every participant has voted. A list holds the request meanwhile, with a quorum, a deadline and a callback. The callback
// is called exactly once. No goroutine is blocked per request, and an idle list holds none.
//
// A [WaitingList] is keyed by anything comparable, such as a request id, and each entry has its own [Quorum]. A
// [WatermarkList] is keyed by log index, and its high watermark completes requests in order. For quorum calls over unary
// gRPC or HTTP, start with [github.com/waitlist-go/waitlist/fanout], which also does the fan-out.
//
// # Lifecycle
//
// A request is one Add, Wait or Join. An entry is what is parked under a key; several requests may wait for it.
//
//	Add ──error──▶ rejected: nothing was parked, no callback
//	 │
//	 ▼            Ack, Nack, AckBatch, PeerDown   EndReached, EndUnreachable
//	parked ─────▶ Complete, Advance               EndCompleted, EndReached
//	 │            the deadline                    EndTimedOut
//	 │            the Fail methods, a Fatal nack  EndFailed
//	 │            Truncate                        EndTruncated
//	 │            Session.End                     EndSession
//	 │            Wait's context                  EndCanceled
//	 │            Wait's send                     EndSendFailed
//	 ▼            Shutdown, Close                 EndClosed
//	ended: removed from the list, then the callback runs with no lock held
//	 │
//	 ▼
//	settling (only with OnSettled): the key stays in use, and late responses still count
//	 │
//	 ▼
//	retained (only with Retain, after a success): retries get the same outcome
//
// The first event to claim a request ends it, and later ones change nothing. A late response to an ended entry would
// count for a new entry with the same key, so do not reuse keys.
//
// A parked entry can have reminders ([Remind]), be joined ([WaitingList.AddOrJoin], [OrJoin]), and get a new deadline
// ([WaitingList.Extend]) or quorum ([WaitingList.SetQuorum]).
//
// # Errors and retries
//
// Add before you send. An error that matches [ErrNotParked] then means that this call sent nothing, so a first attempt is
// safe to retry. In every other case the result is unknown, and a retry must be idempotent:
//
//   - The request ended other than as [EndReached] or [EndCompleted]. Peers may have stored it.
//   - It was itself a retry, or got [ErrDuplicateKey] or [ErrUnknownKey]. An earlier call may have sent it.
//   - A WatermarkList rejected it, but its entry is already in the log.
//
// Switch on Outcome.End: Outcome.Err may wrap unrelated errors. [Outcome.Reason] is the error to act on.
//
// # Concurrency
//
// All methods are safe for concurrent use, and callbacks may call them. A callback runs inside the call that ended its
// request: in Ack, in Close, or on the sweeper's timer. Set [Options].Executor if callbacks block or take locks.
//
// Whatever happened before an Ack, Complete or Advance that counted happens before the callback. An operation that ends
// several requests claims all of them before it runs the first callback. If a callback panics or exits its goroutine, the
// others still run, and then the panic or exit propagates. [Options].OnPanic recovers panics.
//
// # Costs
//
//	Add, Wait, Join       one reading of the clock, one hash, one lock. The earliest
//	                      deadline also arms the timer
//	Ack, Nack, Complete   one hash, one lock. Ending an entry reads the clock only
//	                      with OnEnd, Executor or Retain
//	allocations           none for a request with a session, Note, Message, Remind,
//	                      OnSettled and OnEnd. One each for building a quorum of up to 9 peers,
//	                      their payloads or nacks (above 3 peers, a mix may take two),
//	                      a further session, Retain, and a Wait on a custom clock. Two
//	                      per call on an Executor. More above 64 members, and while
//	                      the list grows beyond its recent size
//	Advance, Truncate     one lock, and the requests that end
//	a sweep               amortized, what is due
//	Session.End           the requests in the session
//	PeerDown, FailFunc,   everything parked
//	FailAll, All, Oldest
//	Outstanding           everything parked, and a sort of what it yields
//
// Memory is freed after a peak. bench/RESULTS.md in the repository has the sizes of entries and idle lists.
//
// # When not to use it
//
// A list is not a durable queue: parked requests die with the process. It does not send, retry or elect. If you wait for a
// single response and can afford a goroutine per request, a channel is enough.
package waitlist
