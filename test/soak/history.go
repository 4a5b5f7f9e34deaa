package main

import (
	"runtime"
	"runtime/metrics"
	"time"
)

// sample is what the process holds at one moment.
type sample struct {
	at         time.Duration
	heap       uint64
	goroutines int
	operations uint64 // so far
}

func (s *soak) sample() sample {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(heap)
	return sample{time.Since(s.start), heap[0].Value.Uint64(), runtime.NumGoroutine(), s.operations.Load()}
}

// history is the samples of a run: no more than a picture has room for. When it is full, every second one goes.
type history struct {
	samples []sample
	every   int // of so many samples one is kept
	skipped int
}

const mostSamples = 600

func (h *history) add(s sample) {
	if h.skipped++; h.skipped < h.every {
		return
	}
	h.skipped = 0
	if h.samples = append(h.samples, s); len(h.samples) < mostSamples {
		return
	}
	for i := range mostSamples / 2 {
		h.samples[i] = h.samples[2*i+1]
	}
	h.samples = h.samples[:mostSamples/2]
	h.every = max(2, 2*h.every)
}
