//go:build unix

package harness

import (
	"context"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
)

// Supervisor runs a coordinator process, and restarts it when a call finds it dead.
type Supervisor struct {
	Config  Config
	Crashes []failpoint.CrashAt            // one for each of the next processes
	OnExit  func(failpoint.CrashAt, error) // optional; called when a process died or failed to start

	mu      sync.Mutex
	process *Process // guarded by mu
}

func (sup *Supervisor) Transfer(ctx context.Context, t bank.Transfer) bank.Result {
	p, err := sup.Current(ctx)
	if err != nil {
		return bank.Result{Verdict: bank.Aborted, Reason: bank.ReasonStopping, Detail: err.Error()} // nothing was sent
	}
	return p.transfer(ctx, t)
}

// Current returns the running process, starting one if necessary.
func (sup *Supervisor) Current(ctx context.Context) (*Process, error) {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	if sup.process != nil {
		select {
		case <-sup.process.Done():
			_, err := sup.process.stop()
			sup.recordExitLocked(err)
		default:
			return sup.process, nil
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	sup.Config.Crash = failpoint.CrashAt{}
	if len(sup.Crashes) > 0 {
		sup.Config.Crash, sup.Crashes = sup.Crashes[0], sup.Crashes[1:]
	}
	var err error
	if sup.process, err = StartCoordinator(ctx, sup.Config); err != nil {
		sup.recordExitLocked(err)
		time.Sleep(200 * time.Millisecond) // backoff
	}
	return sup.process, err
}

func (sup *Supervisor) recordExitLocked(err error) {
	sup.process = nil
	if sup.OnExit != nil {
		sup.OnExit(sup.Config.Crash, err)
	}
}

// Stop shuts the process down gracefully and returns its final statistics.
func (sup *Supervisor) Stop() (waitlist.Stats, error) {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	if sup.process == nil {
		return waitlist.Stats{}, errCoordinatorGone
	}
	p := sup.process
	sup.process = nil
	return p.stop()
}

// Kill makes sure that no process is left.
func (sup *Supervisor) Kill() {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	if sup.process != nil {
		sup.process.Kill()
		sup.process = nil
	}
}
