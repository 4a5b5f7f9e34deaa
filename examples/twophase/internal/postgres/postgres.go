//go:build unix

// Package postgres starts and kills temporary PostgreSQL servers.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/waitlist-go/waitlist/examples/internal/scratch"
)

// ErrNoPostgres means that PostgreSQL is not installed.
var ErrNoPostgres = errors.New("no PostgreSQL server programs found; " +
	"on Debian install them with: apt-get install postgresql (examples/install.sh does that)")

// findPostgres returns the directory of initdb, pg_ctl and postgres. Debian keeps them out
// of PATH, one directory per version.
func findPostgres() (string, error) {
	debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	slices.Reverse(debian) // the newest first
	for _, dir := range append(filepath.SplitList(os.Getenv("PATH")), debian...) {
		if _, err := exec.LookPath(filepath.Join(dir, "initdb")); err == nil {
			return dir, nil
		}
	}
	return "", ErrNoPostgres
}

// Cluster is a set of PostgreSQL servers in one temporary directory.
type Cluster struct {
	Servers   []*Server
	Scratch   *scratch.Dir
	bin       string
	owner     *syscall.Credential // the servers' user; nil for the current one
	guard     *exec.Cmd
	keepAlive *os.File // closing it makes the guard stop the servers
}

// A Server listens on a Unix socket in its private directory, so it needs no port or password.
type Server struct {
	*Cluster
	Name string
	data string
}

// StartCluster makes and starts a server for each name.
func StartCluster(ctx context.Context, names ...string) (c *Cluster, err error) {
	c = &Cluster{}
	if c.bin, err = findPostgres(); err != nil {
		return nil, err
	}
	if c.owner, err = serverOwner(); err != nil {
		return nil, err
	}
	if c.Scratch, err = scratch.New("twophase"); err != nil {
		return nil, err
	}
	if err := c.startGuard(); err != nil {
		return nil, errors.Join(err, c.Scratch.Remove())
	}
	var g errgroup.Group
	for _, name := range names {
		s := &Server{Cluster: c, Name: name, data: filepath.Join(c.Scratch.Path, name)}
		c.Servers = append(c.Servers, s)
		g.Go(func() error { return s.create(ctx) })
	}
	if err := g.Wait(); err != nil {
		c.Stop()
		return nil, err
	}
	return c, nil
}

// serverOwner returns the user to run servers as, since PostgreSQL refuses to run as root.
func serverOwner() (*syscall.Credential, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	for _, name := range []string{"postgres", "nobody"} {
		if found, err := user.Lookup(name); err == nil {
			uid, _ := strconv.Atoi(found.Uid)
			gid, _ := strconv.Atoi(found.Gid)
			return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
		}
	}
	return nil, errors.New("PostgreSQL does not run as root, and there is no user postgres or nobody to run it as")
}

// run runs a PostgreSQL program as the servers' owner, and appends its output to the file log.
//
// The program always runs to its end, even if ctx ends or this process is killed, and the guard
// waits for it. An interrupted initdb would leak shared memory in /dev/shm. An interrupted pg_ctl
// would leave a server that is still starting, which the guard cannot find. If the program
// succeeds, run returns ctx.Err().
func (c *Cluster) run(ctx context.Context, log, program string, args ...string) error {
	out, err := os.OpenFile(log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	// The shell holds the guard's pipe as descriptor 3. The program must not inherit the pipe,
	// because a server would then hold it forever.
	const script = `("$0" "$@" 3>&-); exit`
	shellArgs := append([]string{"-c", script, filepath.Join(c.bin, program)}, args...)
	cmd := exec.Command("/bin/sh", shellArgs...)
	cmd.Dir = c.Scratch.Path // the owner may not be able to enter ours
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "TZ=UTC"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: c.owner}
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = out, out, []*os.File{c.keepAlive}
	if err := cmd.Run(); err != nil {
		output, _ := os.ReadFile(log)
		return fmt.Errorf("%w\n%s", err, output[max(0, len(output)-1000):])
	}
	return ctx.Err()
}

