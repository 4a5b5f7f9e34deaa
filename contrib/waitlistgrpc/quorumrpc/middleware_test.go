package quorumrpc_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc/internal/wire"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// putWith calls write on all members, with outgoing metadata.
func (n *node) putWith(md metadata.MD, request string) error {
	_, err := n.write.DoQuorum(metadata.NewOutgoingContext(context.Background(), md), all, say(request))
	return err
}

// keepContexts makes the handlers keep their contexts. It returns a function that finds the latest
// context of a request on a host.
func (c *cluster) keepContexts() func(host, request string) context.Context {
	var contexts sync.Map
	c.serve = func(ctx context.Context, h *host, _, request string) error {
		contexts.Store(h.name+request, ctx)
		return nil
	}
	return func(host, request string) context.Context {
		ctx, ok := contexts.Load(host + request)
		require.True(c, ok, "%s has not served %q", host, request)
		return ctx.(context.Context)
	}
}

// incoming returns those of keys that are in the incoming metadata of ctx.
func incoming(ctx context.Context, keys ...string) metadata.MD {
	md, _ := metadata.FromIncomingContext(ctx)
	found := metadata.MD{}
	for _, key := range keys {
		if values, ok := md[key]; ok {
			found[key] = values
		}
	}
	return found
}

func passOn(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	return next(ctx, request)
}

// entries encodes the metadata of a request from keys and values in turn.
func entries(pairs ...string) []byte {
	var md wire.Metadata
	for pair := range slices.Chunk(pairs, 2) {
		md.Entries = append(md.Entries, &wire.Metadata_Entry{Key: pair[0], Value: []byte(pair[1])})
	}
	return encode(&md)
}

func requestsWith(n int, payload, md []byte) []byte {
	return encode(&wire.Requests{Requests: slices.Repeat([]*wire.Request{{Id: 1, Payload: payload, Metadata: md}}, n)})
}

// exchange sends one request on a raw stream, and returns the status of its response.
func (c *cluster) exchange(s grpc.ClientStream, payload, md []byte) *status.Status {
	require.NoError(c, s.SendMsg(requestsWith(1, payload, md)))
	frame, err := receive(s)
	require.NoError(c, err, "the stream stays")
	var got wire.Responses
	require.NoError(c, proto.Unmarshal(frame, &got))
	result := status.New(codes.OK, "").Proto()
	require.NoError(c, proto.Unmarshal(got.Responses[0].GetNack(), result))
	return status.FromProto(result)
}

func TestEachCallCarriesItsOwnValuesOfTheListedKeys(t *testing.T) {
	run(t, func(c *cluster) {
		c.keys = []string{"Tenant", "grpc-trace-bin"}
		contextOf := c.keepContexts()
		a := c.start(abc...)[0]
		var calls sync.WaitGroup
		for i := range 20 {
			calls.Go(func() {
				id := fmt.Sprint(i)
				md := metadata.MD{"TENANT": {id, "", "last"}, "grpc-trace-bin": {"\x00\xff"}, "other": {strings.Repeat("\n", 20<<10)}}
				assert.NoError(c, a.putWith(md, id))
			})
		}
		calls.Wait()
		for i := range 20 {
			for _, name := range abc {
				id := fmt.Sprint(i)
				want := metadata.MD{"tenant": {id, "", "last"}, "grpc-trace-bin": {"\x00\xff"}}
				assert.Equal(c, want, incoming(contextOf(name, id), "tenant", "grpc-trace-bin", "other"))
			}
		}
	})
}

func TestCallerSendsOnlyTheListedKeys(t *testing.T) {
	for frame, keys := range map[string][]string{"request for ack": nil, "request with metadata": {"tenant"}} {
		run(t, func(c *cluster) {
			c.keys = keys
			caller := c.startRawReplica(func(s grpc.ServerStream) error {
				_ = s.SendMsg(version1(t, "greeting")) // the next receive fails too
				got, err := receive(s)
				if err != nil {
					return err
				}
				assert.Equal(c, version1(t, frame), got)
				return s.SendMsg(version1(t, "ack"))
			})
			assert.NoError(c, caller.putWith(metadata.Pairs("tenant", "t", "other", "secret"), "row"))
		})
	}
}

