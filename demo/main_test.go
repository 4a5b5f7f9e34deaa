package main

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// asCommand makes the test binary behave as the command itself.
const asCommand = "DEMO_AS_COMMAND"

func TestMain(m *testing.M) {
	wire.Patience = patience
	if os.Getenv(asCommand) != "" {
		main()
	}
	kit.RunAndCheckLeaks(m)
}

func TestWrongFlagsEndWithStatusTwo(t *testing.T) {
	for args, complaint := range map[string]string{
		"-drop 1.5":              "-drop is a share",
		"-drop NaN":              "-drop is a share",
		"-duplicate -0.1":        "-duplicate is a share",
		"-delay -1s":             "-delay must not be negative",
		"-timeout 0":             "-timeout must be positive",
		"-timeout soon":          "as in 5ms or 2s",
		"-timeout 2":             "2ms, or 2s",
		"-timeout 5h5":           "5h5ms",
		"-timeout 24h1ms":        "-timeout must be at most 24h",
		"-timeout 2562047h":      "-timeout must be at most 24h",
		"-delay 1m1ms":           "-delay must be at most 1m",
		"-delay 2562047h":        "-delay must be at most 1m",
		"-delay 5":               "5ms",
		"-delay 0.5":             "0.5ms",
		"-delay -5":              "-5ms",
		"-delay NaN":             "as in 5ms or 2s",
		"-delay=":                "as in 5ms or 2s",
		"-writes 0":              "-writes must be at least 1",
		"-writes 5 -in -":        "exclude each other",
		"-in=":                   "-in needs the name",
		"-in /no/such/file":      "-in: open",
		"-kill 2":                "PEER@WRITES",
		"-kill 1@5":              "peer 1 leads",
		"-kill 4@5":              "no peer",
		"-kill x@5":              "no peer",
		"-kill 2@-1":             "not a number of writes",
		"-kill 2@x":              "not a number of writes",
		"-kill 2@5 -kill 2@6":    "peer 2 cannot die after 6 writes",
		"-return 3@9":            "peer 3 cannot return after 9 writes",
		"-kill 3@9 -return 3@5":  "peer 3 cannot return after 5 writes",
		"-kill 2@5 -return 3@9":  "peer 3 cannot return after 9 writes",
		"-return 3":              "PEER@WRITES",
		"-return 1@9":            "peer 1 leads",
		"-unheard-of":            "not defined",
		"words that nobody asks": "unexpected argument",
	} {
		t.Run(args, func(t *testing.T) {
			var out, errs strings.Builder
			status := command(t.Context(), strings.Fields(args), strings.NewReader(""), &out, &errs)
			assert.Equal(t, 2, status)
			assert.Contains(t, errs.String(), complaint)
			assert.Empty(t, out.String(), "nothing has begun")
		})
	}
}

func TestHelpNamesEveryFlag(t *testing.T) {
	var out, errs strings.Builder
	assert.Equal(t, 0, command(t.Context(), []string{"-h"}, strings.NewReader(""), &out, &errs))
	for _, name := range []string{"delay", "drop", "duplicate", "hold", "http", "in", "kill", "log", "return", "timeout", "writes"} {
		assert.Contains(t, errs.String(), "\n  -"+name)
	}
}

func TestInputIsReadFromAFileAndFromStandardInput(t *testing.T) {
	const pairs = "a=1\r\n\nb=2=3\nc="
	file := filepath.Join(t.TempDir(), "pairs")
	require.NoError(t, os.WriteFile(file, []byte(pairs), 0o600))
	for _, in := range []string{file, "-"} {
		var out, errs strings.Builder
		status := command(t.Context(), []string{"-in", in, "-timeout", "24h"}, strings.NewReader(pairs), &out, &errs)
		assert.Equal(t, 0, status, "%s%s", &out, &errs)
		assert.Regexp(t, `committed +3\n`, out.String())
		assert.Contains(t, out.String(), success)
	}
}

func TestABadLineEndsTheInputButNotTheWritesBeforeIt(t *testing.T) {
	for pairs, complaint := range map[string]string{
		"a=1\n\nnonsense\nb=2\n": `standard input, line 3: no "=" in "nonsense"`,
		"a=1\n=2\n":              "standard input, line 2: no key",
		"a=1\nb=" + strings.Repeat("x", wire.MaxOp+1) + "\nc=3\n": "standard input, line 2: longer than",
	} {
		var out, errs strings.Builder
		status := command(t.Context(), []string{"-in", "-", "-timeout", "24h"}, strings.NewReader(pairs), &out, &errs)
		assert.Equal(t, 1, status)
		assert.Contains(t, errs.String(), complaint)
		assert.Regexp(t, `committed +1\n`, out.String())
		assert.NotContains(t, out.String(), success)
	}
}

func TestReportTellsASlowPeerFromAFailedWrite(t *testing.T) {
	output := func(args string) string {
		var out strings.Builder
		require.Zero(t, command(t.Context(), strings.Fields("-writes 50 "+args), nil, &out, &out), "%s", &out)
		require.Regexp(t, `peer +decided +not needed +no response .*stored\n`, out.String())
		return out.String()
	}
	assert.Regexp(t, `\n  3 +\d+ +\d+ +0 +0 +0 +0 +50\n`, output("-timeout 24h"))
	assert.Regexp(t, `\n  3 +0 +0 +50 `, output("-drop 1 -timeout 10ms"))
}

