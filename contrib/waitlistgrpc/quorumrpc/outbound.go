package quorumrpc

import (
	"cmp"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc/internal/wire"
	"github.com/waitlist-go/waitlist/pipeline"
)

// stream leads to a replica that has passed its checks, either over gRPC or within this process.
type stream interface {
	Send(*wire.Requests) error
	Recv() (*wire.Responses, error)
	close() // makes Send and Recv return
}

const (
	usualResponses = 16          // about this many responses make up the usual time
	minPause       = time.Second // a watchdog that runs this late shows a pause of this process
)

// hangTime returns how long a request may lack a response before its stream ends.
func hangTime(timeout time.Duration) time.Duration {
	return max(10*time.Second, 2*min(timeout, waitlist.Forever/2))
}

// hungError ends a stream on which a request hangs.
type hungError struct {
	stalled bool // the replica has stopped responding altogether
}

func (hungError) Error() string { return "replica has not responded to a request in time" }

// Is reports a stall to pipeline, which then does not take a new stream for a recovery.
func (e hungError) Is(target error) bool { return e.stalled && target == os.ErrDeadlineExceeded }

// outbound is the caller's end of a stream. It turns the stream into a pipeline.Conn, whose Recv
// returns the number of requests that inFlight has released. A goroutine of its own reads the
// stream, because Recv must also return when a request is stuck or hangs, without any frame.
type outbound struct {
	stream stream
	record func(*wire.Response)
	onSlow func(took time.Duration)
	reader sync.WaitGroup
	news   chan struct{} // has room for one signal, that Recv has something to return

	mu       sync.Mutex
	inFlight *inFlight
	released int           // since Recv last returned
	usual    time.Duration // how long responses have lately taken
	watchdog *time.Timer   // nil while no request has been pending lately
	due      time.Time     // when the watchdog should run
	err      error         // why the stream has ended
}

// newConn returns the connection for s. It calls record for each response. While responses usually
// take most of the timeout, it also calls onSlow after each frame, with how long the last response
// took. No lock is held during those calls.
func newConn(s stream, inFlight *inFlight, record func(*wire.Response), onSlow func(time.Duration)) pipeline.Conn[*wire.Request] {
	o := &outbound{stream: s, record: record, onSlow: onSlow, news: make(chan struct{}, 1), inFlight: inFlight}
	o.reader.Go(func() { o.end(o.read()) })
	return pipeline.Conn[*wire.Request]{Send: o.send, Recv: o.awaitCount, Close: o.close}
}

// send needs only one frame, because a batch has at most 256 requests and MaxBatchBytes.
func (o *outbound) send(batch []*wire.Request) error {
	now := time.Now()
	o.mu.Lock()
	for _, r := range batch {
		o.inFlight.sent(now, r.Id)
	}
	if o.watchdog == nil {
		o.armLocked(now)
	}
	o.mu.Unlock()
	return o.stream.Send(&wire.Requests{Requests: batch})
}

// read records the responses of the stream, and returns why the stream has ended.
func (o *outbound) read() error {
	for {
		frame, err := o.stream.Recv()
		if err = cmp.Or(err, checkFrame(len(frame.GetResponses()))); err != nil {
			return err
		}
		took, slow, err := o.accept(frame.Responses)
		if err != nil {
			return err
		}
		for _, response := range frame.Responses {
			o.record(response)
		}
		if slow {
			o.onSlow(took)
		}
	}
}

// accept counts the responses of a frame. It refuses the frame if a response is not awaited, since
// the list would take that response for the ack of a request that the replica has never seen.
func (o *outbound) accept(responses []*wire.Response) (last time.Duration, slow bool, err error) {
	now := time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range responses {
		took, awaited := o.inFlight.received(now, r.Id)
		if !awaited {
			return 0, false, fmt.Errorf("replica has responded to request %d, which awaits no response", r.Id)
		}
		o.usual += (took - o.usual) / usualResponses
		last = took
	}
	o.released += o.inFlight.release(now)
	if o.released > 0 {
		signal(o.news)
	}
	return last, min(last, o.usual) > o.inFlight.deadline/2, nil
}

func (o *outbound) armLocked(now time.Time) {
	if o.err == nil {
		wait := o.inFlight.untilNextCheck(now)
		o.due, o.watchdog = now.Add(wait), time.AfterFunc(wait, o.watch)
	}
}

// watch releases stuck requests, and ends the stream if a request hangs. That needs a timer,
// because no response arrives while stuck requests keep pipeline from sending others.
func (o *outbound) watch() {
	now := time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	if late := now.Sub(o.due); late > minPause {
		o.inFlight.paused(now, late)
	}
	longestWait := o.inFlight.longestWait(now)
	if longestWait >= hangTime(o.inFlight.deadline) {
		o.endLocked(hungError{stalled: o.inFlight.isStalled(now)})
	}
	o.released += o.inFlight.release(now)
	// Pipeline takes a count of 0 for a heartbeat. Without it, a replica would count as silent, and
	// the node as unready, while a slow method is still within its timeout.
	inTime := longestWait < o.inFlight.deadline
	if o.released > 0 || inTime {
		signal(o.news)
	}
	o.watchdog = nil
	if len(o.inFlight.pending) > 0 { // otherwise the next request that is sent arms the watchdog
		o.armLocked(now)
	}
}

func (o *outbound) end(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.endLocked(err)
}

func (o *outbound) endLocked(err error) {
	if o.err == nil {
		o.err = err
	}
	if o.watchdog != nil {
		o.watchdog.Stop()
	}
	signal(o.news)
}

// awaitCount waits until Recv has something to return: the number of newly released requests.
func (o *outbound) awaitCount() (released int, err error) {
	<-o.news
	o.mu.Lock()
	defer o.mu.Unlock()
	released, o.released = o.released, 0
	if released > 0 && o.err != nil { // pipeline would ignore a count that comes with an error
		signal(o.news)
		return released, nil
	}
	return released, o.err
}

func (o *outbound) close() error {
	o.stream.close()
	o.reader.Wait()
	return nil
}

// signal puts a signal into c, unless c has one already.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
