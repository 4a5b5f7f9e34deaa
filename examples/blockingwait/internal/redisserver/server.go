//go:build unix

// Package redisserver runs a Redis primary and its replica, and injects failures.
package redisserver

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/waitlist-go/waitlist/examples/blockingwait/internal/redisclient"
	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// ErrNoRedis means that redis-server is not in PATH.
var ErrNoRedis = errors.New("redis-server is not installed; " +
	"on Debian install it with: apt-get install redis-server (examples/install.sh does that)")

// Server is one redis-server process.
type Server struct {
	Addr      string
	Dir       string
	Admin     *redis.Client
	guard     *exec.Cmd
	keepAlive io.WriteCloser // closing it makes the guard kill the server
}

// guardScript runs a server until its input ends, as it does even if this process is killed. It then kills the
// server and removes its directory.
const guardScript = `
	trap '' INT TERM HUP
	"$1" redis.conf >redis.log 2>&1 </dev/null &
	read -r nothing
	kill -9 $!
	wait
	cd / && rm -rf "$2"`

// startServer starts a server without persistence. The password keeps other local users out.
func startServer(ctx context.Context, addr, password, replicaOf string) (s *Server, err error) {
	program, err := exec.LookPath("redis-server")
	if err != nil {
		return nil, ErrNoRedis
	}
	if program, err = filepath.Abs(program); err != nil {
		return nil, err
	}
	s = &Server{Addr: addr}
	if s.Dir, err = os.MkdirTemp("", "blockingwait-"); err != nil {
		return nil, fmt.Errorf("cannot create a temporary directory; check TMPDIR: %w", err)
	}
	_, port, _ := net.SplitHostPort(addr)
	// K$ enables keyspace notifications for string commands.
	config := fmt.Sprintf(`
		bind 127.0.0.1
		port %s
		requirepass %s
		masterauth %s
		save ""
		appendonly no
		notify-keyspace-events K$
		repl-diskless-sync yes
		repl-diskless-sync-delay 0
	`, port, password, password)
	if replicaOf != "" {
		host, port, _ := net.SplitHostPort(replicaOf)
		config += fmt.Sprintf("replicaof %s %s\n", host, port)
	}
	err = os.WriteFile(filepath.Join(s.Dir, "redis.conf"), []byte(config), 0o600)
	if err == nil {
		s.guard = exec.Command("/bin/sh", "-c", guardScript, "guard", program, s.Dir)
		s.guard.Dir = s.Dir
		s.guard.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		s.keepAlive, err = s.guard.StdinPipe()
	}
	if err == nil {
		err = s.guard.Start()
	}
	if err != nil {
		os.RemoveAll(s.Dir)
		return nil, err
	}
	g := redisclient.Discovery{Password: password}
	s.Admin = redis.NewClient(g.Options(s.Addr))
	if err := s.ready(ctx); err != nil {
		log, _ := os.ReadFile(filepath.Join(s.Dir, "redis.log"))
		s.Kill()
		return nil, fmt.Errorf("redis-server did not start: %w\n%s", err, log[max(0, len(log)-1000):])
	}
	return s, nil
}

// startTimeout bounds startup, and then the initial sync.
const startTimeout = 10 * time.Second

var errPortTaken = errors.New("another server has the port")

// ready waits until the server responds.
func (s *Server) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	var info string
	err := retry.Do(ctx, func() (err error) {
		if info, err = s.Admin.Info(ctx, "server").Result(); redis.IsAuthError(err) {
			return nil
		}
		return err
	})
	if err == nil && !strings.Contains(info, filepath.Base(s.Dir)) { // INFO names the config file
		return errPortTaken
	}
	return err
}

// Kill sends SIGKILL and waits until the server and its directory are gone. It is idempotent.
func (s *Server) Kill() {
	s.keepAlive.Close()
	_ = s.guard.Wait()
	s.Admin.Close()
}

// Pair is a primary and its replica.
type Pair struct {
	password         string
	Primary, Replica *Server
}

// StartPair starts both servers and waits until they are in sync.
func StartPair(ctx context.Context) (p *Pair, err error) {
	p = &Pair{password: rand.Text()}
	if p.Primary, err = p.start(ctx, ""); err != nil {
		return nil, err
	}
	if p.Replica, err = p.start(ctx, p.Primary.Addr); err == nil {
		err = p.awaitSync(ctx)
	}
	if err != nil {
		p.Stop()
		return nil, err
	}
	return p, nil
}

// awaitSync waits until the replica acknowledges writes, which may take a second. WAIT succeeds trivially if nothing
// was written since the snapshot, so it follows a PUBLISH, which is replicated but wakes no caller.
func (p *Pair) awaitSync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return retry.Do(ctx, func() error {
		notInSync := fmt.Errorf("the replica %s is not in sync", p.Replica.Addr)
		info, err := p.Replica.Admin.Info(ctx, "replication").Result()
		if !strings.Contains(info, "master_link_status:up") { // it has not loaded the snapshot
			return errors.Join(notInSync, err)
		}
		pipe := p.Primary.Admin.Pipeline()
		pipe.Publish(ctx, "blockingwait-probe", "")
		wait := pipe.Do(ctx, "WAIT", 1, (redisclient.CommandTimeout / 4).Milliseconds())
		if _, err := pipe.Exec(ctx); wait.Val() != int64(1) {
			return errors.Join(notInSync, err)
		}
		return nil
	})
}

// start starts a server on a free port, and retries if another process takes that port first.
func (p *Pair) start(ctx context.Context, replicaOf string) (s *Server, err error) {
	for range 5 {
		var addr string
		if addr, err = freeAddr(); err != nil {
			return nil, err
		}
		s, err = startServer(ctx, addr, p.password, replicaOf)
		if !errors.Is(err, errPortTaken) {
			return s, err
		}
	}
	return nil, err
}

func (p *Pair) Stop() {
	for _, s := range []*Server{p.Primary, p.Replica} {
		if s != nil {
			s.Kill()
		}
	}
}

func (p *Pair) Discovery() *redisclient.Discovery {
	return &redisclient.Discovery{Addrs: []string{p.Primary.Addr, p.Replica.Addr}, Password: p.password}
}

// CutReplication points the replica at a port that it has just listened on and closed. The replica keeps its data.
func (p *Pair) CutReplication(ctx context.Context) error {
	addr, err := freeAddr()
	if err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(addr)
	return p.Replica.Admin.ReplicaOf(ctx, host, port).Err()
}

// Promote makes the replica a primary, whether or not the old one is dead.
func (p *Pair) Promote(ctx context.Context) error {
	if err := p.Replica.Admin.ReplicaOf(ctx, "NO", "ONE").Err(); err != nil {
		return err
	}
	p.Primary, p.Replica = p.Replica, p.Primary
	return nil
}

// Rejoin restarts the killed server at its old address, as a replica of the new primary.
func (p *Pair) Rejoin(ctx context.Context) error {
	s, err := startServer(ctx, p.Replica.Addr, p.password, p.Primary.Addr)
	if err != nil {
		return err
	}
	p.Replica = s
	return p.awaitSync(ctx)
}

// freeAddr picks a port below the ephemeral range, so that no outgoing connection takes it while the server is down.
func freeAddr() (string, error) {
	for range 100 {
		addr := fmt.Sprint("127.0.0.1:", 15000+mathrand.IntN(15000))
		if l, err := net.Listen("tcp", addr); err == nil {
			return addr, l.Close()
		}
	}
	return "", errors.New("no free port found")
}
