//go:build unix

package harness

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/internal/child"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
)

// RoleVariable makes this program run as a coordinator. It then reads a Config and Requests as JSON from standard
// input, and writes Responses, until its input ends.
const RoleVariable = "TWOPHASE_ROLE"

// Config is the first message to a coordinator.
type Config struct {
	Dir   string // of the decision log
	Banks []bank.Database
	Crash failpoint.CrashAt
}

// Request asks a coordinator process for a transfer.
type Request struct {
	Number   uint64
	Transfer bank.Transfer
}

// Response is a message from a coordinator. The first reports its startup, and the last its shutdown.
type Response struct {
	Number uint64
	Result *bank.Result // of the request with that number
	Closed *waitlist.Stats
	Failed string // the error of startup or shutdown
}

// IsCoordinator reports whether this process was started as a coordinator.
func IsCoordinator() bool { return os.Getenv(RoleVariable) == "coordinator" }

// A Process is the parent's handle on a coordinator.
type Process struct {
	*child.Process
	calls   *waitlist.WaitingList[uint64] // completed by responses, or failed when the process exits
	last    atomic.Uint64
	sending sync.Mutex
	final   *Response // valid after Done; nil if the process was killed
}

// callLimit is far above the coordinator's vote timeout.
const callLimit = 15 * time.Second

var errCoordinatorGone = errors.New("the coordinator has ended")

// StartCoordinator starts a coordinator process and waits until it has recovered.
func StartCoordinator(ctx context.Context, cfg Config) (_ *Process, err error) {
	p := &Process{calls: waitlist.New[uint64](waitlist.Options{Timeout: callLimit})}
	ready := make(chan error, 1)
	p.Process, err = child.Start(nil, []string{RoleVariable + "=coordinator"}, os.Stderr, func(out io.Reader) { p.read(out, ready) })
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { p.Kill() })()
	sendErr := p.send(cfg)
	if err := cmp.Or(<-ready, sendErr); err != nil {
		p.Kill()
		return nil, err
	}
	return p, nil
}

// transfer asks for one transfer and waits for its end.
func (p *Process) transfer(ctx context.Context, t bank.Transfer) bank.Result {
	number := p.last.Add(1)
	out, err := p.calls.Wait(ctx, number, waitlist.External(), func() error {
		return p.send(Request{number, t})
	})
	switch {
	case out.End == 0: // never parked, so never sent
		return bank.Result{Verdict: bank.Aborted, Reason: bank.ReasonStopping, Detail: err.Error()}
	case err != nil:
		return bank.Result{Verdict: bank.Unknown, Reason: bank.ReasonOther, Detail: err.Error()}
	}
	return out.Value.(bank.Result)
}

// stop shuts the process down gracefully and returns its final statistics.
func (p *Process) stop() (waitlist.Stats, error) {
	p.Stdin.Close()
	defer time.AfterFunc(3*bank.CallTimeout, func() { p.Kill() }).Stop()
	switch err := p.Wait(); {
	case p.final == nil:
		return waitlist.Stats{}, fmt.Errorf("%w abnormally: %v", errCoordinatorGone, err)
	case p.final.Failed != "":
		return *p.final.Closed, errors.New(p.final.Failed)
	}
	return *p.final.Closed, nil
}

// read reports the first response on ready, and dispatches the others until the process exits.
func (p *Process) read(out io.Reader, ready chan<- error) {
	decoder := json.NewDecoder(out)
	var first Response
	if err := decoder.Decode(&first); err != nil {
		ready <- fmt.Errorf("%w: %w", errCoordinatorGone, err)
	} else if first.Failed != "" {
		ready <- errors.New(first.Failed)
	}
	close(ready)
	for r := new(Response); decoder.Decode(r) == nil; r = new(Response) {
		if r.Result != nil {
			p.calls.Complete(r.Number, *r.Result)
		} else {
			p.final = r
		}
	}
	p.calls.FailAll(errCoordinatorGone)
	p.calls.Close()
}

func (p *Process) send(message any) error {
	p.sending.Lock()
	defer p.sending.Unlock()
	return json.NewEncoder(p.Stdin).Encode(message)
}
