package quorumrpc_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc/internal/wire"
)

// These tests play one end of a stream themselves, with frames as plain bytes.

type rawCodec struct{}

func (rawCodec) Name() string                  { return "proto" }
func (rawCodec) Marshal(v any) ([]byte, error) { return v.([]byte), nil }

func (rawCodec) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = bytes.Clone(data)
	return nil
}

func receive(s interface{ RecvMsg(any) error }) (frame []byte, err error) {
	err = s.RecvMsg(&frame)
	return frame, err
}

func encode(m proto.Message) []byte {
	frame, err := proto.Marshal(m)
	if err != nil {
		panic(err)
	}
	return frame
}

func requests(n int, payload []byte) []byte {
	return encode(&wire.Requests{Requests: slices.Repeat([]*wire.Request{{Id: 1, Payload: payload}}, n)})
}

func responses(rs ...*wire.Response) []byte { return encode(&wire.Responses{Responses: rs}) }

func ack(id uint64, payload []byte) *wire.Response {
	return &wire.Response{Id: id, Result: &wire.Response_Ack{Ack: payload}}
}

func nack(id uint64, encoded []byte) *wire.Response {
	return &wire.Response{Id: id, Result: &wire.Response_Nack{Nack: encoded}}
}

// futureField encodes a field that no message has.
func futureField(size int) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, 99, protowire.BytesType), make([]byte, size))
}

const serveMethod = "/waitlist.quorumrpc.v1.Replica/Serve"

func openingV1() metadata.MD {
	return metadata.Pairs("waitlist-method-bin", "write", "waitlist-cluster-bin", "test",
		"waitlist-caller-bin", "caller", "waitlist-replica-bin", "a")
}

// version1 returns a frame of the first version of the protocol.
func version1(t testing.TB, name string) []byte {
	frames, err := os.ReadFile("testdata/version1.txt")
	require.NoError(t, err)
	_, rest, found := strings.Cut(string(frames), "\n"+name+": ")
	require.True(t, found, name)
	frame, err := hex.DecodeString(strings.Fields(rest)[0])
	require.NoError(t, err)
	return frame
}

// openRaw opens a stream to a, and returns its first frame. Like a proxy, it ignores GOAWAY.
func (c *cluster) openRaw(opening metadata.MD) (grpc.ClientStream, []byte, error) {
	conn, err := grpc.NewClient("passthrough:///a", append(c.dialOptions(), grpc.WithStaticStreamWindowSize(64<<10))...)
	require.NoError(c, err)
	c.Cleanup(func() { conn.Close() })
	desc := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	s, err := conn.NewStream(metadata.NewOutgoingContext(c.Context(), opening), desc, serveMethod, grpc.ForceCodec(rawCodec{}))
	require.NoError(c, err)
	greeting, err := receive(s)
	return s, greeting, err
}

// startRawCaller starts a as the only member, and returns a stream to it that is past its greeting.
func (c *cluster) startRawCaller() (*node, grpc.ClientStream) {
	c.members = abc[:1]
	a := c.start("a")[0]
	s, _, err := c.openRaw(openingV1())
	require.NoError(c, err)
	return a, s
}

// startRawReplica lets serve play the method write of a, the only member, and returns a caller.
func (c *cluster) startRawReplica(serve func(grpc.ServerStream) error) *node {
	handler := grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		if metadata.ValueFromIncomingContext(s.Context(), "waitlist-method-bin")[0] == "write" {
			return serve(s)
		}
		_ = s.SendMsg(version1(c, "greeting"))
		<-s.Context().Done()
		return nil
	})
	server := grpc.NewServer(append(waitlistgrpc.ServerOptions(), grpc.ForceServerCodec(rawCodec{}), handler)...)
	c.hosts["a"].back.Store(bufconn.Listen(socketBuffer))
	go server.Serve(c.hosts["a"].back.Load())
	c.Cleanup(server.Stop)
	c.members = abc[:1]
	return c.startCaller()
}

// startFaultyReplica starts a replica that responds to its first request with frames. On later
// streams it acks everything.
func (c *cluster) startFaultyReplica(frames ...[]byte) (caller *node, streams *atomic.Int64) {
	streams = new(atomic.Int64)
	return c.startRawReplica(func(s grpc.ServerStream) error {
		faulty := streams.Add(1) == 1
		for pending := [][]byte{version1(c, "greeting")}; ; faulty = false {
			for _, frame := range pending {
				_ = s.SendMsg(frame) // the next receive fails too
			}
			frame, err := receive(s)
			var got wire.Requests
			if err != nil || proto.Unmarshal(frame, &got) != nil {
				return err
			}
			if pending = frames; !faulty {
				pending = nil
				for _, r := range got.Requests {
					pending = append(pending, responses(ack(r.Id, encode(say("later")))))
				}
			}
		}
	}), streams
}

