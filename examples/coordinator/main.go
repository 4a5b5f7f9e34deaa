//go:build unix

// Command coordinator is a replicated key-value store in the manner of Dynamo and
// Cassandra: replicas in datacentres, a coordinator in front of them, and a
// consistency level that each request chooses for itself.
//
// Without a command it shows itself: see demo.go. As a program to start from, read
// coordinator.go first.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/waitlist-go/waitlist"
)

const usage = `coordinator: a replicated store with a consistency level per request

  go run ./coordinator
      shows it: starts six replicas in two datacentres and a coordinator as processes
      of their own, kills them, brings them back, and tells what the clients see.

  go run ./coordinator replica -name NAME -data FILE [-listen ADDR]
      runs one replica.

  go run ./coordinator serve -local DC -hints FILE [-listen ADDR] -replica DC/NAME=URL ...
      runs a coordinator in datacentre DC, in front of replicas that run already.

Clients then say
  curl -X PUT -d VALUE 'http://ADDR/kv/KEY?level=QUORUM'
  curl 'http://ADDR/kv/KEY?level=ONE'
  curl -X DELETE 'http://ADDR/kv/KEY'
  curl 'http://ADDR/status'
A key may have slashes in it. Levels are ONE, TWO, QUORUM (the default), ALL, LOCAL_QUORUM and EACH_QUORUM.
`

// errUsage says that the command line makes no sense.
var errUsage = errors.New("-h explains")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	switch {
	case err == nil, errors.Is(err, flag.ErrHelp):
		return
	case ctx.Err() != nil:
		err = errors.New("interrupted") // and whatever came of that is no news
	}
	fmt.Fprintln(os.Stderr, "coordinator:", err)
	if errors.Is(err, errUsage) {
		os.Exit(2)
	}
	os.Exit(1)
}

func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	command := ""
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		command, args = args[0], args[1:]
	}
	flags := flag.NewFlagSet("coordinator", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Usage = func() { fmt.Fprint(stderr, usage) }
	var action func() error
	switch command {
	case "":
		action = func() error { return demo(ctx, stdout) }
	case "replica":
		action = replicaCommand(flags, serverFlags(ctx, flags, stdin, stdout))
	case "serve":
		action = serveCommand(flags, serverFlags(ctx, flags, stdin, stdout))
	default:
		return fmt.Errorf("no such command: %s (%w)", command, errUsage)
	}
	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return err
	case err != nil:
		return fmt.Errorf("%w (%w)", err, errUsage)
	case flags.NArg() > 0:
		return fmt.Errorf("too many arguments: %q (%w)", flags.Args(), errUsage)
	}
	return action()
}

func replicaCommand(flags *flag.FlagSet, serve func(http.Handler) error) func() error {
	name := flags.String("name", "", "")
	data := flags.String("data", "", "")
	return func() error {
		if *name == "" || *data == "" {
			return fmt.Errorf("replica: -name and -data are needed (%w)", errUsage)
		}
		r, err := openReplica(*name, *data)
		if err != nil {
			return err
		}
		return errors.Join(serve(r), r.close())
	}
}

func serveCommand(flags *flag.FlagSet, serve func(http.Handler) error) func() error {
	cfg := Config{
		Timeout:      2 * time.Second,
		Hedge:        50 * time.Millisecond,
		ProbeTimeout: time.Second,
		Clock:        waitlist.SystemClock(),
	}
	flags.StringVar(&cfg.Local, "local", "", "")
	flags.StringVar(&cfg.HintFile, "hints", "", "")
	flags.Func("replica", "", func(s string) error {
		place, url, _ := strings.Cut(s, "=")
		dc, name, _ := strings.Cut(place, "/")
		if dc == "" || name == "" || !strings.HasPrefix(url, "http://") {
			return errors.New("want DC/NAME=http://HOST:PORT")
		}
		cfg.Nodes = append(cfg.Nodes, Node{Name: name, Datacentre: dc, URL: strings.TrimSuffix(url, "/")})
		return nil
	})
	return func() error {
		if cfg.HintFile == "" {
			return fmt.Errorf("serve: -hints is needed (%w)", errUsage)
		}
		c, err := newCoordinator(cfg)
		if err != nil {
			return err
		}
		c.watch(100 * time.Millisecond)
		err = serve(c.handler())
		patience, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		return errors.Join(err, c.shutdown(patience))
	}
}

// serverFlags adds the flags that all servers have. What it returns says where it
// listens and serves until ctx ends; then it lets requests finish.
func serverFlags(ctx context.Context, flags *flag.FlagSet, stdin io.Reader, stdout io.Writer) func(http.Handler) error {
	listen := flags.String("listen", "127.0.0.1:0", "")
	child := flags.Bool("child", false, "") // stop when standard input ends, so as not to outlive the parent
	return func(handler http.Handler) error {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		if *child {
			go func() {
				_, _ = io.Copy(io.Discard, stdin)
				stop()
			}()
		}
		l, err := net.Listen("tcp", *listen)
		if err != nil {
			return err
		}
		fmt.Fprintf(stdout, "listening on http://%s\n", l.Addr())
		server := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute}
		finished := make(chan error, 1)
		go func() {
			<-ctx.Done()
			patience, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			defer cancel()
			finished <- errors.Join(server.Shutdown(patience), server.Close())
		}()
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return <-finished
	}
}
