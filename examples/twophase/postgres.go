//go:build unix

package main

import (
	"cmp"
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
	"sync"
	"syscall"

	"github.com/waitlist-go/waitlist/examples/internal/scratch"
)

// errNoPostgres says that there is nothing to run.
var errNoPostgres = errors.New("no PostgreSQL server programs found; " +
	"on Debian install them with: apt-get install postgresql (examples/install.sh does that)")

// findPostgres returns the folder of initdb, pg_ctl and postgres. Debian keeps them out
// of PATH, one folder per version.
func findPostgres() (string, error) {
	debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	slices.Reverse(debian) // the newest first
	for _, folder := range append(filepath.SplitList(os.Getenv("PATH")), debian...) {
		if _, err := exec.LookPath(filepath.Join(folder, "initdb")); err == nil {
			return folder, nil
		}
	}
	return "", errNoPostgres
}

// cluster is some PostgreSQL servers in one temporary folder.
type cluster struct {
	servers []*server
	scratch *scratch.Dir
	bin     string
	owner   *syscall.Credential // whom the servers run as; nil: as this process
	janitor *exec.Cmd
	alive   *os.File // its end tells the janitor to stop the servers
}

// server is one PostgreSQL server. It listens on a socket in its own folder, which nobody
// else may enter, and so needs neither a port nor a password.
type server struct {
	*cluster
	name string
	data string
}

// startCluster makes and starts a server for each name.
func startCluster(ctx context.Context, names ...string) (c *cluster, err error) {
	c = &cluster{}
	if c.bin, err = findPostgres(); err != nil {
		return nil, err
	}
	if c.owner, err = serverOwner(); err != nil {
		return nil, err
	}
	if c.scratch, err = scratch.New("twophase"); err != nil {
		return nil, err
	}
	if err := c.startJanitor(); err != nil {
		return nil, errors.Join(err, c.scratch.Remove())
	}
	var started sync.WaitGroup
	errs := make([]error, len(names))
	for i, name := range names {
		s := &server{cluster: c, name: name, data: filepath.Join(c.scratch.Path, name)}
		c.servers = append(c.servers, s)
		started.Go(func() { errs[i] = s.create(ctx) })
	}
	started.Wait()
	if err := errors.Join(errs...); err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}

// serverOwner is whom to run servers as: PostgreSQL refuses to run as root.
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

// command is one of PostgreSQL's programs, as the servers' owner.
func (c *cluster) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(c.bin, program), args...)
	cmd.Dir = c.scratch.Path // the owner may not be able to enter ours
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "TZ=UTC"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: c.owner}
	return cmd
}

// startJanitor gives the folder to the servers' owner, and starts the process that will
// stop the servers. It does so when the pipe from this process closes, and the kernel
// closes it whatever this process dies of: a test's timeout, an interrupt, kill -9.
func (c *cluster) startJanitor() error {
	// A start that was under way goes on after this process's death, so then it looks
	// more than once.
	const script = `
		trap '' INT TERM HUP
		rounds=3
		read -r word && rounds=1
		while [ "$rounds" -gt 0 ]; do
			for data in */; do
				[ -f "$data/postmaster.pid" ] && "$1" -D "$data" -m immediate -w -t 20 stop
			done
			rounds=$((rounds - 1))
			[ "$rounds" = 0 ] || sleep 1
		done >/dev/null 2>&1`
	if c.owner != nil {
		if err := os.Chown(c.scratch.Path, int(c.owner.Uid), int(c.owner.Gid)); err != nil {
			return err
		}
	}
	end, pipe, err := os.Pipe()
	if err != nil {
		return err
	}
	defer end.Close()
	// As the servers' owner, since pg_ctl does not run as root either.
	c.janitor = exec.Command("/bin/sh", "-c", script, "janitor", filepath.Join(c.bin, "pg_ctl"))
	c.janitor.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: c.owner}
	c.janitor.Dir = c.scratch.Path
	c.alive, c.janitor.Stdin = pipe, end
	c.janitor.ExtraFiles = []*os.File{c.scratch.KeepAlive} // the folder stays until it has ended
	if err = c.janitor.Start(); errors.Is(err, os.ErrPermission) {
		// Root may have a TMPDIR of its own.
		return fmt.Errorf("PostgreSQL does not run as root, and user %d, whom it runs as here, cannot enter %s: "+
			"set TMPDIR to a folder that everybody may enter, such as /tmp (%w)", c.owner.Uid, filepath.Dir(c.scratch.Path), err)
	}
	return err
}

