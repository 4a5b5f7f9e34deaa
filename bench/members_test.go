package bench

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/bench/baselines"
)

// A membership is a majority of the first size members and, if there are more, also of the last size.
type membership struct {
	name          string
	size, members uint64
}

var memberships = []membership{{"3", 3, 3}, {"5", 5, 5}, {"7", 7, 7}, {"9", 9, 9}, {"3+3", 3, 4}, {"5+5", 5, 6}}

// ringPeer returns member i of a request's quorum, one of 100 as on a hash ring.
func ringPeer(request, i uint64) uint64 { return (request*7+i*13)%100 + 1 }

func appendPeers[P ~uint64](peers []P, request, n uint64) []P {
	for i := range n {
		peers = append(peers, P(ringPeer(request, i)))
	}
	return peers
}

var stringKeys = func() (keys [4096]string) {
	for i := range keys {
		keys[i] = fmt.Sprintf("tenant-7/req-%08d", i)
	}
	return keys
}()

func stringKey(request uint64) string { return stringKeys[request%uint64(len(stringKeys))] }

// The tables of memberTables take a member's index for a peer. done gets the number of payloads, or 0 after a timeout.
var memberTables = []struct {
	name string
	open func(m membership, clock *manualClock, done func(payloads int)) table
}{{"waitlist", openWaitlistMembers}, {"Joint", openJoint}}

func openWaitlistMembers(m membership, clock *manualClock, done func(int)) table {
	l := waitlist.New[string](clock.options())
	callback := func(out waitlist.Outcome[string]) {
		payloads := 0
		if out.Err == nil {
			for range out.Tally.Responses() {
				payloads++
			}
		}
		done(payloads)
	}
	return table{
		add: func(request uint64) <-chan any {
			peers := appendPeers(make([]waitlist.PeerID, 0, 9), request, m.members)
			q := waitlist.Majority(peers[:m.size]...)
			if m.members > m.size {
				q = waitlist.AllOf(q, waitlist.Majority(peers[m.members-m.size:]...))
			}
			must(l.Add(stringKey(request), q, callback))
			return nil
		},
		ack:   func(request, i uint64) { l.AckWith(stringKey(request), waitlist.PeerID(ringPeer(request, i)), payload) },
		sweep: func() { l.Sweep() },
		close: func() { must(l.Close()) },
	}
}

func openJoint(m membership, clock *manualClock, done func(int)) table {
	j := baselines.NewJoint(clock.forBaseline(), timeout)
	callback := func(t baselines.JointTally, err error) {
		if err != nil {
			t.Acked = 0
		}
		done(bits.OnesCount32(t.Acked))
	}
	return table{
		add: func(request uint64) <-chan any {
			peers := appendPeers(make([]uint64, 0, 9), request, m.members)
			var second []uint64
			if m.members > m.size {
				second = peers[m.members-m.size:]
			}
			must(j.Add(stringKey(request), peers[:m.size], second, callback))
			return nil
		},
		ack:   func(request, i uint64) { j.Ack(stringKey(request), ringPeer(request, i), payload) },
		sweep: j.Sweep,
		close: func() {},
	}
}

func TestMemberTablesAgree(t *testing.T) {
	const requests = 200
	for _, m := range memberships {
		var ends [2][]int
		for i, impl := range memberTables {
			clock, random := new(manualClock), rand.New(rand.NewPCG(1, 2))
			tab := impl.open(m, clock, func(payloads int) { ends[i] = append(ends[i], payloads) })
			for request := range uint64(requests) {
				tab.add(request)
				for range m.members {
					tab.ack(request, random.Uint64N(m.members+1))
				}
				clock.elapsed += timeout
				tab.sweep()
			}
			tab.close()
		}
		require.Len(t, ends[0], requests)
		require.Subset(t, ends[0], []int{0, int(m.size/2 + 1)})
		require.Equal(t, ends[0], ends[1], m.name)
	}
}

// BenchmarkMembers keeps 1,000 requests in flight, each with a string key and its own quorum. All members send payloads.
func BenchmarkMembers(b *testing.B) {
	const inFlight = 1000
	for _, m := range memberships {
		for _, impl := range memberTables {
			b.Run(fmt.Sprintf("members=%s/impl=%s", m.name, impl.name), func(b *testing.B) {
				var reached uint64
				tab := impl.open(m, nil, func(payloads int) { reached += uint64(min(payloads, 1)) })
				defer tab.close()
				for request := range uint64(inFlight) {
					tab.add(request)
				}
				steps := measure(b, warmUp, func(oldest uint64) {
					tab.add(oldest + inFlight)
					for i := range m.members {
						tab.ack(oldest, i)
					}
				})
				require.Equal(b, steps, reached)
			})
		}
	}
}