func TestCallNeitherForgesAHeaderNorBorrowsTheTokenOfItsStream(t *testing.T) {
	for name, row := range map[string]struct {
		keys   []string
		ofCall []byte
		token  []string
	}{
		"call has a token":     {[]string{"token"}, entries("Token", "1", "proxy", "forged", "removed", "forged", "token", "2"), []string{"1", "2"}},
		"call has no token":    {[]string{"token"}, entries("proxy", "forged", "waitlist-caller-bin", "forged"), nil},
		"call has no metadata": {[]string{"token"}, nil, nil},
		"replica lists no key": {nil, entries("token", "forged", "proxy", "forged"), []string{"node's"}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(c *cluster) {
				c.keys, c.interceptors = row.keys, []grpc.UnaryServerInterceptor{passOn}
				contextOf := c.keepContexts()
				c.start("a")
				s, _, err := c.openRaw(metadata.Join(openingV1(), metadata.Pairs("token", "node's", "proxy", "true")))
				require.NoError(c, err)
				require.NoError(c, c.exchange(s, encode(say("earlier")), entries("token", "earlier")).Err())
				require.NoError(c, c.exchange(s, encode(say("row")), row.ofCall).Err())
				want := metadata.Pairs("proxy", "true", "waitlist-caller-bin", "caller")
				want.Set("token", row.token...)
				assert.Equal(c, want, incoming(contextOf("a", "row"), "token", "proxy", "removed", "waitlist-caller-bin"))
			})
		})
	}
}

func TestMetadataRunsOnceAndIsCopiedAlthoughTheCallIsResent(t *testing.T) {
	run(t, func(c *cluster) {
		type tenantKey struct{}
		c.keys = []string{"tenant"}
		contextOf := c.keepContexts()
		var runs atomic.Int64
		result, config := metadata.MD{}, c.nodeConfig("a")
		config.Metadata = func(ctx context.Context) metadata.MD {
			runs.Add(1)
			result["Tenant"] = []string{ctx.Value(tenantKey{}).(string)} // Set would lower the case
			return result
		}
		a := c.startWith(config)
		c.start("b")
		c.hosts["b"].broken.Store(true) // ends the stream of the first attempt
		time.AfterFunc(timeout, func() { c.hosts["b"].broken.Store(false) })
		ctx := metadata.AppendToOutgoingContext(context.WithValue(c.Context(), tenantKey{}, "ours"), "tenant", "outgoing")
		spoil := func(q waitlist.Quorum) waitlist.Quorum {
			result["Tenant"][0] = "changed"
			return q
		}
		_, err := a.write.DoQuorum(ctx, spoil, say("row"), waitlist.Timeout(time.Minute))
		require.NoError(c, err)
		assert.EqualValues(c, 1, runs.Load())
		assert.Equal(c, metadata.Pairs("tenant", "ours"), incoming(contextOf("b", "row"), "tenant"))
	})
}

func TestBadMetadataRejectsOnlyItsCall(t *testing.T) {
	run(t, func(c *cluster) {
		c.keys = []string{"k", "k-bin", "k-binding"}
		a := c.start(abc...)[0]
		long := func(size int) string { return "secret" + strings.Repeat("x", size-len("secret")) }
		fits, room := "", largest-len(entries("k", "v"))
		for name, row := range map[string]struct {
			md      metadata.MD
			request string
			want    string
		}{
			"64 values, 16 KiB": {metadata.MD{"k": slices.Repeat([]string{long(255)}, 64)}, "row", fits},
			"65 values":         {metadata.MD{"k": make([]string, 64), "k-bin": {"secret"}}, "row", "too large: metadata has over 64 values"},
			"over 16 KiB":       {metadata.Pairs("k", long(16<<10)), "row", "too large: metadata has over 16384 bytes"},
			"2 MiB together":    {metadata.Pairs("k", "v"), long(room), fits},
			"over 2 MiB":        {metadata.Pairs("k", "v"), long(room + 1), "too large"},
			"line break":        {metadata.Pairs("k", "secret\n"), "row", `key "k" has a value that is not printable`},
			"DEL":               {metadata.Pairs("k", "secret\x7f"), "row", "not printable"},
			"-bin within a key": {metadata.Pairs("k-binding", "secret\n"), "row", "not printable"},
			"space and tilde":   {metadata.Pairs("k", " ~"), "row", fits},
			"not ASCII":         {metadata.Pairs("k", "secret é"), "row", "not printable"},
			"not UTF-8":         {metadata.Pairs("k", "secret\xff"), "row", "not printable"},
		} {
			refused := a.write.List().Stats().Refused
			err := a.putWith(row.md, row.request)
			if row.want == fits {
				assert.NoError(c, err, name)
				continue
			}
			require.ErrorIs(c, err, waitlist.ErrNotParked, name)
			assert.ErrorContains(c, err, row.want)
			assert.NotContains(c, err.Error(), "secret")
			assert.Equal(c, 1, strings.Count(err.Error(), "waitlist:"), err)
			if strings.HasPrefix(row.want, "too large") {
				assert.ErrorIs(c, err, waitlist.ErrTooLarge)
			} else {
				assert.Equal(c, codes.InvalidArgument, status.Code(err))
			}
			assert.Equal(c, codes.InvalidArgument, status.Code(waitlistgrpc.Status(err)), name)
			assert.Equal(c, refused+1, a.write.List().Stats().Refused, "the metrics count it")
			assert.NoError(c, a.putAll("row"))
		}
		assert.NotContains(c, c.log.String(), "secret")
	})
}

