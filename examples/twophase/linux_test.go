//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/harness"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/postgres"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/txlog"
)

func TestFullDisk_IsReportedAndNothingIsInDoubt(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 1, 100)
	dir := newDir(t)
	c, err := open(ctx, dir, w.Banks, nil)
	require.NoError(t, err)
	c.log.File.Close()
	c.log.File, err = os.OpenFile("/dev/full", os.O_WRONLY, 0)
	require.NoError(t, err)
	for i := range 2 { // the one that finds out, and one that comes later
		r := local{c}.Transfer(ctx, transfer(fmt.Sprint("r", i), account(0, 0), account(1, 0), 1))
		require.Equal(t, bank.Aborted, r.Verdict, "%+v", r)
		require.Equal(t, bank.ReasonDisk, r.Reason, "%+v", r)
		require.Contains(t, r.Detail, "no space left on device")
	}
	<-c.log.Failed
	nothingIsParked(t, stopped(t, c))
	require.NoError(t, w.Audit(ctx))
}

// TestFullDisk_ALogThatHasFilledItIsShortened: nearly all of it is about transactions
// that have ended.
func TestFullDisk_ALogThatHasFilledItIsShortened(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64k"); err != nil {
		t.Skip("no small disk: ", err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH) // also with a log still open
	var decided []string
	for life := range 3 {
		l, err := txlog.Open(dir, nil)
		require.NoError(t, err, "after %d decisions", len(decided))
		if life > 0 {
			last := decided[len(decided)-1]
			require.Equal(t, []string{last}, l.Unsettled())
			l.End(last)
		}
		for {
			id := fmt.Sprint("transaction-", len(decided))
			result := make(chan error, 1)
			require.NoError(t, l.Commit(id, func(err error) { result <- err }))
			if err = <-result; err != nil {
				break
			}
			decided = append(decided, id)
			l.End(id) // is written with the next decision
		}
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.Greater(t, len(decided), 500*(life+1), "it was shortened")
		l.Release()
	}
}

func TestFullDisk_TheCoordinatorLeavesAndIsReplaced(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can mount a small disk")
	}
	ctx := testContext(t)
	w := newWorkload(t, 20, harness.OpeningBalance)
	dir := newDir(t)
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64k"); err != nil {
		t.Skip("no small disk: ", err)
	}
	defer syscall.Unmount(dir, 0)
	filler := filepath.Join(dir, "filler")
	sup := &harness.Supervisor{Config: harness.Config{Dir: dir, Banks: w.Banks}}
	defer sup.Kill()
	var full []string
	sup.OnExit = func(_ failpoint.CrashAt, err error) {
		full = append(full, err.Error())
		if len(full) == 3 { // each replacement has a page, and no more until there is room
			require.NoError(t, os.Remove(filler))
		}
	}
	_, err := sup.Current(ctx)
	require.NoError(t, err)
	require.ErrorIs(t, os.WriteFile(filler, make([]byte, 1<<20), 0o600), syscall.ENOSPC)
	require.NoError(t, w.Run(ctx, sup, 500, testClients)) // enough decisions to fill a page
	_, err = sup.Stop()
	require.NoError(t, err)
	require.Len(t, full, 3, "%q", full)
	for _, why := range full {
		require.Contains(t, why, "the disk of the decision log is full")
	}
	require.NoError(t, w.Audit(ctx))
}

func TestDSN_WorksWithASpaceInTMPDIR(t *testing.T) {
	testCluster(t)
	dir, err := os.MkdirTemp("", "a b+c")
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	require.NoError(t, os.Chmod(dir, 0o755)) // the servers may run as another user
	t.Setenv("TMPDIR", dir)
	ctx := testContext(t)
	c, err := postgres.StartCluster(ctx, "north")
	require.NoError(t, err)
	defer c.Stop()
	conn, err := pgx.Connect(ctx, c.Servers[0].DSN("public"))
	require.NoError(t, err)
	require.NoError(t, conn.Close(ctx))
}

