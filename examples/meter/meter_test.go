package main

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/waitlist-go/waitlist/examples/internal/cli"
)

// A program of this very binary can be sent signals.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "-listen" {
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

// output is what a node prints while it runs.
type output struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// start runs a node and returns its address. When the test ends the node must end in good order.
func start(t *testing.T, args ...string) (base string, out *output) {
	out = &output{}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx, args, out, out) }()
	t.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		cancel()
		require.NoError(t, <-ended)
	})
	address := regexp.MustCompile(`http://[^/]+`)
	require.Eventually(t, func() bool {
		base = address.FindString(out.String())
		return base != ""
	}, 10*time.Second, 5*time.Millisecond)
	return base, out
}

func get(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, resp.StatusCode, "%s", body)
	return string(body)
}

// page is what the tests read of the JSON.
type page struct {
	Lists []struct {
		Name  string
		Stats struct{ Parked, Reached, TimedOut uint64 }
		Peers []struct {
			Name    string
			Missing int
		}
	}
}

// missing returns the peers that requests of a list wait for.
func missing(t *testing.T, base, list string) (names []string) {
	var p page
	text := get(t, base+"/debug/waitlist?format=json&list="+list)
	require.NoError(t, json.Unmarshal([]byte(text), &p), text)
	require.Len(t, p.Lists, 1)
	for _, peer := range p.Lists[0].Peers {
		if peer.Missing > 0 {
			names = append(names, peer.Name)
		}
	}
	return names
}

func TestPage_NamesTheStuckPeer(t *testing.T) {
	base, _ := start(t, "-stuck", "always")
	require.Eventually(t, func() bool {
		names := missing(t, base, "writes")
		return len(names) == 1 && names[0] == west1
	}, 10*time.Second, 20*time.Millisecond)
	text := get(t, base+"/debug/waitlist?format=text&peer="+west1)
	require.Contains(t, text, west1)
	require.Contains(t, text, "client ", "the note of a request")
	require.Contains(t, get(t, base+"/?format=html"), "<!DOCTYPE html>")
}

func TestMetrics_BothKindsNameTheStuckPeer(t *testing.T) {
	base, _ := start(t, "-stuck", "always", "-rate", "1000")
	for _, path := range []string{"/metrics", "/otel"} {
		missed := regexp.MustCompile(`(?m)^waitlist_peer_missing_total\{.*list="writes".*peer="west-1".*\} [1-9]`)
		require.Eventually(t, func() bool { return missed.MatchString(get(t, base+path)) },
			3*writeTimeout, 50*time.Millisecond, path)
		require.Regexp(t, `(?m)^waitlist_parked\{.*list="writes".*\} [1-9]`, get(t, base+path))
		require.NotRegexp(t, `waitlist_peer_missing_total\{.*list="writes".*peer="east.*\} [1-9]`, get(t, base+path))
		lagging := regexp.MustCompile(`(?m)^waitlist_peer_lagging\{.*list="log".*peer="west-1".*\} 1`)
		require.Eventually(t, func() bool { return lagging.MatchString(get(t, base+path)) }, 10*time.Second, 50*time.Millisecond, path)
		require.Regexp(t, `(?m)^waitlist_peer_requests_total\{.*peer="west-1".*\} [1-9]`, get(t, base+path))
	}
}

func TestStuckPeer_ComesAndGoes(t *testing.T) {
	base, out := start(t, "-period", "600ms")
	for _, said := range []string{"west-1 is stuck", "west-1 answers again"} {
		require.Eventually(t, func() bool { return strings.Contains(out.String(), said) }, 10*time.Second, time.Millisecond)
	}
	for range 2 {
		require.Eventually(t, func() bool { return len(missing(t, base, "writes")) == 1 }, 10*time.Second, time.Millisecond)
		require.Eventually(t, func() bool { return len(missing(t, base, "writes")) == 0 }, 10*time.Second, time.Millisecond)
	}
}

func TestNoWriteTimesOutWithoutAStuckPeer(t *testing.T) {
	var out output
	require.NoError(t, run(t.Context(), []string{"-stuck", "never", "-for", "300ms"}, &out, &out))
	require.Regexp(t, `[1-9]\d* writes: [1-9]\d* reached, 0 timed out`, out.String())
}

func TestSignals_EndItCleanly(t *testing.T) {
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		self, err := os.Executable()
		require.NoError(t, err)
		var out output
		cmd := exec.Command(self, "-listen", "127.0.0.1:0", "-stuck", "always")
		cmd.Stdout, cmd.Stderr = &out, &out
		require.NoError(t, cmd.Start())
		require.Eventually(t, func() bool { return strings.Contains(out.String(), "is stuck") }, 10*time.Second, 5*time.Millisecond)
		require.NoError(t, cmd.Process.Signal(s))
		require.NoError(t, cmd.Wait(), "%v: %s", s, &out)
		require.Contains(t, out.String(), "aborted by shutdown")
	}
}

func TestCommandLine_RejectsWhatMakesNoSense(t *testing.T) {
	for _, args := range [][]string{
		{"extra"}, {"-rate", "0"}, {"-rate", "much"}, {"-period", "1ns"}, {"-for", "-1s"}, {"-stuck", "perhaps"},
		{"-listen", "0.0.0.0:0"}, {"-listen", ":8080"}, {"-listen", "127.0.0.1"}, {"-nonsense"},
	} {
		require.ErrorIs(t, run(t.Context(), args, io.Discard, io.Discard), cli.ErrUsage, fmt.Sprint(args))
	}
	require.ErrorIs(t, run(t.Context(), []string{"-h"}, io.Discard, io.Discard), flag.ErrHelp)
}

func TestAddressInUse_IsAnError(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	require.ErrorIs(t, run(t.Context(), []string{"-listen", taken.Addr().String()}, io.Discard, io.Discard), syscall.EADDRINUSE)
}
