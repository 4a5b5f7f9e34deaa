// Package waitlistgrpc translates errors between gRPC and packages waitlist and fanout. [Classify] sorts the errors that
// peers return, and [Status] makes the error that a handler returns to its client.
package waitlistgrpc
