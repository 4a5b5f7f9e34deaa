//go:build waitlistproof

package oracle

import "github.com/waitlist-go/waitlist"

// With the tag the inside is looked at, or this does not compile: a model that looked at nothing would pass as well.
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
