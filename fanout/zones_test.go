package fanout_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
)

// pairs makes the zones ab, cd and so on, and triples abc, def and so on.
func pairs(peer string) string   { return fmt.Sprint(([]rune(peer)[0] - 'a') / 2) }
func triples(peer string) string { return fmt.Sprint(([]rune(peer)[0] - 'a') / 3) }
func majority(n int) int         { return n/2 + 1 }

func TestZone(t *testing.T) {
	scenario(t, "is the quorum that ids would give", func(t *testing.T, c *cluster) {
		q := c.zones()
		p := c.call("bdfeca", options{Zone: pairs})
		assert.Equal(t, q.String(), c.tally().Quorum().String())
		p.ok("fcaeb").wantSuccess("faeb")
	})
	scenario(t, "one zone of three is not enough", func(t *testing.T, c *cluster) {
		c.call("abcdef", options{Zone: pairs}).ok("abce").fail("df", errOutage).wantLost(errOutage)
	})
	scenario(t, "a hedged call starts only what it needs, however zones are interleaved", func(t *testing.T, c *cluster) {
		c.call("eacdbf", options{Zone: pairs, Hedge: hedge}).wantWaiting("abef")
		p := c.call("adgbehcfi", options{Zone: triples, PerZone: majority, Hedge: hedge}).wantWaiting("abde").ok("abd")
		c.advance(hedge)
		p.wantWaiting("abdef")
		c.advance(hedge)
		p.wantWaiting("abdefgh")
	})
	scenario(t, "more than 64 peers and zones", func(t *testing.T, c *cluster) {
		peers := manyPeers(201)[1:]
		c.call(string(peers), options{Zone: pairs, Hedge: hedge}).fail(string(peers[0]), errOutage).
			wantWaiting(string(peers[:104])).ok(string(peers[1:104])).wantSuccess(string(peers[2:104]))
	})
	scenario(t, "an empty label is a zone too", func(t *testing.T, c *cluster) {
		c.call("abc", options{Zone: func(string) string { return "" }}).ok("abc").wantSuccess("abc")
	})
}
