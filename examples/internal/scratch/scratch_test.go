//go:build unix

package scratch

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

const childVariable = "SCRATCH_CHILD"

func TestMain(m *testing.M) {
	if os.Getenv(childVariable) != "" {
		if _, err := New("child"); err != nil {
			panic(err)
		}
		select {} // until it is killed
	}
	goleak.VerifyTestMain(m)
}

func files(t *testing.T, folder string) int {
	all, err := os.ReadDir(folder)
	require.NoError(t, err)
	return len(all)
}

func TestNew_TheFolderGoesWhenItsProcessIsKilledAtAnyMoment(t *testing.T) {
	folder := t.TempDir()
	self, err := os.Executable()
	require.NoError(t, err)
	var seen bool
	for patience := time.Duration(0); !seen; patience += 2 * time.Millisecond {
		child := exec.Command(self)
		child.Env = append(os.Environ(), childVariable+"=1", "TMPDIR="+folder)
		require.NoError(t, child.Start())
		for began := time.Now(); !seen && time.Since(began) < patience; {
			seen = files(t, folder) > 0
		}
		require.NoError(t, child.Process.Kill())
		_ = child.Wait() // says that it was killed
	}
	require.Eventually(t, func() bool { return files(t, folder) == 0 }, 10*time.Second, time.Millisecond)
}

func TestKeepAlive_KeepsTheFolderUntilAChildProcessExits(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	d, err := New("held")
	require.NoError(t, err)
	other := exec.Command("/bin/sh", "-c", `read -r nothing; [ -d "$1" ]`, "other", d.Path)
	other.ExtraFiles = []*os.File{d.KeepAlive}
	in, err := other.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, other.Start())
	removed := make(chan error)
	go func() { removed <- d.Remove() }()
	require.NoError(t, in.Close())
	require.NoError(t, other.Wait(), "the folder went too early")
	require.NoError(t, <-removed)
	require.NoDirExists(t, d.Path)
}

func TestNew_ErrorNamesTMPDIRIfThatFolderIsMissing(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "none"))
	_, err := New("nowhere")
	require.ErrorContains(t, err, "TMPDIR")
}

func TestNew_RelativeTMPDIR(t *testing.T) {
	folder := t.TempDir()
	t.Chdir(folder)
	t.Setenv("TMPDIR", ".")
	d, err := New("here")
	require.NoError(t, err)
	require.Equal(t, 1, files(t, folder))
	require.NoError(t, d.Remove())
	require.Zero(t, files(t, folder))
}