// rawMetadata has the metadata of requests, and the nack of a replica that lists the key "k".
var rawMetadata = map[string]struct {
	encoded []byte
	nack    string
}{
	"malformed":          {[]byte{0xff}, "metadata is malformed"},
	"malformed entry":    {[]byte{0x0a, 1, 0xff}, "metadata is malformed"},
	"malformed value":    {[]byte("\x0a\x04\x0a\x01k\x12"), "metadata is malformed"},
	"truncated":          {entries("k", "secret")[:12], "metadata is malformed"},
	"65 values":          {slices.Repeat(entries("k", "secret"), 65), "over 64 values"},
	"over 16 KiB":        {entries("k", "secret", "k", strings.Repeat("x", 16<<10)), "over 16384 bytes"},
	"over 17 KiB":        {futureField(17 << 10), "the limit is 17408"},
	"over 2 MiB":         {futureField(3 << 20), "the limit is 17408"},
	"17 KiB":             {futureField(17<<10 - 5), ""}, // the tag and the length take 5 bytes
	"unprintable":        {entries("k", "secret\n"), "not printable"},
	"unknown field":      {append(futureField(10), entries("k", "v")...), ""},
	"many unlisted keys": {slices.Repeat(entries("other", "\n"), 1000), ""},
}

func TestReplicaNacksBadMetadataOnlyIfItListsAKey(t *testing.T) {
	for _, keys := range [][]string{{"k"}, nil} {
		run(t, func(c *cluster) {
			c.keys, c.interceptors = keys, []grpc.UnaryServerInterceptor{passOn}
			a, s := c.startRawCaller()
			a.checks.Store(0)
			for name, row := range rawMetadata {
				got := c.exchange(s, encode(say(name)), row.encoded)
				if keys == nil || row.nack == "" {
					assert.NoError(c, got.Err(), name)
					continue
				}
				assert.Equal(c, codes.InvalidArgument, got.Code(), name)
				assert.Contains(c, got.Message(), row.nack)
				assert.NotContains(c, got.Message()+c.log.String(), "secret")
				assert.Zero(c, c.copies(name))
			}
			assert.Zero(c, a.checks.Load())
			got := c.exchange(s, encode(say(strings.Repeat("x", largest))), entries("k", "v"))
			assert.Equal(c, keys != nil, got.Code() == codes.ResourceExhausted, "metadata counts toward the 2 MiB")
		})
	}
}

func TestLargestMetadataPassesEvenIfItPilesUp(t *testing.T) {
	run(t, func(c *cluster) {
		c.members, c.keys, c.config.List.Timeout = abc[:1], []string{"k"}, time.Minute
		c.start("a")
		caller, md := c.startCaller(), metadata.Pairs("k", strings.Repeat("x", 16<<10-1))
		require.NoError(c, caller.put("row")) // is fast, and so widens the window
		c.hosts["a"].Freeze()
		time.AfterFunc(timeout, c.hosts["a"].Thaw)
		var calls sync.WaitGroup
		for range 600 { // a frame of 256 would have over 4 MiB
			calls.Go(func() { assert.NoError(c, caller.putWith(md, "row")) })
		}
		calls.Wait()
		assert.Empty(c, c.log.String(), "no stream has ended")
	})
}

