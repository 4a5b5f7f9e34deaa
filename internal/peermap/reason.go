package peermap

import (
	"errors"

	"github.com/waitlist-go/waitlist/internal/guard"
	"github.com/waitlist-go/waitlist/internal/safetext"
)

// HoldsReasons is embedded in each error of this repository that can hold the reasons of peers that
// are down.
type HoldsReasons struct{}

func (HoldsReasons) marksHolder() {}

// Unchain returns what to keep of the reason why a peer is down. That is the reason itself, unless
// it is or wraps an error that embeds [HoldsReasons]. Keeping such an error would keep the earlier
// reasons too, in a chain without a limit, so Unchain returns only the start of its text.
//
// Unchain runs user code.
func Unchain(reason error) error {
	holds := false
	guard.Each(guard.Ignore, func() { holds = errors.As(reason, new(interface{ marksHolder() })) })
	if !holds {
		return reason
	}
	return errors.New(safetext.Cut(safetext.Sprint(reason), safetext.MaxText))
}
