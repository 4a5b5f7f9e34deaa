package oracle

import (
	"testing"

	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestListsUnderConcurrentOperations(t *testing.T) {
	for _, race := range Races {
		t.Run(race.Name, func(t *testing.T) {
			t.Parallel()
			seed := kit.Seed(t)
			for round := range trials(300) {
				if err := race.Try(seed, round, 4); err != nil {
					report(t, err)
				}
			}
		})
	}
}
