package interop

import (
	"io"
	"log"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	etcd "go.etcd.io/etcd/pkg/v3/wait"

	"github.com/waitlist-go/waitlist/contrib/etcdwait"
)

// A server that names etcd's interfaces or functions compiles with these as well.
var (
	_ etcd.Wait     = etcdwait.New()
	_ etcdwait.Wait = etcd.New()
	_ etcd.WaitTime = etcdwait.NewTimeList()
	_ etcdwait.Wait = etcdwait.NewWithResponse(nil)

	_ func() etcdwait.Wait                      = etcdwait.New
	_ func(<-chan any) etcdwait.Wait            = etcdwait.NewWithResponse
	_ interface{ Wait(uint64) <-chan struct{} } = etcdwait.NewTimeList()
)

func TestMain(m *testing.M) {
	log.SetOutput(io.Discard) // both log the panic for a repeated id
	os.Exit(m.Run())
}

// overBoth runs one test over etcd's Wait and over ours.
func overBoth(t *testing.T, test func(*testing.T, etcdwait.Wait)) {
	t.Run("etcd", func(t *testing.T) { test(t, etcd.New()) })
	t.Run("ours", func(t *testing.T) { test(t, etcdwait.New()) })
}

// overBothTimes runs one test over etcd's WaitTime and over ours.
func overBothTimes(t *testing.T, test func(*testing.T, etcdwait.WaitTime)) {
	t.Run("etcd", func(t *testing.T) { test(t, etcd.NewTimeList()) })
	t.Run("ours", func(t *testing.T) { test(t, etcdwait.NewTimeList()) })
}

