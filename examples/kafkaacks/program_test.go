//go:build unix

package main

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/waitlist-go/waitlist/examples/internal/scratch/scratchtest"
)

const programVariable = "KAFKAACKS_PROGRAM"

// A program of this very binary can be killed.
func TestMain(m *testing.M) {
	if os.Getenv(programVariable) != "" {
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

func program(t *testing.T, dir string, args ...string) *exec.Cmd {
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), self, args...)
	cmd.Env = append(os.Environ(), programVariable+"=1", "TMPDIR="+dir)
	return cmd
}

func exitCode(err error) int {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode()
	}
	return 0
}

func TestProgram_LeavesNothingHoweverItEnds(t *testing.T) {
	for _, c := range []struct {
		signal syscall.Signal
		args   []string
		code   int
	}{
		{syscall.SIGTERM, []string{"-serve"}, 0},
		{syscall.SIGINT, []string{"-serve"}, 0},
		{syscall.SIGTERM, []string{"-phase", "1h"}, 1},
		{syscall.SIGINT, []string{"-phase", "1h"}, 1},
		{syscall.SIGKILL, []string{"-phase", "1h"}, -1},
	} {
		t.Run(c.signal.String()+c.args[0], func(t *testing.T) {
			require.Equal(t, c.code, scratchtest.Signal(t, program(t, "", c.args...), "kcat|consumer", 1, c.signal))
		})
	}
}

func TestProgram_ShowsAllAndLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	out, err := program(t, dir, "-phase", "100ms", "-lag", "300ms", "-rate", "1000").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "the same bytes")
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, files)
}

func TestProgram_SaysWhatIsWrong(t *testing.T) {
	for _, args := range [][]string{{"extra"}, {"-lag", "0"}, {"-rate", "much"}, {"-nonsense"}} {
		require.Equal(t, 2, exitCode(program(t, "", args...).Run()), args)
	}
	var complaint bytes.Buffer
	cmd := program(t, filepath.Join(t.TempDir(), "none"))
	cmd.Stderr = &complaint
	require.Equal(t, 1, exitCode(cmd.Run()))
	require.Contains(t, complaint.String(), "TMPDIR")
}
