package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/waitlist-go/waitlist/demo/internal/cluster"
	"github.com/waitlist-go/waitlist/demo/internal/scenario"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// Longer times would only overflow what is reckoned with them.
const (
	maxDelay   = time.Minute
	maxTimeout = 24 * time.Hour
)

// holdKeep is how many writes a run without end remembers, and checks in the end.
const holdKeep = 1 << 16

// input is what the flags say about where the writes come from.
type input struct {
	file   string
	writes int
	hold   bool
}

// parse reads the flags. Every error it returns is the caller's mistake.
func parse(args []string, stdin io.Reader, stderr io.Writer) (scenario.Config, scenario.Source, error) {
	cfg := scenario.Config{Window: 1024, Timeout: 500 * time.Millisecond, Grace: 200 * time.Millisecond}
	from := input{writes: 20000}
	fs := flag.NewFlagSet("demo", flag.ContinueOnError)
	fs.SetOutput(io.Discard) // errors are printed once, by the caller
	define(fs, &cfg, &from)
	if err := fs.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			help(fs, stderr)
		}
		return scenario.Config{}, nil, err
	}
	if err := check(fs, cfg, from); err != nil {
		return scenario.Config{}, nil, err
	}
	if err := scenario.SortEvents(cfg.Events); err != nil {
		return scenario.Config{}, nil, err
	}
	if from.hold {
		cfg.Keep = holdKeep
	}
	src, err := open(from, stdin)
	return cfg, src, err
}

// define names the flags and where their values go.
func define(fs *flag.FlagSet, cfg *scenario.Config, from *input) {
	fs.StringVar(&from.file, "in", "", "read key=value lines (ending in LF, CRLF or CR) from `FILE`; - is standard input")
	fs.IntVar(&from.writes, "writes", from.writes, "write `N` generated pairs")
	fs.Func("http", "serve the debug page at `ADDR`: a port on 127.0.0.1, or HOST:PORT", func(s string) (err error) {
		cfg.HTTP, err = scenario.PageAddr(s)
		return err
	})
	fs.BoolVar(&from.hold, "hold", false, "after the input, keep generating writes until interrupted")
	fs.Float64Var(&cfg.Faults.Drop, "drop", 0, "drop this `FRACTION` (0 to 1) of the frames between nodes")
	fs.Float64Var(&cfg.Faults.Duplicate, "duplicate", 0, "send this `FRACTION` (0 to 1) of the frames between nodes twice")
	fs.Var((*span)(&cfg.Faults.Delay), "delay", "delay each frame between nodes by up to this `DURATION`, which reorders them")
	fs.Var((*span)(&cfg.Timeout), "timeout", "time out a write after this `DURATION`")
	fs.BoolVar(&cfg.Log, "log", false, "replicate a log with cumulative acks, using a WatermarkList")
	at := func(name, usage string, returns bool) {
		fs.Func(name, usage, func(s string) error {
			e, err := scenario.ParseEvent(s, returns)
			cfg.Events = append(cfg.Events, e)
			return err
		})
	}
	at("kill", "kill a peer at `PEER@WRITES`: 3@5000 is peer 3 after 5,000 writes (repeatable)", false)
	at("return", "restart a killed peer with its data at `PEER@WRITES` (repeatable)", true)
}

func help(fs *flag.FlagSet, w io.Writer) {
	fmt.Fprintf(w, "Runs a three-node replicated store built on package waitlist.\n\nUsage: demo [flags]\n\n")
	fs.SetOutput(w)
	fs.PrintDefaults()
	fmt.Fprintf(w, `
A duration needs a unit, as in 5ms or 2s. A write fails if its value exceeds
%d bytes. An input line whose key and value exceed %d bytes is an error.

The exit status is 0 if every write got exactly one reply, every committed write
is on a majority, and the live nodes agree. The whole input must also be read and
every -kill and -return take place, unless the run is interrupted. Writes that
time out or are rejected do not change it. It is 2 for a usage error, otherwise 1.
`, cluster.MaxValue, wire.MaxOp)
}

// check rejects values that no run can have.
func check(fs *flag.FlagSet, cfg scenario.Config, from input) error {
	given := make(map[string]bool)
	fs.Visit(func(f *flag.Flag) { given[f.Name] = true })
	share := func(v float64) bool { return v >= 0 && v <= 1 } // false for NaN
	switch {
	case fs.NArg() > 0:
		return fmt.Errorf("unexpected argument %q; -h lists the flags", fs.Arg(0))
	case given["in"] && given["writes"]:
		return errors.New("-in and -writes exclude each other")
	case given["in"] && from.file == "":
		return errors.New("-in needs the name of a file, or - for standard input")
	case from.writes < 1:
		return fmt.Errorf("-writes must be at least 1, not %d", from.writes)
	case !share(cfg.Faults.Drop):
		return fmt.Errorf("-drop is a share from 0 to 1, not %v", cfg.Faults.Drop)
	case !share(cfg.Faults.Duplicate):
		return fmt.Errorf("-duplicate is a share from 0 to 1, not %v", cfg.Faults.Duplicate)
	case cfg.Faults.Delay < 0:
		return fmt.Errorf("-delay must not be negative, as %v is", cfg.Faults.Delay)
	case cfg.Faults.Delay > maxDelay:
		return fmt.Errorf("-delay must be at most %v, not %v", maxDelay, cfg.Faults.Delay)
	case cfg.Timeout <= 0:
		return fmt.Errorf("-timeout must be positive, not %v", cfg.Timeout)
	case cfg.Timeout > maxTimeout:
		return fmt.Errorf("-timeout must be at most %v, not %v", maxTimeout, cfg.Timeout)
	}
	return nil
}

// span is the value of a flag that is a time.
type span time.Duration

func (s *span) String() string { return time.Duration(*s).String() }

func (s *span) Set(text string) error {
	d, err := time.ParseDuration(text)
	if err == nil {
		*s = span(d)
		return nil
	}
	if _, err := time.ParseDuration(text + "ms"); err == nil {
		return fmt.Errorf("a time needs a unit: %sms, or %ss", text, text)
	}
	return errors.New("a time is a number with a unit, as in 5ms or 2s")
}

// open returns the source that the flags name. Standard input is read only if the
// flags say so. A program that was started by another one may have inherited an
// input that is not meant for it.
func open(from input, stdin io.Reader) (scenario.Source, error) {
	var src scenario.Source
	switch from.file {
	case "":
		src = scenario.Generated(from.writes)
	case "-":
		src = scenario.Lines{Name: "standard input", Reader: io.NopCloser(stdin)}
	default:
		f, err := os.Open(from.file)
		if err != nil {
			return nil, fmt.Errorf("-in: %w", err)
		}
		src = scenario.Lines{Name: from.file, Reader: f}
	}
	if from.hold {
		src = scenario.Endless{First: src}
	}
	return src, nil
}
