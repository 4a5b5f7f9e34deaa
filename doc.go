// Package waitlist parks the requests of a cluster node until its peers have responded.
//
// A node accepts a request at once, but can reply only after a majority has stored the write, the log has committed, or
// every participant has voted. A list holds the request meanwhile, with a quorum, a deadline and a callback. The callback
// is called exactly once. No goroutine is blocked per request, and an idle list holds none.
//
// A [WaitingList] is keyed by anything comparable, such as a request id, and each entry has its own [Quorum]. A
// [WatermarkList] is keyed by log index, and its high watermark completes requests in order.
//
// Two packages also do the sending: [github.com/waitlist-go/waitlist/pipeline] on gRPC streams or TCP, and
// [github.com/waitlist-go/waitlist/fanout] by unary gRPC or HTTP calls.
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
// The first event to claim a request ends it, and later ones change nothing.
//
// # Errors and retries
//
// An error that matches [ErrNotParked] is a rejection: nothing was parked, so you have sent nothing. After any other
// failure peers may have stored the request, so retry only what is idempotent. They may also have it if the rejected
// request was a retry, or if you appended it to the log before a WatermarkList rejected it.
//
// To learn how a request ended, switch on Outcome.End: Outcome.Err may wrap unrelated errors. [Outcome.Reason] is the
// error to act on.
//
// # Concurrency
//
// All methods are safe for concurrent use, and callbacks may call them. A callback runs inside the call that ended its
// request: in Ack, in Close, or on the sweeper's timer. Set [Options].Executor if callbacks take locks or block.
//
// Whatever happened before an Ack, Complete or Advance that counted happens before the callback. An operation that ends
// several requests claims all of them before it runs the first callback. If a callback panics or exits its goroutine, the
// others still run, and then the panic or exit propagates. [Options].OnPanic recovers panics.
//
// docs/limits.md in the repository says what each call costs, and examples/register is a whole node.
package waitlist
