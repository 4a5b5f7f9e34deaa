// Package child runs the current executable as a child process that a scenario can kill.
package child

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"
)

// A Process is a running child.
type Process struct {
	// Stdin closes even if the parent is killed. A child exits when it does, so that none is left behind.
	Stdin io.WriteCloser

	cmd  *exec.Cmd
	done chan struct{}
	err  error // set before done is closed
}

// Start starts a child with extra environment variables, and calls read with its output on a new goroutine.
func Start(args, env []string, stderr io.Writer, read func(stdout io.Reader)) (*Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p := &Process{cmd: exec.Command(self, args...), done: make(chan struct{})}
	p.cmd.Env, p.cmd.Stderr = append(os.Environ(), env...), stderr
	if p.Stdin, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.done)
		read(stdout)
		_, _ = io.Copy(io.Discard, stdout)
		p.err = p.cmd.Wait()
	}()
	return p, nil
}

// Done is closed once the child has exited and read has returned.
func (p *Process) Done() <-chan struct{} { return p.done }

// Wait waits for Done, and returns an error unless the exit status was 0.
func (p *Process) Wait() error {
	<-p.done
	return p.err
}

// Signal sends s, unless the child has exited.
func (p *Process) Signal(s os.Signal) error {
	if err := p.cmd.Process.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Stop sends SIGTERM and waits.
func (p *Process) Stop() error { return errors.Join(p.Signal(syscall.SIGTERM), p.Wait()) }

// Kill sends SIGKILL and waits, ignoring the exit status.
func (p *Process) Kill() error {
	defer p.Wait()
	return p.Signal(os.Kill)
}

// OnParentExit, in a child, calls f when standard input ends.
func OnParentExit(f func()) {
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		f()
	}()
}
