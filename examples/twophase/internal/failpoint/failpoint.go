//go:build unix

// Package failpoint injects crashes at the steps of two-phase commit.
package failpoint

import (
	"sync/atomic"
	"syscall"
	"time"
)

// Step is a point in the protocol at which a crash leaves a distinct state. The tests crash at each.
type Step string

const (
	Parked     Step = "parked"      // parked; no server has been told
	Prepared   Step = "prepared"    // a server has prepared; its vote has not been counted
	FirstVote  Step = "first-vote"  // one vote is counted, another is missing
	AllVoted   Step = "all-voted"   // every server has voted yes; nothing is on disk
	Written    Step = "written"     // the decision is in the file, but not yet synced
	Decided    Step = "decided"     // the decision is on disk; nobody has been told
	HalfSent   Step = "half-sent"   // one server is told the decision, another is not
	AllSent    Step = "all-sent"    // every server has committed; the log has not noted it
	VotedNo    Step = "voted-no"    // a server has voted no; nothing has been rolled back
	RolledBack Step = "rolled-back" // a server has rolled back what it had prepared
	Recovering Step = "recovering"  // after a crash: the first leftover has been settled
)

var Steps = []Step{
	Parked, Prepared, FirstVote, AllVoted, Written, Decided,
	HalfSent, AllSent, VotedNo, RolledBack, Recovering,
}

// A Probe is called synchronously at every step. It may be nil.
type Probe func(Step)

// At calls the probe, if there is one.
func (p Probe) At(s Step) {
	if p != nil {
		p(s)
	}
}

// CrashAt schedules a crash for the nth time that a step is reached.
type CrashAt struct {
	Step  Step
	After int // 1: the first time
}

// Probe returns a Probe that calls crash once, as scheduled.
func (c CrashAt) Probe(crash func()) Probe {
	if c.Step == "" {
		return nil
	}
	var taken atomic.Int64
	return func(s Step) {
		if s == c.Step && taken.Add(1) == int64(max(c.After, 1)) {
			crash()
		}
	}
}

// KillSelf sends SIGKILL to this process. It first blocks the caller briefly, so that statements already queued
// reach the servers and other transactions reach other steps.
func KillSelf() {
	time.Sleep(20 * time.Millisecond)
	syscall.Kill(syscall.Getpid(), syscall.SIGKILL)
	select {} // never pass the step
}
