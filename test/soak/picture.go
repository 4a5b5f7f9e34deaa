package main

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"time"
)

// The picture has one curve above the other, so that it can be read on a phone.
const (
	width, left, right = 480, 12, 468
	top, panel, curve  = 44, 130, 82
)

const head = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" role="img" aria-labelledby="t d" font-family="ui-sans-serif,system-ui,-apple-system,Segoe UI,Helvetica,Arial,sans-serif" font-size="14">
<title id="t">A soak of %v</title>
<desc id="d">%s</desc>
<style>
.bg{fill:#fff}.ink{fill:#1f2328}.soft{fill:#59636e}.axis{stroke:#c8d1da}.curve{fill:none;stroke:#0969da;stroke-width:1.5}.h{font-weight:600}
@media (prefers-color-scheme:dark){.bg{fill:#0d1117}.ink{fill:#e6edf3}.soft{fill:#9198a1}.axis{stroke:#3d444d}.curve{stroke:#58a6ff}}
</style>
<rect class="bg" width="%[1]d" height="%[2]d" rx="10"/>
`

// series is one curve: a value for each sample.
type series struct {
	name, unit string
	values     []float64
}

// draw draws heap, goroutines and rate over time.
func (h *history) draw() []byte {
	curves := h.series()
	if len(curves[0].values) == 0 {
		return nil
	}
	length := h.samples[len(h.samples)-1].at
	height := top + len(curves)*panel + 10
	var described strings.Builder
	for _, c := range curves {
		least, most := c.bounds()
		fmt.Fprintf(&described, "%s: %s to %s%s. ", c.name, short(least), short(most), c.unit)
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, head, width, height, length.Round(time.Second), described.String())
	fmt.Fprintf(&b, `<text class="ink h" x="%d" y="28" font-size="16">%v of soaking</text>`+"\n", left, length.Round(time.Second))
	for i, c := range curves {
		h.drawPanel(&b, c, top+i*panel)
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

func (h *history) drawPanel(b *bytes.Buffer, c series, y int) {
	least, most := c.bounds()
	bottom := y + 26 + curve
	fmt.Fprintf(b, `<text class="ink h" x="%d" y="%d">%s</text><text class="soft" x="%d" y="%d" text-anchor="end">%s to %s%s</text>`+"\n",
		left, y+16, c.name, right, y+16, short(least), short(most), c.unit)
	fmt.Fprintf(b, `<path class="axis" d="M%d %dH%d"/><path class="curve" d="`, left, bottom, right)
	length := h.samples[len(h.samples)-1].at
	for i, v := range c.values {
		x := left + float64(right-left)*h.samples[i].at.Seconds()/length.Seconds()
		fmt.Fprintf(b, "%c%.1f %.1f", "ML"[min(i, 1)], x, float64(bottom)-curve*v/max(most, 1))
	}
	b.WriteString("\"/>\n")
}

func (h *history) series() [3]series {
	all := [3]series{{name: "heap", unit: " MB"}, {name: "goroutines"}, {name: "operations a second"}}
	var last sample
	for _, s := range h.samples {
		rate := float64(s.operations-last.operations) / max(1e-3, (s.at-last.at).Seconds())
		for i, v := range []float64{float64(s.heap) / (1 << 20), float64(s.goroutines), rate} {
			all[i].values = append(all[i].values, v)
		}
		last = s
	}
	return all
}

func (c *series) bounds() (least, most float64) {
	least = math.Inf(1)
	for _, v := range c.values {
		least, most = min(least, v), max(most, v)
	}
	return least, most
}

// short writes a number with three digits or so.
func short(v float64) string {
	switch {
	case v >= 1e6:
		return fmt.Sprintf("%.2f million", v/1e6)
	case v >= 1e4:
		return fmt.Sprintf("%.0f,000", v/1e3)
	case v >= 10:
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.1f", v)
}