func TestReplicaSpeaksVersion1(t *testing.T) {
	run(t, func(c *cluster) {
		c.serve = func(_ context.Context, _ *host, _, request string) error {
			if request == "lease" {
				return withDetails(t, "b")
			}
			return nil
		}
		c.start("a")
		opening := openingV1()
		opening.Set("waitlist-future", "ignored")
		s, greeting, err := c.openRaw(opening)
		require.NoError(c, err)
		assert.Equal(c, version1(t, "greeting"), greeting)
		for _, result := range []string{"ack", "nack"} {
			require.NoError(c, s.SendMsg(futureField(10)))
			require.NoError(c, s.SendMsg(version1(t, "request for "+result)))
			frame, err := receive(s)
			require.NoError(c, err)
			assert.Equal(c, version1(t, result), frame)
		}
	})
}

func TestCallerSpeaksVersion1(t *testing.T) {
	run(t, func(c *cluster) {
		caller := c.startRawReplica(func(s grpc.ServerStream) error {
			name, _ := grpc.MethodFromServerStream(s)
			assert.Equal(c, serveMethod, name)
			for key, want := range openingV1() {
				assert.Equal(c, want, metadata.ValueFromIncomingContext(s.Context(), key))
			}
			assert.NoError(c, s.SendMsg(append(version1(t, "greeting"), futureField(10)...)))
			for _, result := range []string{"ack", "nack"} {
				frame, _ := receive(s)
				assert.Equal(c, version1(t, "request for "+result), frame)
				assert.NoError(c, s.SendMsg(futureField(10)))
				assert.NoError(c, s.SendMsg(version1(t, result)))
			}
			<-s.Context().Done()
			return nil
		})
		got, err := caller.write.Do(c.Context(), say("row"))
		require.NoError(c, err)
		assert.Equal(c, "a", got["a"].Value)
		assert.ErrorIs(c, waitlistgrpc.Status(caller.put("lease")), withDetails(t, "b"))
	})
}

// generatorCodec knows only the messages that have the methods of M, as the codecs of vtprotobuf
// and gogo/protobuf do. It panics on any other message.
type generatorCodec[M any] struct {
	marshal   func(M) ([]byte, error)
	unmarshal func(M, []byte) error
}

func (generatorCodec[M]) Name() string                         { return "proto" }
func (c generatorCodec[M]) Marshal(v any) ([]byte, error)      { return c.marshal(v.(M)) }
func (c generatorCodec[M]) Unmarshal(data []byte, v any) error { return c.unmarshal(v.(M), data) }

func TestCodecOfAnotherGeneratorCarriesCalls(t *testing.T) {
	type vt interface {
		MarshalVT() ([]byte, error)
		UnmarshalVT([]byte) error
	}
	type gogo interface {
		Marshal() ([]byte, error)
		Unmarshal([]byte) error
	}
	for _, codec := range []encoding.Codec{
		generatorCodec[vt]{vt.MarshalVT, vt.UnmarshalVT}, generatorCodec[gogo]{gogo.Marshal, gogo.Unmarshal},
	} {
		run(t, func(c *cluster) {
			c.serverOptions = []grpc.ServerOption{grpc.ForceServerCodec(codec)}
			c.start(abc...)
			config := c.nodeConfig("caller")
			config.DialOptions = append(config.DialOptions, grpc.WithDefaultCallOptions(grpc.ForceCodec(codec)))
			caller := c.startWith(config)
			assert.NoError(c, caller.putAll("row"))
			assert.ErrorIs(c, caller.put("conflict"), errConflict)
		})
	}
}

func TestReplicaRefusesAWrongOpening(t *testing.T) {
	run(t, func(c *cluster) {
		c.start("a")
		for key := range openingV1() {
			for _, values := range [][]string{nil, {""}, {"a", "a"}, {strings.Repeat("x", 257)}} {
				opening := openingV1()
				opening[key] = values
				_, _, err := c.openRaw(opening)
				assert.Equal(c, codes.InvalidArgument, status.Code(err))
				assert.ErrorContains(c, err, key)
			}
		}
		for _, key := range []string{"waitlist-cluster-bin", "waitlist-replica-bin"} {
			opening := openingV1()
			opening.Set(key, "other\n")
			_, _, err := c.openRaw(opening)
			assert.Equal(c, codes.FailedPrecondition, status.Code(err))
			assert.ErrorContains(c, err, `"other\n"`)
		}
	})
}