// The callers of these rows read no response, and their handlers hang.
func TestMetadataCountsTowardTheLimitsOnMemory(t *testing.T) {
	manyKeys := metadata.MD{}
	for i := range 2000 {
		manyKeys.Set(fmt.Sprint(i), "")
	}
	for name, row := range map[string]struct {
		ofStream metadata.MD
		frame    []byte
		handlers int64 // at most
	}{
		"large value":             {nil, requestsWith(200, encode(say("hang")), entries("k", strings.Repeat("x", 16<<10-1))), 1024},
		"empty entries":           {nil, requestsWith(200, encode(say("hang")), slices.Repeat(entries("", ""), 8<<10)), 1024},
		"many keys on the stream": {manyKeys, requestsWith(4096, encode(say("hang")), entries("k", "v")), 200},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "empty entries" {
				quick.Skip(t)
			}
			run(t, func(c *cluster) {
				c.members, c.keys = abc[:1], []string{"k"}
				a := c.start("a")[0]
				s, _, err := c.openRaw(metadata.Join(openingV1(), row.ofStream))
				require.NoError(c, err)
				before := liveHeap()
				go func() {
					for range 60 {
						_ = s.SendMsg(row.frame) // fails at the end of the test
					}
				}()
				synctest.Wait()
				assert.Positive(c, a.running.Load())
				assert.LessOrEqual(c, a.running.Load(), row.handlers)
				assert.Less(c, liveHeap()-before, int64(100<<20), "including decoded metadata and the buffers of gRPC")
				assert.NoError(c, a.put("row"))
			})
		})
	}
}

func TestInterceptorsRunInOrderAndMayReplaceTheMessages(t *testing.T) {
	run(t, func(c *cluster) {
		mark := func(letter string) grpc.UnaryServerInterceptor {
			return func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
				response, err := next(ctx, say(request.(text).Value+letter))
				return say(response.(text).GetValue() + letter), err
			}
		}
		c.interceptors = []grpc.UnaryServerInterceptor{mark("1"), mark("2")}
		a := c.start(abc...)[0]
		got, err := a.write.DoQuorum(c.Context(), all, say("row"))
		require.NoError(c, err)
		assert.Equal(c, 3, c.copies("row12"))
		for _, name := range abc {
			assert.Equal(c, name+"21", got[name].Value)
		}

		c.interceptors[0] = mark("3") // the node has a copy, even for a later method
		self := func(waitlist.Quorum) waitlist.Quorum { return waitlist.All(a.Roster().ID("a")) }
		got, err = c.handle(a, "later").DoQuorum(c.Context(), self, say("row"))
		require.NoError(c, err)
		assert.Equal(c, "a21", got["a"].Value)
	})
}

func TestInterceptorKnowsTheMethodAndTheCaller(t *testing.T) {
	for name, want := range map[string]string{
		"m":                   "/waitlist.quorumrpc.v1.Replica/m",
		"orders/m":            "/waitlist.quorumrpc.v1.Replica/orders/m",
		"/orders.Store/Write": "/orders.Store/Write",
	} {
		run(t, func(c *cluster) {
			var local, remote atomic.Int64
			inspect := func(ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
				ofContext, _ := grpc.Method(ctx)
				assert.Equal(c, want, ofContext)
				assert.Equal(c, &grpc.UnaryServerInfo{FullMethod: want}, info)
				assert.Equal(c, metadata.Pairs("waitlist-method-bin", name, "waitlist-caller-bin", "a"),
					incoming(ctx, "waitlist-method-bin", "waitlist-caller-bin"))
				assert.NoError(c, grpc.SetHeader(ctx, metadata.Pairs("key", "value")))
				if _, hasPeer := peer.FromContext(ctx); hasPeer {
					remote.Add(1)
				} else {
					local.Add(1)
				}
				return next(ctx, request)
			}
			c.interceptors = []grpc.UnaryServerInterceptor{inspect}
			var methods []*method
			for _, n := range c.start(abc...) {
				methods = append(methods, c.handle(n, name))
			}
			_, err := methods[0].DoQuorum(c.Context(), all, say("row"))
			require.NoError(c, err)
			assert.EqualValues(c, 1, local.Load())
			assert.EqualValues(c, 2, remote.Load())
		})
	}
}

