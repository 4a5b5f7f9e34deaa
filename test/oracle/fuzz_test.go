package oracle

import (
	"testing"
)

func fuzz(f *testing.F, target Target) {
	for round := range trials(30) {
		f.Add(randomBytes(1, round))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if err := target.Try(data[:min(len(data), 800)], new(Met)); err != nil {
			report(t, err)
		}
	})
}

func FuzzOperations(f *testing.F) { fuzz(f, Targets[0]) }

func FuzzWatermark(f *testing.F) { fuzz(f, Targets[1]) }
