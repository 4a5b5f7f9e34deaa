package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist/test/oracle"
)

// progress is the state from which an interrupted -model run resumes.
type progress struct {
	Seed       uint64
	Rounds     uint64 // completed calls of tryRound
	Operations uint64
	Seconds    float64
}

// load reads the state of an earlier run, if there is one.
func (p *progress) load(file string) error {
	data, err := os.ReadFile(file)
	if file == "" || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	// Reject any other JSON file, since save would overwrite it.
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if decoder.Decode(p) != nil || !json.Valid(data) {
		return fmt.Errorf("%s is not a state file of -model", file)
	}
	return nil
}

// save writes the state so that an interrupted write leaves the old one.
func (p *progress) save(file string) error {
	if file == "" {
		return nil
	}
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	if err := os.WriteFile(file+".new", data, 0o644); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

const roundsAtOnce = 200

// model compares lists with the oracle on random operations, until the given number of operations
// has run. If file holds the progress of an earlier run, model resumes that run.
func model(operations uint64, seed uint64, file string, interrupt <-chan os.Signal) error {
	p := progress{Seed: seed}
	if err := p.load(file); err != nil {
		return err
	}
	fmt.Printf("seed %d, from round %d, %d operations done\n", p.Seed, p.Rounds, p.Operations)
	for lastPrinted := time.Now(); p.Operations < operations; {
		start := time.Now()
		done, err := tryRounds(p.Seed, p.Rounds)
		if err != nil {
			return err
		}
		p.Rounds += roundsAtOnce
		p.Operations += done
		p.Seconds += time.Since(start).Seconds()
		if err := p.save(file); err != nil {
			return err
		}
		select {
		case <-interrupt:
			operations = 0
		default:
		}
		if time.Since(lastPrinted) > time.Minute || p.Operations >= operations {
			lastPrinted = time.Now()
			fmt.Printf("%d operations agree with the oracle, in %d rounds; %.0f a second\n",
				p.Operations, p.Rounds, float64(p.Operations)/p.Seconds)
		}
	}
	return nil
}

// tryRounds runs the next roundsAtOnce rounds on all cores, and returns the number of operations.
func tryRounds(seed, from uint64) (operations uint64, err error) {
	var next, done atomic.Uint64
	var trying sync.WaitGroup
	errs := make(chan error, 1)
	for range runtime.GOMAXPROCS(0) {
		trying.Go(func() {
			met := new(oracle.Met)
			defer func() { done.Add(uint64(met.Steps)) }()
			for round := next.Add(1); round <= roundsAtOnce; round = next.Add(1) {
				if err := tryRound(seed, from+round-1, met); err != nil {
					select {
					case errs <- err:
					default:
					}
					return
				}
			}
		})
	}
	trying.Wait()
	select {
	case err = <-errs:
	default:
	}
	return done.Load(), err
}

// tryRound runs two random sequences of operations on each of oracle.Targets: one whose callbacks
// misbehave, and one whose callbacks only return.
func tryRound(seed, round uint64, met *oracle.Met) error {
	for i := range oracle.Targets {
		t := &oracle.Targets[i]
		for _, try := range []func(seed, round uint64, met *oracle.Met) error{t.TryRound, t.TryCalm} {
			if err := try(seed, round, met); err != nil {
				return err
			}
		}
	}
	return nil
}
