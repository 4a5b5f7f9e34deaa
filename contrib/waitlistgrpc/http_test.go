package waitlistgrpc_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/fanout"
)

func TestHTTPStatus_ErrorsOfTheLibrary(t *testing.T) {
	for err, want := range map[error]int{
		nil:                       200,
		waitlist.ErrTooLarge:      413,
		waitlist.ErrInvalidQuorum: 500,
		waitlist.ErrFull:          503,
		waitlist.ErrDuplicateKey:  503,
		fanout.ErrDisagree:        503,
		context.Canceled:          503,
		errPlain:                  503,
		errShed:                   503,
		waitlist.ErrTimeout:       504,
		context.DeadlineExceeded:  504,
	} {
		assert.Equal(t, want, waitlistgrpc.HTTPStatus(err), "%v", err)
		assert.Equal(t, want, waitlistgrpc.HTTPStatus(waitlistgrpc.Status(err)), "the status of %v", err)
	}
}

func TestHTTPStatus_OnlyARefusalThatNoRetryCuresGivesA4xx(t *testing.T) {
	final := map[codes.Code]int{
		codes.InvalidArgument: 400, codes.FailedPrecondition: 400, codes.OutOfRange: 400,
		codes.PermissionDenied: 403, codes.NotFound: 404, codes.AlreadyExists: 409,
	}
	for code := codes.Canceled; code <= codes.Unauthenticated; code++ {
		want, isFinal := final[code]
		if !isFinal {
			want = 503
		}
		refuses := fails(status.Error(code, "refused"))
		err := call(t.Context(), newGroup(t, fanout.Config{}), serve(t, refuses, refuses, returns("v")), options{})
		assert.Equal(t, want, waitlistgrpc.HTTPStatus(err), "two peers return %v", code)

		err = call(t.Context(), newGroup(t, fanout.Config{}), serve(t, refuses, fails(errPlain), returns("v")), options{})
		assert.Equal(t, 503, waitlistgrpc.HTTPStatus(err), "one peer returns %v, and one is out", code)
		assert.Equal(t, isFinal, waitlistgrpc.HTTPStatus(status.Error(code, "refused")) < 500, "%v, given directly", code)
	}
}

// This test fails if gRPC changes the wording of its errors for size.
func TestHTTPStatus_MessageOverTheSizeLimitOfGRPCGives413(t *testing.T) {
	peers := serve(t, returns(oversized), returns(oversized), returns(oversized))
	put := func(opts ...grpc.CallOption) func(context.Context, *node) (string, error) {
		return func(ctx context.Context, n *node) (string, error) { return "", n.putOversized(ctx, opts...) }
	}
	for name, rpc := range map[string]func(context.Context, *node) (string, error){
		"the peer's limit":                 put(),
		"the peer's limit, after gzip":     put(grpc.UseCompressor(gzip.Name)),
		"this node's limit for sending":    put(grpc.MaxCallSendMsgSize(1 << 20)),
		"this node's limit for a response": get,
	} {
		_, err := fanout.Call(t.Context(), newGroup(t, fanout.Config{}), peers, rpc, options{})
		assert.Equal(t, 413, waitlistgrpc.HTTPStatus(fmt.Errorf("put: %w", err)), "%s: %v", name, err)
		assert.Equal(t, 503, waitlistgrpc.HTTPStatus(errors.Join(err, waitlist.ErrClosed)), "%s, beside an outage", name)
	}
}

func TestHTTPStatus_SizeErrorOfASharedStreamGives503OnceItIsFormatted(t *testing.T) {
	size := serve(t, returns("v"))[0].putOversized(t.Context())
	list := waitlist.New[int](waitlist.Options{})
	for name, end := range map[string]func(error){
		"FailAll": func(err error) { list.FailAll(err) },
		"NackAs":  func(err error) { list.NackAs(1, 1, err, waitlistgrpc.Classify(err)) },
	} {
		for verb, want := range map[string]int{"%w": 413, "%v": 503} {
			out, _ := list.Wait(t.Context(), 1, waitlist.All(1), func() error {
				end(fmt.Errorf("stream: "+verb, size))
				return nil
			})
			assert.Equal(t, want, waitlistgrpc.HTTPStatus(waitlistgrpc.StatusOf(out)), "%s with %s", name, verb)
		}
	}
}

func TestHTTPStatus_PeersStatusForErrTooLargeGives413(t *testing.T) {
	assert.Equal(t, 413, waitlistgrpc.HTTPStatus(received(t, waitlist.ErrTooLarge).Err()))
}

// The steps are those of the godoc of HTTPStatus.
func TestHTTPStatus_ListNeedsStatusOfAndNackAs(t *testing.T) {
	refusal := status.Error(codes.InvalidArgument, "bad row")
	// respond has the peers nack with errs in turn, and the remaining peer ack.
	respond := func(classify func(error) waitlist.Class, errs ...error) waitlist.Outcome[int] {
		return waitFor(t, func(list *waitlist.WaitingList[int]) {
			for i, err := range errs {
				list.NackAs(1, waitlist.PeerID(i+1), err, classify(err))
			}
			list.Ack(1, 3)
		})
	}
	out := respond(waitlistgrpc.Classify, refusal, refusal)
	assert.Equal(t, 400, waitlistgrpc.HTTPStatus(waitlistgrpc.StatusOf(out)))
	assert.Equal(t, 503, waitlistgrpc.HTTPStatus(out.Err), "the scene must show why a list needs StatusOf")

	for _, errs := range [][]error{{errShed, refusal}, {refusal, errShed}} {
		assert.Equal(t, 503, waitlistgrpc.HTTPStatus(waitlistgrpc.StatusOf(respond(waitlistgrpc.Classify, errs...))), "%v", errs)
	}
	out = respond(func(error) waitlist.Class { return 0 }, errShed, refusal) // as Nack does
	assert.Equal(t, 400, waitlistgrpc.HTTPStatus(waitlistgrpc.StatusOf(out)), "the scene must show why a list needs NackAs")
}

// The steps are those of the godoc of HTTPStatus.
func TestHTTPStatus_WriteThatMustNotBeRepeatedGets500OnlyIfItWasSent(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Capacity: 1})
	write := func(key int, send func() error) int {
		out, err := list.Wait(t.Context(), key, waitlist.All(1), send)
		code := waitlistgrpc.HTTPStatus(waitlistgrpc.StatusOf(out))
		if (code == 503 || code == 504) && !errors.Is(err, waitlist.ErrNotParked) {
			return 500
		}
		return code
	}
	assert.Equal(t, 500, write(1, func() error {
		assert.Equal(t, 503, write(2, nil), "a write that ErrFull has rejected")
		list.NackAs(1, 1, errShed, waitlistgrpc.Classify(errShed))
		return nil
	}))
}

func TestHTTPStatus_ErrorWithTheCodeOKIsNoSuccess(t *testing.T) {
	assert.Equal(t, 503, waitlistgrpc.HTTPStatus(okError{}))
}

// okError is an error whose status has the code OK.
type okError struct{}

func (okError) Error() string              { return "ok" }
func (okError) GRPCStatus() *status.Status { return status.New(codes.OK, "") }