func TestCallerRefusesAWrongGreeting(t *testing.T) {
	greeting := func(cluster, replica string) []byte {
		return encode(&wire.Responses{Greeting: &wire.Greeting{Cluster: []byte(cluster), Replica: []byte(replica)}})
	}
	for want, frame := range map[string][]byte{
		`found replica "b\n" of cluster "test"`: greeting("test", "b\n"),
		`found replica "a" of cluster "xxx`:     greeting(strings.Repeat("x", 1<<20), "a"),
		`found replica "" of cluster ""`:        responses(ack(1, nil)),
		"failed to unmarshal":                   {0xff},
	} {
		run(t, func(c *cluster) {
			caller := c.startRawReplica(func(s grpc.ServerStream) error {
				_ = s.SendMsg(frame) // the next receive fails too
				_, err := receive(s)
				assert.Error(c, err, "the caller sends no request")
				return err
			})
			assert.ErrorIs(c, caller.put("row"), waitlist.ErrTimeout)
			require.ErrorContains(c, caller.Ready(), want)
			assert.Less(c, len(caller.Ready().Error()), 1<<10)
		})
	}
}

// badRequests has frames, and what the status of the stream or the first response then says.
var badRequests = map[string]struct {
	frame []byte
	want  string
}{
	"malformed":         {[]byte{0xff}, "failed to unmarshal"},
	"oversized":         {requests(1, make([]byte, 4<<20)), "larger than max"},
	"too many requests": {requests(4097, nil), "frame has 4097 items"},
	"oversized request": {requests(1, make([]byte, 2<<20+1)), "request has 2097153 bytes"},
	"malformed request": {requests(1, []byte{0xff}), "decode request"},
	"repeated request":  {requests(2, encode(say("conflict"))), "version conflict"},
}

func TestBadFrameOfACallerEndsAtMostItsStream(t *testing.T) {
	for name, row := range badRequests {
		t.Run(name, func(t *testing.T) {
			run(t, func(c *cluster) {
				a, s := c.startRawCaller()
				namesake := c.startCaller()
				_ = s.SendMsg(row.frame) // receive tells why it has failed
				frame, err := receive(s)
				assert.Contains(c, string(frame)+errorText(err), row.want)
				assert.NoError(c, namesake.put("row"))
				assert.EqualValues(c, 3, a.streams.Load())
			})
		})
	}
}

// badResponses has frames that respond to request 1, and what the caller's error or log then says.
var badResponses = map[string]struct {
	frame      []byte
	want       string
	endsStream bool
}{
	"malformed":          {[]byte{0xff}, "failed to unmarshal", true},
	"oversized":          {responses(ack(1, make([]byte, 4<<20))), "larger than max", true},
	"too many responses": {responses(slices.Repeat([]*wire.Response{{}}, 4097)...), "frame has 4097 items", true},
	"unasked for":        {responses(ack(2, nil)), "request 2, which awaits no response", true},
	"repeated":           {responses(ack(1, nil), ack(1, nil)), "request 1, which awaits no response", true},
	"no result":          {responses(&wire.Response{Id: 1}), "Internal desc = response is neither an ack nor a valid nack", false},
	"malformed ack":      {responses(ack(1, []byte{0xff})), "Internal desc = decode response", false},
	"oversized ack":      {responses(ack(1, make([]byte, 2<<20+1))), "response has 2097153 bytes", false},
	"malformed nack":     {responses(nack(1, []byte{0xff})), "valid nack", false},
	"truncated nack":     {responses(nack(1, encode(status.Convert(errConflict).Proto())[:5])), "valid nack", false},
	"nack that is OK":    {responses(nack(1, encode(status.New(codes.OK, "fine").Proto()))), "valid nack", false},
	"oversized nack":     {responses(nack(1, encode(status.New(codes.Aborted, strings.Repeat("x", 8<<10)).Proto()))), "valid nack", false},
	"control characters": {responses(nack(1, encode(status.New(codes.Aborted, "a\nb\x1b\u202e").Proto()))), `a\nb\x1b\u202e`, false},
	"printable text":     {responses(nack(1, encode(status.New(codes.Aborted, `it's C:\é`).Proto()))), `it's C:\é`, false},
}

