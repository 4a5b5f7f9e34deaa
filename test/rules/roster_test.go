package rules

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/waitlist-go/waitlist"
)

// Each byte enrolls or forgets one of eight names. The model is a slice of names by id.
func FuzzRoster(f *testing.F) {
	for round := range byte(5) {
		data := make([]byte, 200)
		_, _ = rand.NewChaCha8([32]byte{round}).Read(data)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		const names, forgotten = 8, -1
		roster, byID := waitlist.NewRoster[int](), []int{forgotten} // ids start at 1
		for step, b := range data[:min(len(data), 200)] {
			name := int(b % names)
			id := slices.Index(byID, name)
			if b/names%3 == 0 {
				if roster.Forget(name); id > 0 {
					byID[id] = forgotten
				}
			} else {
				if id < 0 {
					id, byID = len(byID), append(byID, name)
				}
				if got := roster.ID(name); int(got) != id {
					t.Fatalf("step %d: ID(%d) = %d, want %d", step, name, got, id)
				}
			}
			for name := range names {
				want := slices.Index(byID, name)
				if got, ok := roster.Lookup(name); ok != (want > 0) || ok && int(got) != want {
					t.Fatalf("step %d: Lookup(%d) = %d, %v; names by id: %v", step, name, got, ok, byID)
				}
			}
			for id, want := range byID {
				if got, ok := roster.Name(waitlist.PeerID(id)); ok != (want != forgotten) || ok && got != want {
					t.Fatalf("step %d: Name(%d) = %d, %v; names by id: %v", step, id, got, ok, byID)
				}
			}
		}
	})
}