// success is how the last line of a good run begins.
const success = "every write was answered exactly once"

func TestRunFailsIfAScheduledKillOrReturnNeverHappens(t *testing.T) {
	for _, mode := range []string{"", " -log"} {
		for args, complaint := range map[string]string{
			"-writes 10 -kill 2@9 -kill 3@10":    "",
			"-writes 10 -kill 3@11":              "peer 3 did not die: there were no 11 answers",
			"-writes 10 -kill 2@0 -kill 3@5000":  "peer 3 did not die: there were no 5,000 answers",
			"-writes 10 -kill 3@5000 -kill 2@99": "peer 2 did not die: there were no 99 answers",
			"-writes 10 -kill 3@5 -return 3@11":  "peer 3 did not return: there were no 11 answers",
		} {
			var out, errs strings.Builder
			status := command(t.Context(), strings.Fields(args+mode+" -timeout 24h"), strings.NewReader(""), &out, &errs)
			assert.Empty(t, errs.String())
			if complaint == "" {
				assert.Equal(t, 0, status)
				assert.Contains(t, out.String(), success)
				continue
			}
			assert.Equal(t, 1, status, args)
			assert.Contains(t, out.String(), complaint)
			assert.NotContains(t, out.String(), success)
		}
	}
}

// interrupted runs the command as a process of its own, sends it a signal when a
// line begins as told, and returns what it wrote. It must end with status 0.
func interrupted(t *testing.T, args, line string, sig os.Signal) string {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("there is no way to send an interrupt")
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], strings.Fields(args)...)
	cmd.Env = append(os.Environ(), asCommand+"=1", "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	var seen strings.Builder
	sent := false
	lines := bufio.NewScanner(stdout)
	for lines.Scan() {
		seen.WriteString(lines.Text() + "\n")
		if !sent && strings.Contains(lines.Text(), line) {
			sent = true
			require.NoError(t, cmd.Process.Signal(sig))
		}
	}
	assert.NoError(t, cmd.Wait(), "%s", &seen)
	return seen.String()
}

func TestInterruptDrains(t *testing.T) {
	// No frame arrives and the timeout is far: only the interrupt ends this.
	seen := interrupted(t, "-drop 1 -timeout 24h", "1,024 in flight", os.Interrupt)
	assert.Regexp(t, `drained: [\d,]+ writes? aborted by shutdown`, seen) // what had not reached the leader was rejected
	assert.Contains(t, seen, success)
}

func TestHold_EndsCleanlyOnASignal(t *testing.T) {
	for name, sig := range map[string]os.Signal{"SIGINT": os.Interrupt, "SIGTERM": syscall.SIGTERM} {
		for _, mode := range []string{"", " -log"} {
			if quick.Enabled() && (sig == os.Interrupt) != (mode == "") {
				continue // each signal and each mode once
			}
			t.Run(name+mode, func(t *testing.T) {
				t.Parallel()
				seen := interrupted(t, "-hold -writes 100 -kill 3@200 -return 3@300"+mode, "peer 3 returned", sig)
				assert.Contains(t, seen, "100 generated writes, then 2,000 writes a second until interrupted")
				assert.Contains(t, seen, "interrupted: rejecting new writes")
				assert.Contains(t, seen, success)
			})
		}
	}
}

// The page is there while the demo runs, at the address that was printed.
func TestPage_ShowsWhatIsParkedWhileTheDemoRuns(t *testing.T) {
	for _, mode := range []string{"", " -log"} {
		t.Run("demo"+mode, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			defer http.DefaultClient.CloseIdleConnections()
			r, w := io.Pipe()
			ended := make(chan int, 1)
			go func() {
				args := "-http 0 -hold -writes 10 -drop 1 -timeout 24h" + mode
				ended <- command(ctx, strings.Fields(args), strings.NewReader(""), w, w)
				w.Close()
			}()
			var seen strings.Builder
			var page, body string
			lines := bufio.NewScanner(r)
			for lines.Scan() {
				seen.WriteString(lines.Text() + "\n")
				if _, url, ok := strings.Cut(lines.Text(), "debug page: "); ok {
					page = url
					require.Regexp(t, `^http://127\.0\.0\.1:[0-9]+/debug/waitlist$`, page)
					await(func() bool {
						_, body = get(t, page)
						return strings.Contains(body, "key-000001") // what has waited longest
					})
					cancel()
				}
			}
			assert.Equal(t, 0, <-ended, "%s", &seen)
			assert.Contains(t, body, "writes", "the list's name")
			_, err := http.Get(page)
			assert.Error(t, err, "it ends with the run")
		})
	}
}

// An interrupted run asks the reader of its input to end, and does not wait for
// it: it may be blocked for as long as nobody types.
func TestInterruptDoesNotWaitForTheInput(t *testing.T) {
	r, w := io.Pipe()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancelled := make(chan struct{})
	go func() {
		defer close(cancelled)
		_, _ = io.WriteString(w, "a=1\n")
		cancel() // "a=1" was read, and nothing else will come
	}()
	var out, errs strings.Builder
	assert.Equal(t, 0, command(ctx, []string{"-in", "-", "-timeout", "24h"}, r, &out, &errs), "%s", &errs)
	assert.Contains(t, out.String(), "interrupted")
	<-cancelled
}
