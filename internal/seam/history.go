package seam

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/window"
)

// Package health judges peers by what these return. Both take a list, or a struct that embeds one.
var (
	// History returns a function that copies the windows of a WaitingList with TrackPeers, and reads its clock.
	// For any other list it returns nil.
	History func(list any) func() (*window.History, time.Time)

	// Due makes a WatermarkList date its indexes from now on. The function that it returns gives the highest index that
	// every member should have, or nil. For any other list Due returns nil.
	Due func(list any) func() (index any)
)