func TestBadFrameOfAReplicaEndsAtMostItsStream(t *testing.T) {
	for name, row := range badResponses {
		t.Run(name, func(t *testing.T) {
			run(t, func(c *cluster) {
				caller, streams := c.startFaultyReplica(row.frame)
				got, err := caller.write.Do(c.Context(), say("row"))
				if row.endsStream {
					require.NoError(c, err)
					assert.Equal(c, "later", got["a"].Value, "the call is sent again")
					assert.Contains(c, c.log.String(), row.want)
				} else {
					assert.ErrorContains(c, err, row.want)
				}
				assert.NoError(c, caller.put("row"))
				assert.Equal(c, row.endsStream, streams.Load() > 1)
			})
		})
	}
}

func TestStreamThatEndsRightAfterItsLastResponseIsNoFailure(t *testing.T) {
	run(t, func(c *cluster) {
		caller := c.startRawReplica(func(s grpc.ServerStream) error {
			_ = s.SendMsg(version1(t, "greeting")) // the next receive fails too
			if _, err := receive(s); err != nil {
				return err
			}
			return s.SendMsg(version1(t, "ack"))
		})
		time.Sleep(time.Minute)
		require.NoError(c, caller.put("row"))
		time.Sleep(timeout)
		assert.Empty(c, c.log.String())
	})
}

// The callers of these rows read no response, and send until the replica stops them.
func TestCallerTakesUpBoundedMemory(t *testing.T) {
	padded := &wire.Request{Payload: encode(say("hang"))}
	padded.ProtoReflect().SetUnknown(futureField(3 << 20))
	for name, row := range map[string]struct {
		frame       []byte
		maxHandlers int
		handlers    int64 // at most
	}{
		"small requests hang": {requests(4096, encode(say("hang"))), 0, 2048},
		"large requests hang": {requests(1, append(encode(say("hang")), futureField(2<<20-100)...)), 0, 16},
		"unknown fields":      {encode(&wire.Requests{Requests: []*wire.Request{padded}}), 1, 1},
		"large responses":     {requests(4096, encode(say("largest"))), 1, 7},
		"small responses":     {requests(4096, nil), 1, 60_000}, // 32,768 wait, and the rest is in gRPC's buffers
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(c *cluster) {
				var started atomic.Int64
				c.config.MaxHandlers = row.maxHandlers
				c.serve = func(context.Context, *host, string, string) error {
					started.Add(1)
					return nil
				}
				a, s := c.startRawCaller()
				before := liveHeap()
				go func() {
					for range 60 {
						_ = s.SendMsg(row.frame) // fails at the end of the test
					}
				}()
				synctest.Wait()
				assert.Positive(c, started.Load())
				assert.LessOrEqual(c, started.Load(), row.handlers)
				assert.Less(c, liveHeap()-before, int64(100<<20), "including decoded requests and the buffers of gRPC")
				assert.NoError(c, a.put("row"))
				assert.NoError(c, a.shutdownWithin(timeout), "although the caller is frozen")
			})
		})
	}
}

func TestHandle_ResumesOnceTheCallerReadsItsResponses(t *testing.T) {
	const calls = 8 // their responses exceed what a replica holds
	run(t, func(c *cluster) {
		c.config.MaxHandlers = 1
		_, s := c.startRawCaller()
		require.NoError(c, s.SendMsg(requests(calls, encode(say("largest")))))
		synctest.Wait()
		defer time.AfterFunc(timeout, func() { _ = s.CloseSend() }).Stop() // ends a stuck stream
		// No frame has room for two responses.
		for i := range calls {
			_, err := receive(s)
			require.NoError(c, err, "response %d", i)
		}
	})
}

func TestMaxHandlers_HandlerOfAnEarlierStreamMakesRoomWhenItReturns(t *testing.T) {
	run(t, func(c *cluster) {
		c.config.MaxHandlers = 1
		_, earlier := c.startRawCaller()
		require.NoError(c, earlier.SendMsg(requests(1, encode(say("hang")))))
		defer c.burst(c.startCaller(), 1, "row")() // has the same name as the raw caller
		synctest.Wait()
		assert.Zero(c, c.copies("row"))
		assert.NoError(c, earlier.CloseSend())
	})
}

