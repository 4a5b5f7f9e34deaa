package scenario

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/cluster"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// Result is the outcome of a run.
type Result struct {
	Progress
	Log         bool // with a WatermarkList
	Metrics     *Metrics
	Stats       waitlist.Stats
	Nodes       []*cluster.Node
	Hints       map[waitlist.PeerID]cluster.HintCount
	Happened    []Event // to peers
	missed      []Event // because the run had too few writes
	took        time.Duration
	Interrupted bool
	Aborted     int
	Violations  []string
	Agreed      int // nodes whose stores were found to be the same; 0: not compared
	InputErr    error
}

// OK reports whether the run kept what the demo promises and did what it was told.
// A run that was interrupted need not have come to all events.
func (r *Result) OK() bool {
	return len(r.Violations) == 0 && r.InputErr == nil && (r.Interrupted || len(r.missed) == 0)
}

func (r *Result) Print(w io.Writer) {
	fmt.Fprintf(w, "\n%s in %v, %s writes per second\n", Counted(r.Replied, "write"),
		r.took.Round(time.Millisecond), Thousands(int(float64(r.Replied)/max(r.took.Seconds(), 1e-9))))
	r.printEnds(w)
	r.printAcks(w)
	r.printPeers(w)
	r.printVerdict(w)
}

// row prints a number under its name, and what to know about it unless it is 0.
func row(w io.Writer, name string, n int, note string) {
	if n == 0 {
		note = ""
	}
	fmt.Fprintln(w, strings.TrimRight(fmt.Sprintf("  %-18s%12s   %s", name, Thousands(n), note), " "))
}

// printEnds tells how the writes ended, and how long they waited.
func (r *Result) printEnds(w io.Writer) {
	const unknown = "outcome unknown: a peer may hold it"
	fmt.Fprintln(w)
	row(w, "committed", r.Ends[waitlist.EndReached], "")
	row(w, "timed out", r.Ends[waitlist.EndTimedOut], unknown)
	row(w, "unreachable", r.Ends[waitlist.EndUnreachable], unknown)
	row(w, "aborted", r.Ends[waitlist.EndClosed], "by shutdown; "+unknown)
	row(w, "rejected", r.Ends[0], "never parked, so certainly not stored")
	for why := wire.Rejection(1); why < wire.NumRejections; why++ {
		if n := r.Rejected[why]; n > 0 {
			row(w, "  "+why.String(), n, "")
		}
	}
	waits := &r.Metrics.Waits
	fmt.Fprintf(w, "\n  %-18s p50 %s   p99 %s   max %s\n", "commit latency", ShortDuration(waits.Percentile(0.50)),
		ShortDuration(waits.Percentile(0.99)), ShortDuration(waits.Max))
	if r.Metrics.LongestTimeout > 0 {
		fmt.Fprintf(w, "  %-18s max %s\n", "timed out after", ShortDuration(r.Metrics.LongestTimeout))
	}
}

// printAcks tells which acks came when they were no longer needed.
func (r *Result) printAcks(w io.Writer) {
	fmt.Fprintln(w)
	if !r.Log {
		row(w, "late acks", r.Metrics.Acks-r.Metrics.EarlyAcks, "arrived after the reply to the client; still recorded")
		row(w, "unknown acks", int(r.Stats.AcksUnknown), "ignored: the write was no longer tracked")
	}
	row(w, "duplicate acks", int(r.Stats.AcksDuplicate), "ignored: the peer had already responded")
}

// printPeers tells what each peer did.
func (r *Result) printPeers(w io.Writer) {
	columns := []string{"decided", "not needed", "no response"}
	if !r.Log {
		columns = append(columns, "nacked", "hinted", "replayed")
	}
	columns = append(columns, "stored")
	fmt.Fprintf(w, "\n  %-10s", "peer")
	for _, name := range columns {
		fmt.Fprintf(w, "  %7s", name)
	}
	fmt.Fprintln(w)
	for _, n := range r.Nodes {
		name := fmt.Sprint(n.ID)
		if n.ID == cluster.LeaderID {
			name += " (leader)"
		}
		cells := []int{r.Metrics.Decided[n.ID], r.Metrics.Unneeded[n.ID], r.Metrics.Missing[n.ID]}
		if !r.Log {
			cells = append(cells, r.Metrics.Nacked[n.ID], r.Hints[n.ID].Written, r.Hints[n.ID].Replayed)
		}
		fmt.Fprintf(w, "  %-10s", name)
		for i, cell := range append(cells, n.Store.Len()) {
			fmt.Fprintf(w, "  %*s", max(7, len(columns[i])), Thousands(cell))
		}
		fmt.Fprintln(w, r.history(n.ID))
	}
	fmt.Fprintln(w)
	for _, name := range columns {
		fmt.Fprintf(w, "  %-13s%s\n", name, legend[name])
	}
}

// legend explains the columns of printPeers. Each counts writes.
var legend = map[string]string{
	"decided":     "this peer determined the write's outcome",
	"not needed":  "the other two committed the write before this peer responded",
	"no response": "the write failed before this peer responded",
	"nacked":      "this peer was down, its queue was full, or it rejected the value",
	"hinted":      "this peer did not ack in time, so the leader kept a hint for it",
	"replayed":    "this peer acked the hint",
	"stored":      "in this peer's store at the end of the run",
}

// printVerdict reports whether the run kept what the demo promises.
func (r *Result) printVerdict(w io.Writer) {
	fmt.Fprintln(w)
	for _, f := range r.Violations {
		fmt.Fprintf(w, "BROKEN: %s\n", f)
	}
	for _, n := range r.Nodes {
		if h := r.Hints[n.ID]; h.Lost > 0 {
			fmt.Fprintf(w, "no room for %s for peer %d, which may lack these writes\n", Counted(h.Lost, "hint"), n.ID)
		}
	}
	for _, e := range r.missed {
		fmt.Fprintf(w, "peer %d did not %s: there were no %s answers\n", e.Peer, e.Verb(), Thousands(e.After))
	}
	if !r.OK() {
		return
	}
	fmt.Fprintf(w, "every write was answered exactly once, every committed write is on a majority of the nodes\n")
	if r.Agreed > 1 {
		fmt.Fprintf(w, "the stores of %s agree\n", Counted(r.Agreed, "node"))
	}
}

// history tells what happened to a peer.
func (r *Result) history(id waitlist.PeerID) string {
	var told strings.Builder
	for _, e := range r.Happened {
		if e.Peer == id {
			fmt.Fprintf(&told, "   %s after %s", e.past(), Thousands(e.After))
		}
	}
	return told.String()
}
