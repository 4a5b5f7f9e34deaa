package fanout_test

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// Dials are slow, fail, or succeed after they were canceled, and the caller may leave.
func TestStreamExample_OnlyTheReturnedStreamsStayOpen(t *testing.T) {
	rng := rand.New(rand.NewPCG(kit.Seed(t), 0))
	for range quick.FullOrShort(2000, 200) {
		synctest.Test(t, func(t *testing.T) {
			peers, need := []string{"a", "b", "c"}, 1+rng.IntN(3)
			delays, errs := map[string]time.Duration{}, map[string]error{}
			for _, peer := range peers {
				delays[peer], errs[peer] = time.Duration(rng.IntN(4)), []error{nil, nil, nil, errOutage}[rng.IntN(4)]
			}
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			leaving := time.AfterFunc(time.Duration(1+rng.IntN(8)), leave)
			dialed := make(chan context.Context, len(peers))
			streams, err := openStreams(ctx, fanout.New[string](fanout.Config{}), peers, need, func(ctx context.Context, peer string) error {
				dialed <- ctx
				time.Sleep(delays[peer])
				return errs[peer]
			})
			stayed := leaving.Stop()
			time.Sleep(time.Second)

			open := 0
			for len(dialed) > 0 {
				if (<-dialed).Err() == nil {
					open++
				}
			}
			require.True(t, err != nil || len(streams) == need)
			if stayed {
				require.Len(t, streams, open)
			}
		})
	}
}
