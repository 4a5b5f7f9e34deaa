package quorumrpc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// middleware has the parts of a Config that make a call look like a unary RPC. It is immutable.
type middleware struct {
	keys         keySet
	metadata     func(context.Context) metadata.MD
	interceptors []grpc.UnaryServerInterceptor
}

func newMiddleware(c Config) (middleware, error) {
	keys, err := newKeySet(c.MetadataKeys)
	if err != nil {
		return middleware{}, fmt.Errorf("quorumrpc: MetadataKeys: %w", err)
	}
	if c.Metadata != nil && len(keys) == 0 {
		return middleware{}, errors.New("quorumrpc: Metadata: nothing would be sent, because MetadataKeys is empty")
	}
	for i, interceptor := range c.Interceptors {
		if interceptor == nil {
			return middleware{}, fmt.Errorf("quorumrpc: Interceptors: element %d is nil", i)
		}
	}
	m := middleware{keys, c.Metadata, slices.Clone(c.Interceptors)}
	if m.metadata == nil {
		m.metadata = outgoingMetadata
	}
	return m, nil
}

func outgoingMetadata(ctx context.Context) metadata.MD {
	md, _ := metadata.FromOutgoingContext(ctx)
	return md
}

// encodeMetadata returns the metadata of a new call.
func (m middleware) encodeMetadata(ctx context.Context) ([]byte, error) {
	if len(m.keys) == 0 {
		return nil, nil
	}
	return m.keys.encode(m.metadata(ctx))
}

// fullMethod returns the name by which interceptors know a method.
func fullMethod(name string) string {
	if strings.HasPrefix(name, "/") {
		return name
	}
	return "/" + serviceName + "/" + name
}

// callContexts makes the contexts of the calls on one stream. It is immutable.
//
// Each key of the metadata has one source, which the replica chooses. Letting the stream's values
// win would not be enough: a call could then supply a header that a proxy has removed, and a call
// without a token would pass for the node whose token the stream has.
type callContexts struct {
	parent   context.Context
	perCall  bool // each call has a context of its own
	keys     keySet
	ofStream metadata.MD // the incoming metadata of parent, which has none of keys
}

// forStream returns the contexts of a stream. Without middleware, each call gets the context of the
// stream itself, and a handler may rely on that context to outlive the call.
func (m middleware) forStream(ctx context.Context, o opening) callContexts {
	if len(m.keys) == 0 && len(m.interceptors) == 0 {
		return callContexts{parent: ctx}
	}
	md, isRemote := metadata.FromIncomingContext(ctx) // a copy
	if !isRemote {
		md = metadata.Pairs(methodKey, o.method, callerKey, o.caller)
	}
	for key := range m.keys {
		delete(md, key)
	}
	parent := discardHeaders(metadata.NewIncomingContext(ctx, md), fullMethod(o.method))
	return callContexts{parent: parent, perCall: true, keys: m.keys, ofStream: md}
}

// begin returns the context of a call that has this metadata, and a function that ends the call.
func (c callContexts) begin(encoded []byte) (context.Context, context.CancelFunc, error) {
	ctx := c.parent
	if !c.perCall {
		return ctx, func() {}, nil
	}
	if len(encoded) > 0 {
		md := maps.Clone(c.ofStream) // may share the values, because package metadata returns copies
		if err := c.keys.decode(encoded, md); err != nil {
			return nil, nil, err
		}
		ctx = metadata.NewIncomingContext(ctx, md)
	}
	ctx, cancel := context.WithCancel(ctx)
	return ctx, cancel, nil
}

// intercept returns handler with the interceptors around it.
func intercept[Req, Resp proto.Message](interceptors []grpc.UnaryServerInterceptor, fullMethod string,
	handler func(context.Context, Req) (Resp, error)) func(context.Context, Req) (Resp, error) {
	if len(interceptors) == 0 {
		return handler
	}
	chain := func(ctx context.Context, request any) (any, error) {
		typed, err := fromInterceptor[Req]("request", request)
		if err != nil {
			return nil, err
		}
		return handler(ctx, typed)
	}
	for _, interceptor := range slices.Backward(interceptors) {
		next := crashingIfDiskFails(chain)
		chain = func(ctx context.Context, request any) (any, error) {
			return interceptor(ctx, request, &grpc.UnaryServerInfo{FullMethod: fullMethod}, next)
		}
	}
	return func(ctx context.Context, request Req) (none Resp, _ error) {
		response, err := chain(ctx, request)
		if err != nil {
			return none, err
		}
		return fromInterceptor[Resp]("response", response)
	}
}

// crashingIfDiskFails returns next, but keeps the interceptor around next from recovering a panic
// that must end the process.
func crashingIfDiskFails(next grpc.UnaryHandler) grpc.UnaryHandler {
	return func(ctx context.Context, request any) (any, error) {
		defer func() {
			if value := recover(); value != nil {
				crashIfDiskFailed(value)
				panic(value)
			}
		}()
		return next(ctx, request)
	}
}

// fromInterceptor checks the type of a message. An untyped nil is an error. Otherwise an
// interceptor that recovers from a panic, and returns nothing, would ack a write that has failed.
func fromInterceptor[M proto.Message](kind string, message any) (M, error) {
	typed, ok := message.(M)
	if !ok {
		return typed, status.Errorf(codes.Internal, "interceptor has given a %s of type %T instead of %T", kind, message, typed)
	}
	return typed, nil
}
