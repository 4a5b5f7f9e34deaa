package baselines

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

var testPeers = [3]uint64{1, 2, 3}

func convertTally(from waitlist.Tally) Tally {
	to := Tally{Peers: testPeers}
	for peer, payload := range from.Responses() {
		to.record(uint64(peer), payload, nil)
	}
	for peer, err := range from.Refused() {
		to.record(uint64(peer), nil, err)
	}
	return to
}

// Each step of a random run calls the same callbacks with the same arguments as in the library.
func TestFullAgreesWithWaitlist(t *testing.T) {
	const timeout, remindEvery = 20 * time.Second, 7 * time.Second
	errOf := map[waitlist.End]error{
		waitlist.EndReached: nil, waitlist.EndUnreachable: ErrUnreachable, waitlist.EndTimedOut: ErrTimeout,
		waitlist.EndSession: ErrSession, waitlist.EndClosed: ErrClosed,
	}
	var want, got []string
	log := func(to *[]string, event ...any) { *to = append(*to, fmt.Sprintln(event...)) }
	compare := func() {
		slices.Sort(want)
		slices.Sort(got)
		require.Equal(t, want, got)
		want, got = nil, nil
	}
	clock, seen := waitlist.NewFakeClock(start), map[waitlist.End]bool{}
	l := waitlist.New[uint64](waitlist.Options{Clock: clock, ManualSweep: true, Timeout: timeout, OnEnd: func(e waitlist.Ended) {
		seen[e.End] = true
		log(&want, "end", errOf[e.End], e.Waited)
	}})
	f := NewFull(FullConfig{
		Now: func() time.Duration { return clock.Now().Sub(start) }, Timeout: timeout, RemindEvery: remindEvery,
		OnEnd: func(out Outcome, waited time.Duration) { log(&got, "end", out.Err, waited) },
	})
	listSession, fullSession := new(waitlist.Session), new(Session)
	random, errNack := rand.New(rand.NewPCG(1, 2)), errors.New("nack")
	for step := range 10_000 {
		key, peer := random.Uint64N(30), 1+random.Uint64N(4)
		switch op := random.IntN(10); {
		case step%1000 == 500:
			listSession.End(nil)
			f.EndSession(fullSession)
			listSession, fullSession = new(waitlist.Session), new(Session)
		case op == 0:
			clock.Advance(time.Second)
			l.Sweep()
			f.Sweep()
		case op < 3:
			log(&want, "added", nil == l.Add(key, waitlist.Majority(1, 2, 3),
				func(out waitlist.Outcome[uint64]) {
					log(&want, Outcome{out.Key, errOf[out.End], out.Since.Sub(start), convertTally(out.Tally)})
				},
				waitlist.InSession(listSession),
				waitlist.Remind(remindEvery, func(t waitlist.Tally) time.Duration {
					log(&want, "remind", key, convertTally(t))
					return remindEvery
				}),
				waitlist.OnSettled(timeout, func(t waitlist.Tally) { log(&want, "settled", key, convertTally(t)) })))
			log(&got, "added", nil == f.Add(key, &Request{
				Peers: testPeers, Session: fullSession,
				Done:      func(out Outcome) { log(&got, out) },
				Remind:    func(t Tally) { log(&got, "remind", key, t) },
				OnSettled: func(t Tally) { log(&got, "settled", key, t) },
			}))
		case key>>peer&1 == 0: // a peer never acks after a nack, which only the library would count
			l.Nack(key, waitlist.PeerID(peer), errNack)
			f.Respond(key, peer, nil, errNack)
		default:
			l.AckWith(key, waitlist.PeerID(peer), step)
			f.Respond(key, peer, step, nil)
		}
		compare()
	}
	require.NoError(t, l.Close())
	f.Close()
	compare()
	require.Len(t, seen, len(errOf))
}

func TestFullRejectsCountsAndRecovers(t *testing.T) {
	f := NewFull(FullConfig{Now: SystemClock, Timeout: time.Hour})
	r := &Request{Peers: testPeers, Session: new(Session), Done: func(Outcome) { panic("callback") }}
	require.ErrorIs(t, f.Add(1, &Request{Peers: [3]uint64{1, 2, 1}}), ErrPeers)
	require.NoError(t, f.Add(1, r))
	f.EndSession(r.Session)
	f.Respond(1, 1, nil, nil)
	require.ErrorIs(t, f.Add(2, r), ErrSession)
	f.Close()
	require.ErrorIs(t, f.Add(3, r), ErrClosed)
	require.Equal(t, Stats{Added: 1, Failed: 1, Ignored: 1, Panics: 1}, f.Stats())
}

func TestFullSettlesOnceAfterDone(t *testing.T) {
	const n = 2000
	f, session := NewFull(FullConfig{Now: SystemClock, Timeout: time.Hour}), new(Session)
	var settled atomic.Int64
	var wg sync.WaitGroup
	for key := range uint64(n) {
		var done int64
		require.NoError(t, f.Add(key, &Request{
			Peers: testPeers, Session: session,
			Done: func(Outcome) { done++ }, OnSettled: func(Tally) { settled.Add(done) },
		}))
		for _, peer := range testPeers {
			wg.Go(func() { f.Respond(key, peer, nil, nil) })
		}
	}
	f.EndSession(session)
	wg.Wait()
	require.EqualValues(t, n, settled.Load())
}
