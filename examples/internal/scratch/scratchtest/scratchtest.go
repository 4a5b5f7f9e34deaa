//go:build unix

// Package scratchtest checks that a program removes its temporary directories.
package scratchtest

import (
	"bufio"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Signal starts cmd with a TMPDIR of its own, and sends s after the first line of output that matches ready. It requires
// that TMPDIR has dirs entries at that point and none after the exit. It returns the exit status, or -1 if s killed cmd.
func Signal(t *testing.T, cmd *exec.Cmd, ready string, dirs int, s syscall.Signal) int {
	t.Helper()
	if s == syscall.SIGHUP && signal.Ignored(s) {
		t.Skip("SIGHUP is ignored here, and cmd would inherit that")
	}
	tmp := t.TempDir()
	cmd.Env = append(cmd.Environ(), "TMPDIR="+tmp)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	lines, isReady := bufio.NewScanner(out), regexp.MustCompile(ready).MatchString
	for found := false; !found; found = isReady(lines.Text()) {
		require.True(t, lines.Scan(), "no line matches %q", ready)
	}
	files, err := os.ReadDir(tmp)
	require.NoError(t, err)
	require.Len(t, files, dirs)

	require.NoError(t, cmd.Process.Signal(s))
	for lines.Scan() {
	}
	_ = cmd.Wait() // the caller checks the status
	require.Eventually(t, func() bool {
		files, err := os.ReadDir(tmp)
		return err == nil && len(files) == 0
	}, 20*time.Second, time.Millisecond)
	return cmd.ProcessState.ExitCode()
}
