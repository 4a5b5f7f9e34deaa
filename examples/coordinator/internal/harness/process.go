//go:build unix

package harness

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/waitlist-go/waitlist/examples/internal/child"
)

// A Process is a server that runs as a child process.
type Process struct {
	args  []string
	URL   string // kept across restarts
	child *child.Process
}

// start starts or restarts the server, and waits until it listens.
func (p *Process) start() error {
	args := append(p.args, "-child", "-listen", cmp.Or(strings.TrimPrefix(p.URL, "http://"), "127.0.0.1:0"))
	var stderr bytes.Buffer
	listening := make(chan error, 1)
	started, err := child.Start(args, nil, &stderr, func(stdout io.Reader) {
		_, err := fmt.Fscanf(stdout, "listening on %s\n", &p.URL)
		listening <- err
	})
	if err != nil {
		return err
	}
	if p.child = started; <-listening != nil {
		p.kill()
		return fmt.Errorf("%q did not start: %s", p.args, &stderr)
	}
	return nil
}

func (p *Process) kill() { _ = p.child.Kill() }