// startGuard starts a process that stops the servers when its input ends, as it does even if this process is
// killed.
func (c *Cluster) startGuard() error {
	const script = `
		trap '' INT TERM HUP
		read -r nothing
		for data in */; do
			[ -f "$data/postmaster.pid" ] && "$1" -D "$data" -m immediate -w -t 20 stop
		done >/dev/null 2>&1`
	if c.owner != nil {
		if err := os.Chown(c.Scratch.Path, int(c.owner.Uid), int(c.owner.Gid)); err != nil {
			return err
		}
	}
	end, pipe, err := os.Pipe()
	if err != nil {
		return err
	}
	defer end.Close()
	// As the servers' owner, since pg_ctl does not run as root either.
	c.guard = exec.Command("/bin/sh", "-c", script, "guard", filepath.Join(c.bin, "pg_ctl"))
	c.guard.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: c.owner}
	c.guard.Dir = c.Scratch.Path
	c.keepAlive, c.guard.Stdin = pipe, end
	c.guard.ExtraFiles = []*os.File{c.Scratch.KeepAlive} // the directory stays until it has ended
	if err = c.guard.Start(); errors.Is(err, os.ErrPermission) {
		// Root may have a TMPDIR of its own.
		return fmt.Errorf("PostgreSQL does not run as root, and user %d, whom it runs as here, cannot enter %s: "+
			"set TMPDIR to a folder that everybody may enter, such as /tmp (%w)", c.owner.Uid, filepath.Dir(c.Scratch.Path), err)
	}
	return err
}

// Stop stops the servers and removes all that they have left.
func (c *Cluster) Stop() {
	c.keepAlive.Close()
	c.guard.Wait()
	c.Scratch.Remove()
}

func (s *Server) create(ctx context.Context) error {
	err := s.run(ctx, s.data+".initdb", "initdb", "-D", s.data, "-U", "twophase",
		"-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
	if err != nil {
		return fmt.Errorf("initdb of %s: %w", s.Name, err)
	}
	return s.Start(ctx)
}

// settings allow three times as many prepared transactions as a coordinator has in flight. Shared memory is in
// files, so that a killed server leaks none. Process crashes need no fsync, since the page cache survives them.
const settings = "-k . -c listen_addresses= -c max_prepared_transactions=384 -c shared_buffers=16MB " +
	"-c dynamic_shared_memory_type=mmap -c jit=off -c fsync=off"

// Start starts the server and returns when it takes connections.
func (s *Server) Start(ctx context.Context) error {
	err := s.run(ctx, s.data+".log", "pg_ctl", "-D", s.data, "-o", settings, "-w", "-t", "30", "start")
	if err != nil {
		return fmt.Errorf("start of %s: %w", s.Name, err)
	}
	return nil
}

// Kill is kill -9 of the postmaster and all its children. They are dead when it returns.
func (s *Server) Kill() error {
	// Stop the postmaster first, so that it forks no child that would keep the shared memory. Remove the lock files,
	// since in a container that does not reap zombies the postmaster would still seem alive.
	// Also remove the small System V segment that every server has, whatever its settings.
	const script = `
		postmaster=$(head -n 1 postmaster.pid) || exit
		segment=$(awk 'NR == 7 { print $2 }' postmaster.pid)
		kill -STOP "$postmaster" || exit
		while ps -o stat= -p "$postmaster" | grep -q '^[^TZ]'; do sleep 0.01; done
		all="$postmaster $(pgrep -P "$postmaster" | tr '\n' ' ')"
		kill -KILL $all
		while ps -o stat= -p "$all" | grep -q '^[^Z]'; do sleep 0.01; done
		ipcrm -m "$segment"
		rm postmaster.pid .s.PGSQL.5432.lock`
	cmd := exec.Command("/bin/sh", "-c", script)
	cmd.Dir = s.data
	// As in run, the script runs to its end, and the guard waits for it. An interrupted script
	// would leave a postmaster that is stopped but not killed.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.ExtraFiles = []*os.File{s.keepAlive}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("kill of %s: %w\n%s", s.Name, err, out)
	}
	return nil
}

// DSN returns the connection string for a schema.
func (s *Server) DSN(schema string) string {
	host := strings.ReplaceAll(url.QueryEscape(s.data), "+", "%20") // pgx does not read + as a space
	return fmt.Sprintf("postgres://twophase@/postgres?host=%s&port=5432&search_path=%s", host, schema)
}