func TestPrivateTMPDIR_OfRootIsExplained(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("servers run as somebody else only for root")
	}
	testCluster(t)
	private := t.TempDir()
	require.NoError(t, os.Chmod(private, 0o700))
	t.Setenv("TMPDIR", private)
	_, err := postgres.StartCluster(testContext(t), "north")
	require.ErrorContains(t, err, "set TMPDIR to a folder that everybody may enter")
	left, err := os.ReadDir(private)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestKill_RemovesTheServersSystemVSegment(t *testing.T) {
	testCluster(t) // or skip
	c, err := postgres.StartCluster(testContext(t), "north")
	require.NoError(t, err)
	defer c.Stop()
	lock, err := os.ReadFile(filepath.Join(c.Scratch.Path, "north", "postmaster.pid"))
	require.NoError(t, err)
	segment := strings.Fields(strings.Split(string(lock), "\n")[6])[1]
	listed := func() bool {
		table, err := os.ReadFile("/proc/sysvipc/shm")
		require.NoError(t, err)
		return regexp.MustCompile(`(?m)^ *\S+ +` + segment + ` `).Match(table)
	}
	require.True(t, listed())
	require.NoError(t, c.Servers[0].Kill())
	require.False(t, listed())
}

// sharedMemory lists what PostgreSQL has in /dev/shm.
func sharedMemory() []string {
	names, _ := filepath.Glob("/dev/shm/PostgreSQL.*")
	return names
}

// processesIn lists the command lines that name a file in dir, as that of a server does.
func processesIn(dir string) (found []string) {
	names, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, name := range names {
		line, _ := os.ReadFile(name) // the process may have exited
		if bytes.Contains(line, []byte(dir+"/")) {
			found = append(found, string(line))
		}
	}
	return found
}

func TestKilledAnywhere_NothingStaysInFoldersAndSharedMemory(t *testing.T) {
	testCluster(t) // or skip
	before := sharedMemory()
	dir, err := os.MkdirTemp("", "twophase-killed-")
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	require.NoError(t, os.Chmod(dir, 0o755)) // the servers' owner may enter it, and remove nothing in it
	self, err := os.Executable()
	require.NoError(t, err)
	// These files are first written when initdb starts, while it runs, when a server starts, and
	// when the coordinator does.
	milestones := []string{"north.initdb", "north/global/pg_control", "north.log", "coordinator/decisions"}
	for i, s := range []syscall.Signal{syscall.SIGKILL, syscall.SIGINT, syscall.SIGTERM, syscall.SIGKILL} {
		var out bytes.Buffer
		cmd := exec.CommandContext(context.WithoutCancel(t.Context()), self)
		cmd.Env = append(os.Environ(), "TMPDIR="+dir, harness.RoleVariable+"=scenario")
		cmd.Stdout, cmd.Stderr = &out, &out
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		require.NoError(t, cmd.Start())
		require.Eventually(t, func() bool {
			found, _ := filepath.Glob(filepath.Join(dir, "*", milestones[i]))
			if len(found) == 0 {
				return false
			}
			info, err := os.Stat(found[0])
			return err == nil && info.Size() > 0
		}, time.Minute, time.Millisecond)
		require.NoError(t, syscall.Kill(-cmd.Process.Pid, s)) // as a terminal does, to all of the group
		_ = cmd.Wait()
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			left, err := os.ReadDir(dir)
			require.NoError(t, err)
			assert.Empty(t, left)
			assert.Subset(t, before, sharedMemory())
		}, 20*time.Second, 50*time.Millisecond, "after %v, %d: %s", s, i, &out)
		// A server that has lost its files exits by itself after a while, so this wait is shorter.
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			assert.Empty(t, processesIn(dir))
		}, 10*time.Second, 50*time.Millisecond, "after %v, %d: %s", s, i, &out)
	}
}
