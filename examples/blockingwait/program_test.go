//go:build unix

package main

import (
	"bytes"
	"flag"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/blockingwait/internal/redisserver"
	"github.com/waitlist-go/waitlist/examples/internal/cli"
	"github.com/waitlist-go/waitlist/examples/internal/scratch/scratchtest"
)

func TestAKilledServerLeavesNothing(t *testing.T) {
	w := newTestEnv(t, 1, never)
	for _, s := range []*redisserver.Server{w.pair.Primary, w.pair.Replica} {
		s.Kill()
		s.Kill()
		require.NoDirExists(t, s.Dir)
		_, err := net.Dial("tcp", s.Addr)
		require.Error(t, err)
	}
}

// A replica that has only loaded the snapshot counts for WAIT, although it may get no writes for another second.
func TestAReplicaIsNotInSyncUntilItReceivesWrites(t *testing.T) {
	w := newTestEnv(t, 1, never)
	w.pair.Replica.Kill()
	// What is written during the delay goes into the snapshot.
	require.NoError(t, w.pair.Primary.Admin.ConfigSet(w.ctx, "repl-diskless-sync-delay", "1").Err())
	require.NoError(t, w.pair.Rejoin(w.ctx))
	require.Contains(t, w.pair.Replica.Admin.Info(w.ctx, "commandstats").Val(), "cmdstat_publish", "it has not run the probe")
}

func TestScenario_LeavesNothingHoweverItEnds(t *testing.T) {
	newTestEnv(t, 1, never) // skips where there is no Redis
	for name, kill := range map[string]syscall.Signal{"kill": syscall.SIGKILL, "terminate": syscall.SIGTERM, "hangup": syscall.SIGHUP} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), os.Args[0])
			cmd.Env = append(os.Environ(), mainVariable+"=1")
			status := scratchtest.Signal(t, cmd, "", 2, kill) // the first line comes when the servers are running
			require.NotZero(t, status)
			if kill == syscall.SIGTERM {
				require.Equal(t, 1, status)
			}
		})
	}
}

func TestWithoutATemporaryFolderTheErrorSaysWhatToSet(t *testing.T) {
	newTestEnv(t, 1, never)
	t.Setenv("TMPDIR", t.TempDir()+"/none")
	require.ErrorContains(t, run(t.Context(), nil, io.Discard, io.Discard), "TMPDIR")
}

func TestWithoutRedisTheErrorSaysWhatToInstall(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	err := run(t.Context(), nil, io.Discard, io.Discard)
	require.ErrorContains(t, err, "apt-get install redis-server")
}

func TestScenario_DoesNotWriteForeverWhenNoServerIsLeft(t *testing.T) {
	w := newTestEnv(t, 1, never)
	w.pair.Stop()
	s := &scenario{keys: 5, timeout: 100 * time.Millisecond, writer: w.writer}
	_, err := s.write(w.ctx, "nobody", 0, 5)
	require.Error(t, err)
	require.NoError(t, w.ctx.Err(), "it would have gone on")
}

func TestScenarioRuns(t *testing.T) {
	newTestEnv(t, 1, never) // skips where there is no Redis
	var out bytes.Buffer
	err := run(t.Context(), []string{"-callers", "40", "-connections", "4", "-keys", "10"}, &out, io.Discard)
	require.NoError(t, err, out.String())
	for _, want := range []string{
		"one connection is cut: 10 callers", "reports 2 lost", "all values were handled", "0 are parked",
	} {
		require.Contains(t, out.String(), want)
	}
}

func TestTheHelpExplains(t *testing.T) {
	var out bytes.Buffer
	require.ErrorIs(t, run(t.Context(), []string{"-h"}, io.Discard, &out), flag.ErrHelp)
	require.True(t, strings.Contains(out.String(), "-callers") && strings.Contains(out.String(), "kill -9"))
	for _, args := range [][]string{{"-callers", "3"}, {"more"}, {"-bogus"}} {
		require.ErrorIs(t, run(t.Context(), args, io.Discard, io.Discard), cli.ErrUsage, "%q", args)
	}
}
