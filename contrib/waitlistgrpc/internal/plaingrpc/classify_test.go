package plaingrpc

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

var errNotFound, errOutage = status.Error(codes.NotFound, ""), status.Error(codes.Unavailable, "")

// call makes a call whose peers return errs, in that order. It needs a bubble.
func call(t *testing.T, errs ...error) *fanout.Error {
	peers := []int{0, 1, 2}[:len(errs)]
	_, err := fanout.Call(t.Context(), fanout.New[int](fanout.Config{}), peers, func(_ context.Context, peer int) (int, error) {
		time.Sleep(time.Duration(1+peer) * time.Millisecond)
		return 0, errs[peer]
	}, fanout.Options[int, int]{})
	time.Sleep(time.Second) // for the stragglers
	return err.(*fanout.Error)
}

// nilStatus is an error whose GRPCStatus returns nil, which gRPC sends as Unknown.
type nilStatus struct{ error }

func (nilStatus) GRPCStatus() *status.Status { return nil }

// lookalike has a method GRPCStatus of another type.
type lookalike struct{ error }

func (lookalike) GRPCStatus(int) string { return "" }

func TestCall_FirstStatusInAnErrorGivesItsClass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		classOf := func(err error) waitlist.Class {
			class, _ := call(t, err).Class()
			return class
		}
		classes := map[codes.Code]waitlist.Class{
			codes.ResourceExhausted: 1, codes.Aborted: 1, codes.PermissionDenied: 2, codes.FailedPrecondition: 2,
			codes.InvalidArgument: 3, codes.NotFound: 3, codes.AlreadyExists: 3, codes.OutOfRange: 3,
		}
		errs := []error{
			errors.New("plain"), nilStatus{errOutage}, lookalike{errOutage},
			errors.Join(errNotFound, errOutage), errors.Join(errOutage, errNotFound),
			errors.Join(waitlist.ErrTimeout, errNotFound), // waitlistgrpc would give class 0
			errors.Join(nilStatus{errOutage}, errNotFound), errors.Join(lookalike{errOutage}, errNotFound),
			call(t, errNotFound), call(t, errors.Join(errNotFound, waitlist.ErrNotParked)),
		}
		for code := codes.Canceled; code <= codes.Unauthenticated+1; code++ {
			errs = append(errs, status.Error(code, ""), fmt.Errorf("wrapped: %w", status.Error(code, "")))
		}
		for _, err := range errs {
			assert.Equal(t, classes[status.Code(err)], classOf(err), "%v", err)
		}
	})
}

// The key is stored on the first two peers. The handler returns the call's error as it is.
func TestCall_StoredKeyIsNotReportedAsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		assert.Equal(t, codes.Unavailable, status.Code(call(t, nil, errOutage, errNotFound)))
		assert.Equal(t, codes.NotFound, status.Code(call(t, errNotFound, errOutage, errNotFound)))
	})
}

// Item 0 is bad, and two replicas of item 1 are out.
func TestBatch_BadItemHidesNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bad := status.Error(codes.InvalidArgument, "")
		errs := []error{bad, bad, bad, nil, errOutage, errOutage}
		err := fanout.Batch(t.Context(), fanout.New[int](fanout.Config{}), 2,
			func(item int) ([]int, int, error) { return []int{3 * item, 3*item + 1, 3*item + 2}, 0, nil },
			func(_ context.Context, peer int, _ []int) error {
				time.Sleep(time.Duration(1+peer) * time.Millisecond)
				return errs[peer]
			}, fanout.BatchOptions[int]{})
		assert.Equal(t, codes.Unavailable, status.Code(err))
		time.Sleep(time.Second) // for the stragglers
	})
}