func TestFailureOfAnInterceptorNacksOnlyItsCall(t *testing.T) {
	run(t, func(c *cluster) {
		misbehave := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			switch request.(text).Value {
			case "error":
				return nil, status.Error(codes.Unauthenticated, "no token")
			case "panic":
				panic("as asked")
			case "nil request":
				return next(ctx, nil)
			case "wrong request":
				return next(ctx, &emptypb.Empty{})
			case "nil response":
				return nil, nil
			case "wrong response":
				return &emptypb.Empty{}, nil
			}
			return next(ctx, request)
		}
		c.interceptors = []grpc.UnaryServerInterceptor{passOn, misbehave}
		a := c.start(abc...)[0]
		for request, want := range map[string]string{
			"error":          "Unauthenticated desc = no token",
			"panic":          "Internal desc = handler has panicked",
			"nil request":    "Internal desc = interceptor has given a request of type <nil> instead of *wrapperspb.StringValue",
			"wrong request":  "Internal desc = interceptor has given a request of type *emptypb.Empty",
			"nil response":   "Internal desc = interceptor has given a response of type <nil>",
			"wrong response": "Internal desc = interceptor has given a response of type *emptypb.Empty",
			"conflict":       "Aborted desc = version conflict",
		} {
			assert.ErrorContains(c, a.put(request), want)
			assert.Zero(c, c.copies(request))
			assert.NoError(c, a.putAll("row"))
		}
		assert.EqualValues(c, 4, a.streams.Load(), "one for each method and peer")
	})
}

func TestNilResponseOfAHandlerAcksThroughAnInterceptor(t *testing.T) {
	run(t, func(c *cluster) {
		c.members, c.interceptors = abc[:1], []grpc.UnaryServerInterceptor{passOn}
		m := quorumrpc.Handle(c.start("a")[0].Node, quorumrpc.MethodConfig{Name: "m"},
			func(context.Context, text) (text, error) { return nil, nil })
		got, err := m.Do(c.Context(), say("row"))
		require.NoError(c, err)
		assert.NotNil(c, got["a"])
	})
}

// valueStream is a stream whose context has a value, as after a stream interceptor.
type valueStream struct{ grpc.ServerStream }

func (s valueStream) Context() context.Context {
	return context.WithValue(s.ServerStream.Context(), valueStream{}, "of the stream")
}

func TestContextEndsWithItsCallOnlyOnANodeWithKeysOrInterceptors(t *testing.T) {
	for name, configure := range map[string]func(*cluster){
		"neither":      func(*cluster) {},
		"keys":         func(c *cluster) { c.keys = []string{"k"} },
		"interceptors": func(c *cluster) { c.interceptors = []grpc.UnaryServerInterceptor{passOn} },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(c *cluster) {
				configure(c)
				addValue := func(server any, s grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
					return next(server, valueStream{s})
				}
				c.serverOptions = []grpc.ServerOption{grpc.StreamInterceptor(addValue)}
				contextOf := c.keepContexts()
				a := c.start(abc...)[0]
				c.setLatency(timeout, abc...)
				ctx, cancel := context.WithTimeout(c.Context(), timeout/2)
				defer cancel()
				_, err := a.write.Do(ctx, say("row"))
				require.ErrorIs(c, err, context.DeadlineExceeded)
				time.Sleep(timeout)
				assert.Equal(c, 3, c.copies("row"), "the caller's deadline does not reach the handlers")
				for _, host := range abc {
					assert.Equal(c, name != "neither", contextOf(host, "row").Err() != nil)
				}
				assert.Equal(c, "of the stream", contextOf("b", "row").Value(valueStream{}))

				go a.put("hang")
				synctest.Wait()
				a.kill()
				synctest.Wait()
				assert.Error(c, contextOf("b", "hang").Err(), "the end of the stream ends a running call")
			})
		})
	}
}
