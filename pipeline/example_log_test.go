package pipeline_test

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

// dialFollower stands for net.Dialer.DialContext. The follower already has the first entry. It
// reports the end of its log on connecting, and after each entry.
func dialFollower(context.Context) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		stored := 1
		for in := bufio.NewReader(far); ; {
			fmt.Fprintln(far, stored)
			var index int
			var entry string
			if _, err := fmt.Fscanf(in, "%d %q\n", &index, &entry); err != nil || index > stored+1 {
				return // never leave a gap
			}
			if index > stored { // skip what is already stored
				fmt.Println("follower stores", index, entry) // a real follower syncs it here
				stored = index
			}
		}
	}()
	return near, nil
}

// readReport reads a line of at most 4 KiB. It fails on a cut line, because the "1" of "12\n" would
// mean that the follower has lost entries.
func readReport(in *bufio.Reader) (stored int, err error) {
	line, err := in.ReadSlice('\n')
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(line)))
}

// A leader brings a follower up to date, on a protocol of lines. The recipe in
// examples/recipes/primary adds storage, backpressure and a readiness check.
func ExampleRunLog() {
	const leader, follower waitlist.PeerID = 1, 2
	entries := []string{"x=1", "y=2", "x=3"} // synced on the leader's disk; the first has index 1

	commits := waitlist.NewWatermarkList(0, waitlist.Options{Name: "log"})
	if _, err := commits.SetQuorum(waitlist.All(leader, follower), nil); err != nil {
		log.Fatal(err)
	}
	commits.Appended(len(entries)) // call these two again after each sync
	commits.Ack(len(entries), leader)

	dial := func(ctx context.Context) (pipeline.LogConn[int], error) {
		conn, err := dialFollower(ctx)
		if err != nil {
			return pipeline.LogConn[int]{}, err
		}
		in, out := bufio.NewReader(conn), bufio.NewWriter(conn)
		return pipeline.LogConn[int]{
			Send: func(after, last int) (sent int, err error) {
				sent = min(last, after+100) // the follower may lack the whole log
				for index := after + 1; index <= sent; index++ {
					fmt.Fprintf(out, "%d %q\n", index, entries[index-1])
				}
				return sent, out.Flush()
			},
			Recv:  func() (stored int, err error) { return readReport(in) },
			Close: conn.Close,
		}, nil
	}
	ctx := context.Background()
	var streams sync.WaitGroup
	streams.Go(func() {
		if err := pipeline.RunLog(ctx, commits, follower, dial, pipeline.LogOptions{}); err != nil {
			log.Print(err) // the follower is missing entries, or has diverged
		}
	})

	_, err := commits.Wait(ctx, 3)
	fmt.Println("committed:", commits.Watermark(), err)
	fmt.Println("stopped:", commits.Shutdown(ctx))
	streams.Wait()
	// Output:
	// follower stores 2 y=2
	// follower stores 3 x=3
	// committed: 3 <nil>
	// stopped: <nil>
}
