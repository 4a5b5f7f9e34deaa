//go:build unix

// Package scratch creates temporary directories that are removed even if the process is killed.
package scratch

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// Dir is a temporary directory.
type Dir struct {
	Path string
	// KeepAlive is the write end of a pipe. The directory is removed once every process has closed it, so a child that
	// inherits it can clean up first.
	KeepAlive *os.File
	guard     *exec.Cmd
}

// guardScript creates the directory itself, so that it is never unowned, and removes it at the end of its input. It
// tries twice, since exiting children may write one last file.
const guardScript = `
	trap '' INT TERM HUP QUIT PIPE
	folder=$(mktemp -d "$1" 2>&1)
	made=$?
	echo "$folder"
	[ "$made" = 0 ] || exit
	read -r nothing
	cd / || exit
	rm -rf "$folder"
	sleep 0.1
	rm -rf "$folder"`

// New creates a directory whose name starts with prefix.
func New(prefix string) (*Dir, error) {
	place, err := filepath.Abs(os.TempDir())
	if err != nil {
		return nil, err
	}
	end, keepAlive, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer end.Close()
	d := &Dir{KeepAlive: keepAlive, guard: exec.Command("/bin/sh", "-c", guardScript, "guard", filepath.Join(place, prefix+"-XXXXXXXX"))}
	d.guard.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	d.guard.Stdin = end
	out, err := d.guard.StdoutPipe()
	if err == nil {
		err = d.guard.Start()
	}
	if err != nil {
		return nil, errors.Join(err, keepAlive.Close())
	}
	said, err := bufio.NewReader(out).ReadString('\n')
	d.Path = strings.TrimSuffix(said, "\n")
	if err == nil {
		_, err = os.Stat(d.Path)
	}
	if err != nil {
		_ = d.Remove() // fails too
		return nil, fmt.Errorf("cannot create a temporary directory; check TMPDIR: %s", d.Path)
	}
	return d, nil
}

// Remove removes the directory and waits until it is gone.
func (d *Dir) Remove() error { return errors.Join(d.KeepAlive.Close(), d.guard.Wait()) }
