package fanout_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

func explode() { panic("boom") }

// sabotage makes a call that needs both of its peers, and in which the named function calls abort.
func sabotage(g *fanout.Group[string], site string, abort func()) error {
	at := func(here string) {
		if here == site {
			abort()
		}
	}
	_, err := fanout.Call(context.Background(), g, split("ab"), func(_ context.Context, peer string) (int, error) {
		if peer == "a" {
			if at("rpc"); site == "Classify" {
				return 0, errOutage
			}
		}
		return 1, nil
	}, options{
		Classify: func(error) waitlist.Class { at("Classify"); return waitlist.Fatal },
		Equal:    func(int, int) bool { at("Equal"); return true },
		Settled:  func([]reply, error) { at("Settled") },
	})
	drain(g)
	return err
}

var sites = []string{"rpc", "Classify", "Equal", "Settled"}

func TestPanic_GoesToOnPanicAndFailsThePeer(t *testing.T) {
	for _, site := range sites {
		var values []any
		g := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: waitlist.Forever, OnPanic: func(_, value any, stack []byte) {
			values = append(values, value)
			assert.Contains(t, string(stack), "explode", site)
		}}})
		if err := sabotage(g, site, explode); site == "Settled" {
			assert.NoError(t, err)
		} else {
			assert.ErrorContains(t, err, "unreachable: panic: boom", site)
		}
		assert.Equal(t, []any{"boom"}, values, site)
		assert.EqualValues(t, 1, g.List().Stats().CallbackPanics, site)
	}
}

func TestGo_PoolThatRecoversPanicsNeedsOnPanic(t *testing.T) {
	recoveringPool := func(run func()) {
		go func() {
			defer func() { _ = recover() }()
			run()
		}()
	}
	for name, onPanic := range map[string]func(_, _ any, _ []byte){
		"with OnPanic":    func(_, _ any, _ []byte) {},
		"without OnPanic": nil,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := fanout.New[string](fanout.Config{Options: waitlist.Options{OnPanic: onPanic}, Go: recoveringPool})
				var settled atomic.Bool
				_, err := fanout.Call(t.Context(), g, split("a"), func(context.Context, string) (int, error) {
					panic("boom")
				}, options{Settled: func([]reply, error) { settled.Store(true) }})
				assert.Error(t, err)

				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				_ = g.List().Shutdown(ctx) // Done shows whether the RPC has ended
				synctest.Wait()
				assert.Equal(t, onPanic != nil, settled.Load(), "whether Settled has run")
				assert.Equal(t, onPanic != nil, closed(g.List().Done()), "whether Done is closed")
			})
		})
	}
}

func TestPanic_InSettledOfACallThatTheListRejectsHasAKeyOfItsOwn(t *testing.T) {
	keys := map[any]bool{}
	cfg := fanout.Config{Options: waitlist.Options{Capacity: 1, OnPanic: func(key, _ any, _ []byte) { keys[key] = true }}}
	scenarioWith(t, "ErrFull", cfg, func(t *testing.T, c *cluster) {
		c.call("a", options{})
		for range 2 {
			_, err := fanout.Call(t.Context(), c.Group, split("a"), succeed, options{Settled: func([]reply, error) { explode() }})
			assert.ErrorIs(t, err, waitlist.ErrFull)
		}
		assert.Len(t, keys, 2)
	})
}

func TestPanic_WithoutOnPanicEndsTheProcess(t *testing.T) {
	const variable = "FANOUT_PANIC_SITE"
	if site := os.Getenv(variable); site != "" {
		cfg := untimed
		if site == "OnPanic" { // its own panic is not recovered
			site, cfg.OnPanic = "rpc", func(_, _ any, _ []byte) { explode() }
		}
		_ = sabotage(fanout.New[string](cfg), site, explode)
		return
	}
	for _, site := range append(sites, "OnPanic") {
		cmd := exec.Command(os.Args[0], "-test.timeout=5m", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), variable+"="+site)
		output, err := cmd.CombinedOutput()
		assert.Error(t, err, site)
		assert.Regexp(t, "(?s)panic: boom.*explode", string(output), site)
		assert.NotContains(t, string(output), "runtime error", site)
	}
}

func TestGoexit(t *testing.T) {
	for _, site := range sites {
		err := sabotage(fanout.New[string](untimed), site, runtime.Goexit)
		assert.Equal(t, site != "Settled", errors.Is(err, waitlist.ErrUnreachable), "%s: %v", site, err)
	}
	scenario(t, "is of class 0, and Settled still has the items", func(t *testing.T, c *cluster) {
		p := c.batch("abc").do("a", func() (int, error) { runtime.Goexit(); return 0, nil })
		assert.Equal(t, "bc", p.live())
		p.fail("b", errOutage).wantLost(errOutage)
		assert.ErrorContains(t, p.ok("c").all[0].Err, "Goexit")
		assert.Equal(t, []int{0}, p.all[0].Value)
	})
	scenario(t, "in Classify, Settled still has the error of rpc", func(t *testing.T, c *cluster) {
		p := c.call("a", options{Classify: func(error) waitlist.Class { runtime.Goexit(); return 0 }}).fail("a", errConflict)
		assert.Equal(t, []reply{{"a", 0, errConflict, false}}, p.all)
	})
}

func TestGoexit_InOnPanicStillFailsThePeer(t *testing.T) {
	g := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: waitlist.Forever, OnPanic: func(_, _ any, _ []byte) { runtime.Goexit() }}})
	assert.ErrorContains(t, sabotage(g, "Equal", explode), "panic: boom")
}

func TestPanic_BeforeAnythingIsSentPropagatesToTheCaller(t *testing.T) {
	g := fanout.New[string](fanout.Config{Options: waitlist.Options{OnPanic: func(_, _ any, _ []byte) { t.Error("OnPanic was called") }}})
	for _, opts := range []options{{Zone: func(string) string { panic("boom") }}, {Zone: pairs, PerZone: func(int) int { panic("boom") }}} {
		opts.Settled = func([]reply, error) { t.Error("Settled was called") }
		assert.PanicsWithValue(t, "boom", func() { _, _ = fanout.Call(t.Context(), g, split("a"), succeed, opts) })
	}
	assert.PanicsWithValue(t, "boom", func() {
		_ = fanout.Batch(t.Context(), g, 1, func(int) ([]string, int, error) { panic("boom") },
			func(context.Context, string, []int) error { return nil }, fanout.BatchOptions[string]{})
	})
	assert.PanicsWithValue(t, "boom", func() {
		_ = fanout.Batch(t.Context(), g, 1, func(int) ([]string, int, error) { return nil, 0, &grpcStatus{code: 3} },
			func(context.Context, string, []int) error { return nil },
			fanout.BatchOptions[string]{DecideAll: true, Classify: func(error) waitlist.Class { panic("boom") }})
	})
}
