package oracle

import (
	"fmt"

	"github.com/waitlist-go/waitlist/internal/kit"
)

// List has the methods that both lists share.
type List[K comparable] = kit.List[K]

// checkInvariants checks an idle list or session, if the build tag waitlistproof is set.
func checkInvariants(inside any) error {
	if c, ok := inside.(interface{ CheckInvariants() error }); ok {
		if err := c.CheckInvariants(); err != nil {
			return fmt.Errorf("invariant: %w", err)
		}
	}
	return nil
}
