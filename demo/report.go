package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist"
)

// result is what a run came to.
type result struct {
	progress
	log         bool // with a WatermarkList
	ledger      *ledger
	stats       waitlist.Stats
	nodes       []*node
	hints       map[waitlist.PeerID]hintCount
	happened    []event // to peers
	missed      []event // for want of answers
	took        time.Duration
	interrupted bool
	givenBack   int
	faults      []string // broken promises
	agreed      int      // nodes whose stores were found to be the same; 0: not compared
	inputErr    error
}

// ok says whether the run kept what the demo promises and did what it was told.
// A run that was interrupted need not have come to all events.
func (r *result) ok() bool {
	return len(r.faults) == 0 && r.inputErr == nil && (r.interrupted || len(r.missed) == 0)
}

func (r *result) print(w io.Writer) {
	fmt.Fprintf(w, "\n%s in %v, %s writes per second\n", counted(r.answered, "write"),
		r.took.Round(time.Millisecond), thousands(int(float64(r.answered)/max(r.took.Seconds(), 1e-9))))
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
	fmt.Fprintln(w, strings.TrimRight(fmt.Sprintf("  %-18s%12s   %s", name, thousands(n), note), " "))
}

// printEnds tells how the writes ended, and how long they waited.
func (r *result) printEnds(w io.Writer) {
	const unknown = "outcome unknown: a peer may hold it"
	fmt.Fprintln(w)
	row(w, "committed", r.ends[waitlist.EndReached], "")
	row(w, "timed out", r.ends[waitlist.EndTimedOut], unknown)
	row(w, "unreachable", r.ends[waitlist.EndUnreachable], unknown)
	row(w, "aborted", r.ends[waitlist.EndClosed], "by shutdown; "+unknown)
	row(w, "rejected", r.ends[0], "never parked, so certainly not stored")
	for why := refusal(1); why < endOfRefusals; why++ {
		if n := r.refused[why]; n > 0 {
			row(w, "  "+why.String(), n, "")
		}
	}
	waits := &r.ledger.waits
	fmt.Fprintf(w, "\n  %-18s p50 %s   p99 %s   max %s\n", "commit latency", short(waits.percentile(0.50)),
		short(waits.percentile(0.99)), short(waits.max))
	if r.ledger.overtime > 0 {
		fmt.Fprintf(w, "  %-18s max %s\n", "timed out after", short(r.ledger.overtime))
	}
}

// printAcks tells which acks came when they were no longer needed.
func (r *result) printAcks(w io.Writer) {
	fmt.Fprintln(w)
	if !r.log {
		row(w, "late acks", r.ledger.acks-r.ledger.early, "arrived after the reply to the client; still recorded")
		row(w, "unknown acks", int(r.stats.AcksUnknown), "ignored: the write was no longer tracked")
	}
	row(w, "duplicate acks", int(r.stats.AcksDuplicate), "ignored: the peer had already responded")
}

// printPeers tells what each peer did.
func (r *result) printPeers(w io.Writer) {
	columns := []string{"decided", "not needed", "no response"}
	if !r.log {
		columns = append(columns, "nacked", "hinted", "replayed")
	}
	columns = append(columns, "stored")
	fmt.Fprintf(w, "\n  %-10s", "peer")
	for _, name := range columns {
		fmt.Fprintf(w, "  %7s", name)
	}
	fmt.Fprintln(w)
	for _, n := range r.nodes {
		name := fmt.Sprint(n.id)
		if n.id == leaderID {
			name += " (leader)"
		}
		cells := []int{r.ledger.decided[n.id], r.ledger.unneeded[n.id], r.ledger.missing[n.id]}
		if !r.log {
			cells = append(cells, r.ledger.refused[n.id], r.hints[n.id].written, r.hints[n.id].replayed)
		}
		fmt.Fprintf(w, "  %-10s", name)
		for i, cell := range append(cells, n.store.len()) {
			fmt.Fprintf(w, "  %*s", max(7, len(columns[i])), thousands(cell))
		}
		fmt.Fprintln(w, r.history(n.id))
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

// printVerdict tells whether the run kept what the demo promises.
func (r *result) printVerdict(w io.Writer) {
	fmt.Fprintln(w)
	for _, f := range r.faults {
		fmt.Fprintf(w, "BROKEN: %s\n", f)
	}
	for _, n := range r.nodes {
		if h := r.hints[n.id]; h.lost > 0 {
			fmt.Fprintf(w, "no room for %s for peer %d, which may lack these writes\n", counted(h.lost, "hint"), n.id)
		}
	}
	for _, e := range r.missed {
		fmt.Fprintf(w, "peer %d did not %s: there were no %s answers\n", e.peer, e.verb(), thousands(e.after))
	}
	if !r.ok() {
		return
	}
	fmt.Fprintf(w, "every write was answered exactly once, every committed write is on a majority of the nodes\n")
	if r.agreed > 1 {
		fmt.Fprintf(w, "the stores of %s agree\n", counted(r.agreed, "node"))
	}
}

// history tells what happened to a peer.
func (r *result) history(id waitlist.PeerID) string {
	var told strings.Builder
	for _, e := range r.happened {
		if e.peer == id {
			fmt.Fprintf(&told, "   %s after %s", e.past(), thousands(e.after))
		}
	}
	return told.String()
}
