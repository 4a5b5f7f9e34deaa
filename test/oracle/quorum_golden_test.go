package oracle

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

var update = flag.Bool("update", false, "rewrite the golden files with what the code says now")

// The golden files show quorums as drawings, how peers respond, and what it means. A case is a block
// without empty lines:
//
//	# Why the case is here.
//	2 of                             the quorum, drawn
//	|-- peer 1
//	|-- peer 2 with 3                ... votes
//	`-- all of                       ... or parts
//	    `-- peer 4
//	rule ...                         what String makes of it
//	answers  1 2 4  verdict          begins a new round of responses
//	ack 1    + . .  undecided
//	nack 4   + . -  unreachable
//	peer 1 holds 3 ==-               begins a new set of indexes; = is committed, - is only held
//	commit 2
//
// To write a case give the drawing, "answers" and "commit", and the left side of the other lines; run
// the test with -update for the rest, and read it.
func TestGoldenVerdictsAndCommitIndexes(t *testing.T) {
	files, err := filepath.Glob("testdata/quorum/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			var got []string
			for block := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
				got = append(got, golden(t, strings.Split(block, "\n")))
			}
			now := strings.Join(got, "\n\n") + "\n"
			if *update {
				require.NoError(t, os.WriteFile(file, []byte(now), 0o600))
				return
			}
			assert.Equal(t, string(text), now)
		})
	}
}

// golden returns the expected block, and checks that equivalent quorums agree.
func golden(t *testing.T, lines []string) string {
	var out []string
	for len(lines) > 0 && strings.HasPrefix(lines[0], "#") {
		out, lines = append(out, lines[0]), lines[1:]
	}
	if len(lines) == 0 {
		return strings.Join(out, "\n")
	}
	d, lines := parse(t, lines, 0)
	q := d.build()
	require.NoError(t, q.Err(), "%s", strings.Join(lines, "\n"))
	c := goldenCase{
		t: t, q: q, held: map[waitlist.PeerID]uint64{}, left: len("answers") + 1,
		out:  append(d.draw(out, "", ""), "rule "+q.String()),
		same: []waitlist.Quorum{d.reversed().build(), waitlist.AllOf(q, q), waitlist.AtLeastOf(1, q, q), waitlist.AllOf(q)},
	}
	for _, p := range q.Members() {
		c.left = max(c.left, len(fmt.Sprint("nack ", p)))
	}
	for _, line := range lines {
		switch word, _, _ := strings.Cut(line, " "); word {
		case "rule":
		case "answers":
			c.yes, c.no, c.state = nil, nil, map[waitlist.PeerID]string{}
			c.row("answers", func(p waitlist.PeerID) string { return fmt.Sprint(p) }, "verdict")
		case "ack", "nack":
			c.respond(word, line)
		case "peer":
			var p waitlist.PeerID
			var v uint64
			_, err := fmt.Sscanf(line, "peer %d holds %d", &p, &v)
			require.NoError(t, err, line)
			c.held[p] = v
		case "commit":
			c.commit()
		default:
			require.Failf(t, "what is this?", "%q", line)
		}
	}
	return strings.Join(c.out, "\n")
}

// goldenCase is a block in flight: a quorum, others that mean the same, and what peers have said and hold so far.
type goldenCase struct {
	t       *testing.T
	q       waitlist.Quorum
	same    []waitlist.Quorum
	yes, no []waitlist.PeerID
	state   map[waitlist.PeerID]string
	held    map[waitlist.PeerID]uint64
	left    int // width of the first column
	out     []string
}

func (c *goldenCase) row(what string, cell func(waitlist.PeerID) string, verdict string) {
	var line strings.Builder
	fmt.Fprintf(&line, "%-*s ", c.left, what)
	for _, p := range c.q.Members() {
		fmt.Fprintf(&line, "%-*s ", len(fmt.Sprint(p)), cell(p))
	}
	c.out = append(c.out, line.String()+" "+verdict)
}