// received requires that the channel holds a value, and is closed after it.
func received(t *testing.T, want any, ch <-chan any) {
	t.Helper()
	select {
	case got, ok := <-ch:
		require.True(t, ok, "closed without a value")
		require.Equal(t, want, got)
	default:
		t.Fatal("nothing has arrived")
	}
	select {
	case _, ok := <-ch:
		require.False(t, ok, "a second value")
	default:
		t.Fatal("the channel is not closed after the value")
	}
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

func TestWait_TriggerSendsTheValueThenCloses(t *testing.T) {
	overBoth(t, func(t *testing.T, w etcdwait.Wait) {
		for id, value := range map[uint64]any{0: "text", 7: 7, math.MaxUint64: nil} {
			ch := w.Register(id)
			w.Trigger(id, value)
			received(t, value, ch)
		}
	})
}

func TestWait_NothingArrivesBeforeTheTrigger(t *testing.T) {
	overBoth(t, func(t *testing.T, w etcdwait.Wait) {
		ch := w.Register(1)
		w.Trigger(2, "another's")
		w.Trigger(65, "of the same shard in etcd")
		select {
		case v := <-ch:
			t.Fatal("received", v)
		default:
		}
		w.Trigger(1, "mine")
		received(t, "mine", ch)
	})
}

func TestWait_ARepeatedIDPanicsAndTheFirstIsIntact(t *testing.T) {
	overBoth(t, func(t *testing.T, w etcdwait.Wait) {
		ch := w.Register(0xabc)
		require.PanicsWithValue(t, "dup id abc", func() { w.Register(0xabc) })
		require.True(t, w.IsRegistered(0xabc))
		w.Trigger(0xabc, "v")
		received(t, "v", ch)
	})
}

func TestWait_ASecondTriggerDoesNothing(t *testing.T) {
	overBoth(t, func(t *testing.T, w etcdwait.Wait) {
		ch := w.Register(1)
		w.Trigger(1, "first")
		w.Trigger(1, "second")
		received(t, "first", ch)
	})
}

func TestWait_ATriggerBeforeRegisterIsNotKept(t *testing.T) {
	overBoth(t, func(t *testing.T, w etcdwait.Wait) {
		w.Trigger(1, "early")
		ch := w.Register(1)
		require.Empty(t, ch)
		w.Trigger(1, "in time")
		received(t, "in time", ch)
	})
}

func TestWait_IsRegisteredUntilTriggered(t *testing.T) {
	overBoth(t, func(t *testing.T, w etcdwait.Wait) {
		require.False(t, w.IsRegistered(0))
		w.Register(0)
		require.True(t, w.IsRegistered(0))
		require.False(t, w.IsRegistered(64))
		w.Trigger(0, nil)
		require.False(t, w.IsRegistered(0))
	})
}

func TestWait_AnIDMayBeUsedAgain(t *testing.T) {
	overBoth(t, func(t *testing.T, w etcdwait.Wait) {
		first := w.Register(1)
		w.Trigger(1, "a")
		second := w.Register(1)
		w.Trigger(1, "b")
		received(t, "a", first)
		received(t, "b", second)
	})
}

func TestWait_TriggerDoesNotWaitForAReader(t *testing.T) {
	overBoth(t, func(t *testing.T, w etcdwait.Wait) {
		for id := range uint64(10_000) {
			w.Register(id) // abandoned
		}
		for id := range uint64(10_000) {
			w.Trigger(id, id)
			require.False(t, w.IsRegistered(id))
		}
	})
}

func TestWait_EachGetsItsOwnValueUnderConcurrency(t *testing.T) {
	overBoth(t, func(t *testing.T, w etcdwait.Wait) {
		const goroutines, rounds = 4, 2000
		ids := make(chan uint64, 16)
		var readers, triggers sync.WaitGroup
		for range 2 {
			triggers.Go(func() {
				for id := range ids {
					w.Trigger(id, id+1)
				}
			})
		}
		var wrong atomic.Int64
		for g := range uint64(goroutines) {
			readers.Go(func() {
				for i := range uint64(rounds) {
					id := g + goroutines*i
					ch := w.Register(id)
					ids <- id
					if v, ok := <-ch; !ok || v != id+1 {
						wrong.Add(1)
					}
				}
			})
		}
		readers.Wait()
		close(ids)
		triggers.Wait()
		require.Zero(t, wrong.Load())
	})
}

func TestWait_OfTwoTriggersOneWins(t *testing.T) {
	overBoth(t, func(t *testing.T, w etcdwait.Wait) {
		for range 2000 {
			ch := w.Register(1)
			var wg sync.WaitGroup
			wg.Go(func() { w.Trigger(1, 1) })
			wg.Go(func() { w.Trigger(1, 1) })
			wg.Wait()
			received(t, 1, ch)
		}
	})
}

func TestWait_NewWithResponseReturnsTheGivenChannel(t *testing.T) {
	for name, of := range map[string]func(<-chan any) etcdwait.Wait{
		"etcd": func(ch <-chan any) etcdwait.Wait { return etcd.NewWithResponse(ch) },
		"ours": etcdwait.NewWithResponse,
	} {
		t.Run(name, func(t *testing.T) {
			ch := make(chan any, 1)
			w := of(ch)
			require.Equal(t, (<-chan any)(ch), w.Register(1))
			require.Equal(t, (<-chan any)(ch), w.Register(1), "a repeated id is no mistake here")
			w.Trigger(1, "nobody gets this")
			require.Empty(t, ch)
			require.Panics(t, func() { w.IsRegistered(1) })
		})
	}
}

func TestWaitTime_ATriggerReleasesItsDeadlineAndAllEarlier(t *testing.T) {
	overBothTimes(t, func(t *testing.T, w etcdwait.WaitTime) {
		deadlines := []uint64{5, 1, 9, 4, 6, math.MaxUint64}
		waits := map[uint64]<-chan struct{}{}
		for _, d := range deadlines {
			waits[d] = w.Wait(d)
			require.False(t, isClosed(waits[d]))
		}
		for _, to := range []uint64{0, 3, 5, 5, 8, math.MaxUint64} {
			w.Trigger(to)
			for _, d := range deadlines {
				require.Equal(t, d <= to, isClosed(waits[d]), "%d after Trigger(%d)", d, to)
			}
		}
	})
}

func TestWaitTime_AReachedDeadlineIsClosedAlready(t *testing.T) {
	overBothTimes(t, func(t *testing.T, w etcdwait.WaitTime) {
		require.True(t, isClosed(w.Wait(0)))
		require.False(t, isClosed(w.Wait(1)))
		w.Trigger(10)
		require.True(t, isClosed(w.Wait(1)))
		require.True(t, isClosed(w.Wait(10)))
		require.False(t, isClosed(w.Wait(11)))
	})
}

func TestWaitTime_WaitsForOneDeadlineShareAChannel(t *testing.T) {
	overBothTimes(t, func(t *testing.T, w etcdwait.WaitTime) {
		require.Equal(t, w.Wait(3), w.Wait(3))
		require.NotEqual(t, w.Wait(3), w.Wait(4))
		w.Trigger(3)
		require.NotEqual(t, w.Wait(3), w.Wait(4))
	})
}

func TestWaitTime_TriggerClosesEarlierWaitsBeforeItReturns(t *testing.T) {
	overBothTimes(t, func(t *testing.T, w etcdwait.WaitTime) {
		const rounds = 3000
		var triggered atomic.Uint64 // the highest Trigger that has returned
		var missed atomic.Int64
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() { // shares channels with the goroutine below
				for deadline := uint64(0); deadline < rounds; {
					deadline = triggered.Load() + 1
					<-w.Wait(deadline)
					if !isClosed(w.Wait(deadline)) {
						missed.Add(1)
					}
				}
			})
		}
		for i := uint64(1); i <= rounds; i++ {
			ch := w.Wait(i)
			w.Trigger(i)
			if !isClosed(ch) {
				missed.Add(1)
			}
			triggered.Store(i)
		}
		w.Trigger(rounds + 1)
		wg.Wait()
		require.Zero(t, missed.Load())
	})
}

// The one difference between the two, which the package comment tells.
func TestWaitTime_ALowerTriggerIsForgottenByEtcdAndIgnoredByUs(t *testing.T) {
	theirs, ours := etcd.NewTimeList(), etcdwait.NewTimeList()
	for _, w := range []etcdwait.WaitTime{theirs, ours} {
		w.Trigger(10)
		w.Trigger(5)
	}
	require.False(t, isClosed(theirs.Wait(7)))
	require.True(t, isClosed(ours.Wait(7)))
}
