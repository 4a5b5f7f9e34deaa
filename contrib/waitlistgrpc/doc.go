// Package waitlistgrpc connects gRPC to packages waitlist, pipeline and fanout.
//
// For streams, [Dial] opens a long-lived stream to a peer, whose server uses [ServerOptions] and
// stops with [Shutdown].
//
// For errors, [Classify] sorts those that peers return, and [Status] makes the error that a handler
// returns to its client.
package waitlistgrpc
