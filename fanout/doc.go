// Package fanout makes typed quorum calls over ordinary RPCs, such as unary gRPC or HTTP. It starts the RPCs, hedges,
// picks the error to report, and cleans up after stragglers: the RPCs that are still running when their call has ended.
//
//	reads := fanout.New[string](fanout.Config{})
//	replies, err := fanout.Call(ctx, reads, replicas, get, fanout.Options[string, Row]{Adaptive: true, CancelUnused: true})
//
// [Call] sends one request to a set of replicas. [Gather] reads or writes many items, each on its own replicas, with shared
// RPCs and a result per item. [Batch] is its cheaper form for writes that need only one verdict. Each is one entry
// in the [waitlist.WaitingList] of a [Group], so it shows on the debug page and in the metrics. The rest of this overview
// applies to all three.
//
// # The context of an RPC
//
// An RPC's context has the values of the caller's, but not its cancellation or deadline, so the write to the third
// replica continues after the handler has returned. Its deadline is the start of the call plus the group's Timeout. For
// reads, see [Options].CancelUnused.
//
// Stragglers read those values, so ctx must stay valid until Settled. Some frameworks reuse theirs for the next request:
// with gin, pass c.Request.Context(); with fasthttp, copy the values that you need into a new context.
//
// The context always ends when the rpc function returns. Read an HTTP body before returning, and give a stream a context
// of its own, as the stream example does.
//
// # Skipped peers
//
// A peer that is down (see [Group.PeerDown]) or busy (see [Config]) at the start of a call is skipped: it
// is not called, and has failed in class 0 with the reason given to PeerDown, or with an error that matches [ErrBusy].
// If skipped peers alone decide a quorum, nothing is sent and the error matches [waitlist.ErrUnreachable]. A peer that goes
// down before it has responded fails at that moment. Neither PeerUp nor its response changes that.
//
// # Panics
//
// A panic in rpc, Classify, Equal or Settled goes to the group's OnPanic, or ends the process if there is none. Except in
// Settled, a recovered panic or a [runtime.Goexit] is a failure of that peer, in class 0. Zone, PerZone and replicas run on
// the caller's goroutine before anything is sent, and their panics propagate to it; Settled is then not called.
//
// # Testing
//
// Hedging and Timeout follow the group's Clock. On any clock but the system's, Timeout puts no deadline on an RPC's context,
// and instead cancels it with the cause [context.DeadlineExceeded]. [waitlist.FakeClock.Advance] starts the hedges that
// fall due, but does not wait for their RPCs; [testing/synctest.Wait] does.
package fanout
