package adaptivesim

import (
	"bytes"
	"flag"
	"fmt"
	"math"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

var plot = flag.Bool("plot", false, "redraw docs/adaptive.svg")

const (
	bucket                  = 250 // ticks in one point
	left, width, top        = 56, 330, 52
	height, columnW, panelH = 110, 400, 150
)

// panel is one row of the plot.
type panel struct {
	title string
	marks []float64
	value func(result) float64
	scale func(float64) float64 // to the range 0 to 1
}

var panels = []panel{
	{"median latency, ms", []float64{1, 10, 100, 1000}, func(r result) float64 { return r.p50 }, func(v float64) float64 { return math.Log10(v) / 3 }},
	{"RPCs per call", []float64{2, 2.5, 3}, func(r result) float64 { return r.rpcs }, func(v float64) float64 { return v - 2 }},
}

func TestPlot(t *testing.T) {
	if !*plot {
		t.Skip("only draws; use -plot")
	}
	var svg bytes.Buffer
	fmt.Fprintln(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="810" height="370" font-family="sans-serif" font-size="12">`)
	fmt.Fprintln(&svg, `<rect width="100%" height="100%" fill="white"/>`)
	for column, s := range []scene{
		{name: "One of three replicas hangs for 2 s", from: 1, to: 5000, fault: during(1000, 3000, health{drop: 1}, 0)},
		{name: "Busy replicas get 50% more calls for 2 s", from: 1, to: 15_000, workers: 2, rate: 1.9, spike: 1.5},
	} {
		fmt.Fprintf(&svg, `<g transform="translate(%d)"><text y="20" font-weight="bold">%s</text>`+"\n", left+column*columnW, s.name)
		fixed, adaptive := simulate(t, s, "tuned", 1), simulate(t, s, "adaptive", 1)
		for row, p := range panels {
			fmt.Fprintf(&svg, `<g transform="translate(0 %d)">`+"\n", top+row*panelH)
			p.drawAxes(&svg, s.to)
			p.drawLine(&svg, fixed, "#c2410c")
			p.drawLine(&svg, adaptive, "#1d4ed8")
			fmt.Fprintln(&svg, "</g>")
		}
		fmt.Fprintln(&svg, "</g>")
	}
	fmt.Fprintf(&svg, `<text x="280" y="358" fill="#c2410c">— Hedge of %d ms</text><text x="440" y="358" fill="#1d4ed8">— Adaptive</text></svg>`+"\n", tunedHedge)
	require.NoError(t, os.WriteFile("../../docs/adaptive.svg", svg.Bytes(), 0o644))
}

func (p panel) y(value float64) float64 { return height * (1 - p.scale(value)) }

// drawAxes also shades the fault, which lasts from tick 1000 to 3000.
func (p panel) drawAxes(svg *bytes.Buffer, ticks float64) {
	fmt.Fprintf(svg, `<text y="-8">%s</text><rect x="%.0f" width="%.0f" height="%d" fill="#eee"/>`+"\n", p.title, width*1000/ticks, width*2000/ticks, height)
	for _, mark := range p.marks {
		fmt.Fprintf(svg, `<path d="M0 %.0fh%d" stroke="#ccc"/><text x="-6" y="%.0f" text-anchor="end">%g</text>`+"\n", p.y(mark), width, p.y(mark)+4, mark)
	}
	for at := 0.0; at <= ticks; at += ticks / 5 {
		fmt.Fprintf(svg, `<text x="%.0f" y="%d" text-anchor="middle" fill="#666">%g s</text>`+"\n", width*at/ticks, height+15, at/1000)
	}
}

func (p panel) drawLine(svg *bytes.Buffer, c *cluster, color string) {
	buckets := make([][]*sample, int(c.to/bucket))
	for _, s := range c.samples {
		buckets[int(s.began/bucket)] = append(buckets[int(s.began/bucket)], s)
	}
	fmt.Fprintf(svg, `<polyline fill="none" stroke="%s" stroke-width="2" points="`, color)
	for i, samples := range buckets {
		fmt.Fprintf(svg, "%.0f,%.1f ", width*(float64(i)+0.5)*bucket/c.to, p.y(p.value(summarize(samples))))
	}
	fmt.Fprintln(svg, `"/>`)
}
