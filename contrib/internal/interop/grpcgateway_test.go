package interop

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/fanout"
)

// handleError is an error handler for runtime.WithErrorHandler. It sends 503 for the three codes
// that grpc-gateway gives a 4xx although a retry may succeed, but 413 for gRPC's size limit.
func handleError(ctx context.Context, mux *runtime.ServeMux, m runtime.Marshaler,
	w http.ResponseWriter, r *http.Request, err error) {
	switch status.Code(err) {
	case codes.ResourceExhausted, codes.Aborted, codes.Canceled:
		// Only these, because HTTPStatus would also turn your own 401 and 501 into 503.
		err = &runtime.HTTPStatusError{HTTPStatus: waitlistgrpc.HTTPStatus(err), Err: err}
	}
	runtime.DefaultHTTPErrorHandler(ctx, mux, m, w, r, err)
}

func TestGRPCGateway_ErrorHandlerGivesNo4xxThatARetryCures(t *testing.T) {
	reply := func(err error, opts ...runtime.ServeMuxOption) int {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil)
		runtime.HTTPError(t.Context(), runtime.NewServeMux(opts...), new(runtime.JSONPb), w, r, err)
		return w.Code
	}
	for _, c := range []struct {
		err                    error
		byDefault, withHandler int
	}{
		{waitlistgrpc.Status(waitlist.ErrFull), 429, 503},
		{waitlistgrpc.Status(fanout.ErrDisagree), 409, 503},
		{waitlistgrpc.Status(context.Canceled), 499, 503},
		{status.Error(codes.ResourceExhausted, "grpc: received message larger than max (5 vs. 4)"), 429, 413},
		{status.Error(codes.Unauthenticated, "no token"), 401, 401},
		{status.Error(codes.Unimplemented, "no such method"), 501, 501},
	} {
		assert.Equal(t, c.byDefault, reply(c.err), "%v, by default", c.err)
		assert.Equal(t, c.withHandler, reply(c.err, runtime.WithErrorHandler(handleError)), "%v", c.err)
	}
}
