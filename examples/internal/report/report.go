// Package report prints the progress and results of a scenario.
package report

import (
	"fmt"
	"io"
	"log"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// A Log prints lines and tables. It is safe for concurrent use.
type Log struct {
	out   *log.Logger
	start time.Time
}

// New returns a Log whose clock starts now.
func New(out io.Writer) *Log { return &Log{log.New(out, "", 0), time.Now()} }

// Printf prints a line, prefixed with the elapsed time.
func (l *Log) Printf(format string, args ...any) {
	l.out.Printf("%6.2fs  %s", time.Since(l.start).Seconds(), fmt.Sprintf(format, args...))
}

// Table prints rows of tab-separated cells, aligned right.
func (l *Log) Table(rows ...string) {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "\n%s\t\n\n", strings.Join(rows, "\t\n"))
	w.Flush()
	l.out.Print(&b)
}

// Percentile returns the pth percentile of samples, rounded for display, or 0 if there are none.
func Percentile(samples []time.Duration, p float64) time.Duration {
	return quantile(samples, p/100).Round(10 * time.Microsecond)
}

func quantile(samples []time.Duration, q float64) time.Duration {
	if len(samples) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(samples))[int(q*float64(len(samples)-1))]
}