func TestHandle_MalformedRequestIsNotTheFaultOfTheReplica(t *testing.T) {
	run(t, func(c *cluster) {
		_, s := c.startRawCaller()
		assert.Equal(c, codes.InvalidArgument, c.exchange(s, []byte{0xff}, nil).Code())
	})
}

func TestHeadersAndTrailersOfAHandlerAreDiscarded(t *testing.T) {
	run(t, func(c *cluster) {
		c.serve = func(ctx context.Context, _ *host, _, _ string) error {
			md := metadata.Pairs("key", "value")
			return errors.Join(grpc.SetHeader(ctx, md), grpc.SendHeader(ctx, md), grpc.SetTrailer(ctx, md))
		}
		a, s := c.startRawCaller()
		assert.NoError(c, a.put("row"), "a local call")
		require.NoError(c, s.SendMsg(version1(t, "request for ack")))
		frame, _ := receive(s)
		assert.Equal(c, version1(t, "ack"), frame)
		require.NoError(c, s.CloseSend())
		_, err := receive(s)
		require.Error(c, err)
		assert.Empty(c, s.Trailer(), "the stream has kept no trailer")
	})
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestShutdownEndsTheStreamOfAProxyWithoutNackingItsRequests(t *testing.T) {
	run(t, func(c *cluster) {
		a, s := c.startRawCaller()
		require.NoError(c, s.SendMsg(requests(1, encode(say("hang")))))
		synctest.Wait()
		require.NoError(c, a.shutdownWithin(timeout))
		_, err := receive(s)
		assert.ErrorContains(c, err, "replica has shut down")
		_, _, err = c.openRaw(openingV1())
		assert.ErrorContains(c, err, "replica has shut down")
	})
}

func TestCallerThatLeavesIsNoFailureOfTheServer(t *testing.T) {
	for name, row := range map[string]struct {
		end  func(*cluster)
		want codes.Code
	}{
		"shutdown": {func(c *cluster) { assert.NoError(c, c.startCaller().shutdownWithin(timeout)) }, codes.Canceled},
		"shutdown during Check": {func(c *cluster) {
			c.setLatency(timeout, "a")
			assert.NoError(c, c.startCaller().shutdownWithin(timeout))
		}, codes.Canceled},
		"half-close": {func(c *cluster) {
			s, _, err := c.openRaw(openingV1())
			require.NoError(c, err)
			assert.NoError(c, s.CloseSend())
		}, codes.Canceled},
		"storage breaks": {func(c *cluster) {
			caller := c.startCaller()
			c.hosts["a"].broken.Store(true)
			assert.Error(c, caller.put("row"))
		}, codes.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(c *cluster) {
				ended := make(chan codes.Code, 100)
				record := func(server any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
					err := handler(server, s)
					ended <- status.Code(err)
					return err
				}
				c.members, c.serverOptions = abc[:1], []grpc.ServerOption{grpc.StreamInterceptor(record)}
				c.start("a")
				row.end(c)
				synctest.Wait()
				require.NotEmpty(c, ended)
				for range len(ended) {
					assert.Equal(c, row.want, <-ended)
				}
			})
		})
	}
}

// Whatever one caller sends, the replica goes on serving the others, and can shut down.
func FuzzReplica(f *testing.F) {
	for _, row := range badRequests {
		if len(row.frame) < 1<<10 {
			f.Add(row.frame, version1(f, "request for ack"))
		}
	}
	f.Add(version1(f, "request with metadata"), requestsWith(1, nil, []byte{0xff}))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		run(t, func(c *cluster) {
			c.keys = []string{"tenant"}
			a, s := c.startRawCaller()
			_ = s.SendMsg(first) // may end the stream
			_ = s.SendMsg(second)
			synctest.Wait()
			assert.NoError(c, a.put("row"))
			assert.NoError(c, a.shutdownWithin(timeout))
		})
	})
}

// Whatever a replica responds, the call ends, its error is one line, and later calls succeed.
func FuzzCaller(f *testing.F) {
	for _, row := range badResponses {
		if len(row.frame) < 1<<10 {
			f.Add(row.frame, version1(f, "greeting"))
		}
	}
	f.Add(version1(f, "ack"), version1(f, "ack"))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		run(t, func(c *cluster) {
			caller, _ := c.startFaultyReplica(first, second)
			assert.NotRegexp(c, `\p{C}`, errorText(caller.put("row")))
			time.Sleep(12 * timeout) // until a request without a response has ended its stream
			assert.NoError(c, caller.put("row"))
		})
	})
}
