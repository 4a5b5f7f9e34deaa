package seam

import "github.com/waitlist-go/waitlist/internal/window"

// Package health judges peers by what these return. Both take a list, or a struct that embeds one.
var (
	// Tracker returns the tracker of a WaitingList with TrackPeers, and nil for any other list.
	Tracker func(list any) *window.Tracker

	// Due makes a WatermarkList record, from now on, when it reaches each index. The function that
	// Due returns gives the highest index that every member should have by now, or nil if there is
	// none. For any other list, Due returns nil.
	Due func(list any) func() (index any)
)
