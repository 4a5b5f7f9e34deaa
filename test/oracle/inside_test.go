//go:build waitlistproof

package oracle

import "github.com/waitlist-go/waitlist"

// The model finds these methods by type assertion, so renaming one would otherwise disable its check silently.
var (
	_ interface {
		CheckInvariants() error
		Poison()
	} = (*waitlist.WaitingList[any])(nil)
	_ interface {
		CheckInvariants() error
		Poison()
	} = (*waitlist.WatermarkList[uint64])(nil)
	_ interface{ CheckInvariants() error } = (*waitlist.Session)(nil)
)