// stop stops the servers and removes all that they have left.
func (c *cluster) stop() {
	c.alive.WriteString("done\n") // nothing is under way
	c.alive.Close()
	c.janitor.Wait()
	c.scratch.Remove()
}

func (s *server) create(ctx context.Context) error {
	// initdb tries out shared memory in /dev/shm, and leaves it there if it is killed or
	// loses its folder. So neither ctx nor the terminal interrupts it, it outlives this
	// process, and it holds the pipe that the janitor waits for.
	out, err := os.Create(s.data + ".initdb")
	if err != nil {
		return err
	}
	defer out.Close()
	initdb := s.command(context.WithoutCancel(ctx), "initdb", "-D", s.data, "-U", "twophase",
		"-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
	initdb.SysProcAttr.Setsid = true
	initdb.Stdout, initdb.Stderr, initdb.ExtraFiles = out, out, []*os.File{s.alive}
	if err := cmp.Or(initdb.Run(), ctx.Err()); err != nil {
		said, _ := os.ReadFile(out.Name())
		return fmt.Errorf("initdb of %s: %w\n%s", s.name, err, said)
	}
	return s.start(ctx)
}

// settings of the servers. Prepared transactions are off by default. There can be one for
// each transaction in flight, and some that a dead coordinator has left. The shared memory
// is in files, since a server that is killed could not remove it elsewhere. Without fsync
// servers live through the death of their processes all the same, since what they have written
// is in the operating system's cache. Only the machine must not lose its power.
var settings = fmt.Sprintf("-k . -c listen_addresses= -c max_prepared_transactions=%d -c shared_buffers=16MB "+
	"-c dynamic_shared_memory_type=mmap -c jit=off -c fsync=off", 3*maxInFlight)

// start starts the server and returns when it takes connections.
func (s *server) start(ctx context.Context) error {
	log := s.data + ".log"
	if err := s.command(ctx, "pg_ctl", "-D", s.data, "-l", log, "-o", settings, "-w", "-t", "30", "start").Run(); err != nil {
		said, _ := os.ReadFile(log)
		return fmt.Errorf("start of %s: %w\n%s", s.name, err, said[max(0, len(said)-1000):])
	}
	return nil
}

// kill is kill -9 of the postmaster and all its children. They are dead when it returns.
func (s *server) kill() error {
	// The postmaster is stopped first, so that it makes no more children. A child that lived on
	// would hold the shared memory, and the next start would fail. The lock files go too: the
	// next start looks there whether the postmaster lives, and it seems to in a container
	// whose first process does not collect the dead.
	const script = `
		postmaster=$(head -n 1 postmaster.pid) || exit
		kill -STOP "$postmaster" || exit
		while ps -o stat= -p "$postmaster" | grep -q '^[^TZ]'; do sleep 0.01; done
		all="$postmaster $(pgrep -P "$postmaster" | tr '\n' ' ')"
		kill -KILL $all
		while ps -o stat= -p "$all" | grep -q '^[^Z]'; do sleep 0.01; done
		rm postmaster.pid .s.PGSQL.5432.lock`
	cmd := exec.Command("/bin/sh", "-c", script)
	cmd.Dir = s.data
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("kill of %s: %w\n%s", s.name, err, out)
	}
	return nil
}

// dsn is where a schema of the server is found.
func (s *server) dsn(schema string) string {
	return fmt.Sprintf("postgres://twophase@/postgres?host=%s&port=5432&search_path=%s", url.QueryEscape(s.data), schema)
}