// respond records an ack or a nack.
func (c *goldenCase) respond(word, line string) {
	var p waitlist.PeerID
	_, err := fmt.Sscanf(line, word+" %d", &p)
	require.NoError(c.t, err, line)
	if word == "ack" {
		c.yes, c.state[p] = append(c.yes, p), "+"
	} else {
		c.no = append(c.no, p)
		if c.state[p] == "" {
			c.state[p] = "-"
		}
	}
	verdict := c.q.Verdict(c.yes, c.no)
	for _, other := range c.same {
		require.Equal(c.t, verdict, other.Verdict(c.yes, c.no), "%v beside %v: %s", other, c.q, line)
	}
	c.row(fmt.Sprintf("%s %d", word, p), func(p waitlist.PeerID) string {
		if s := c.state[p]; s != "" {
			return s
		}
		return "."
	}, verdict.String())
}

// commit asks for the commit index of what the peers hold, and forgets that.
func (c *goldenCase) commit() {
	match := func(p waitlist.PeerID) uint64 { return c.held[p] }
	watermark := c.q.CommittedIndex(match)
	for _, other := range c.same {
		require.Equal(c.t, watermark, other.CommittedIndex(match), "%v beside %v", other, c.q)
	}
	holding := func(least uint64) (peers []waitlist.PeerID) {
		for p, v := range c.held {
			if v >= least {
				peers = append(peers, p)
			}
		}
		return peers
	}
	if watermark > 0 {
		require.Equal(c.t, waitlist.Reached, c.q.Verdict(holding(watermark), nil), "not enough peers hold the commit index")
	}
	require.NotEqual(c.t, waitlist.Reached, c.q.Verdict(holding(watermark+1), nil), "enough peers hold more")
	for _, p := range slices.Sorted(maps.Keys(c.held)) {
		bar := strings.Repeat("=", int(min(c.held[p], watermark)))
		bar += strings.Repeat("-", max(0, int(c.held[p])-int(watermark)))
		c.out = append(c.out, strings.TrimRight(fmt.Sprintf("peer %d holds %-2d %s", p, c.held[p], bar), " "))
	}
	c.out = append(c.out, fmt.Sprintf("commit %d", watermark))
	clear(c.held)
}

const edges = "|-` "

// parse reads the drawing at the head of lines whose root is at depth, and returns the lines after it.
func parse(t *testing.T, lines []string, depth int) (quorumTree, []string) {
	var d quorumTree
	text := strings.TrimLeft(lines[0], edges)
	lines = lines[1:]
	all := text == "all of"
	if !all {
		_, err := fmt.Sscanf(text, "%d of", &d.need)
		require.NoError(t, err, text)
	}
	for len(lines) > 0 {
		text := strings.TrimLeft(lines[0], edges)
		if len(lines[0])-len(text) != 4*(depth+1) {
			break
		}
		if !strings.HasPrefix(text, "peer ") {
			var part quorumTree
			part, lines = parse(t, lines, depth+1)
			d.parts = append(d.parts, part)
			continue
		}
		var p waitlist.PeerID
		var v uint64
		if n, _ := fmt.Sscanf(text, "peer %d with %d", &p, &v); n == 2 {
			d.votes = append(d.votes, v)
		}
		d.peers = append(d.peers, p)
		lines = lines[1:]
	}
	if all {
		d.need = uint64(len(d.peers) + len(d.parts))
	}
	return d, lines
}

// draw appends the lines of the drawing.
func (d quorumTree) draw(out []string, first, rest string) []string {
	need := fmt.Sprint(d.need)
	if d.votes == nil && d.need == uint64(len(d.peers)+len(d.parts)) {
		need = "all"
	}
	out = append(out, first+need+" of")
	children := len(d.peers) + len(d.parts)
	for i := range children {
		edge, below := "|-- ", "|   "
		if i == children-1 {
			edge, below = "`-- ", "    "
		}
		switch {
		case d.parts != nil:
			out = d.parts[i].draw(out, rest+edge, rest+below)
		case d.votes != nil:
			out = append(out, fmt.Sprintf("%s%speer %d with %d", rest, edge, d.peers[i], d.votes[i]))
		default:
			out = append(out, fmt.Sprintf("%s%speer %d", rest, edge, d.peers[i]))
		}
	}
	return out
}
