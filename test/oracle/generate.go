package oracle

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// dice makes decisions out of a fuzzer's bytes, 0 when there are no more.
type dice struct {
	data  []byte
	marks bool  // for a WatermarkList
	calm  bool  // functions do nothing but return
	used  []int // keys of the last operations that park
}

func (d *dice) roll(sides int) int {
	if len(d.data) == 0 {
		return 0
	}
	n := int(d.data[0])
	d.data = d.data[1:]
	if sides > 256 {
		n += d.roll(256) << 8
	}
	return n % sides
}

// randomBytes returns the bytes of the round-th plan of a seed.
func randomBytes(seed, round uint64) []byte {
	rng := rand.New(rand.NewPCG(seed, round))
	data := make([]byte, 20+rng.IntN(900))
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	return data
}

// calmBytes returns the bytes of the round-th calm plan of a seed, which is long.
func calmBytes(seed, round uint64) []byte {
	rng := rand.New(rand.NewPCG(seed, round))
	data := make([]byte, 0, 32000)
	for len(data) < cap(data) {
		data = binary.LittleEndian.AppendUint64(data, rng.Uint64())
	}
	return data
}

// What operations are drawn from: more of a kind makes it more frequent.
var (
	waitingKinds = kinds(map[kind]int{
		opAdd: 54, opWait: 14, opJoin: 20, opAck: 60, opAckWith: 16, opNack: 44, opAckBatch: 8, opPeerDown: 5,
		opPeerUp: 5, opSetRule: 6, opHas: 4, opExtend: 8, opComplete: 6, opFail: 6, opFailFunc: 5, opFailAll: 2,
		opGet: 3, opAll: 3, opOldest: 2, opSweep: 6, opTick: 20, opJump: 4, opEnd: 8, opRenew: 5, opRun: 8,
		opShutdown: 1, opClose: 1,
	})
	// plainKinds leaves out what makes several waiters share an entry, and what hides how many were ended.
	plainKinds = slices.DeleteFunc(slices.Clone(waitingKinds), func(k kind) bool { return k == opJoin || k == opSetRule })

	watermarkKinds = kinds(map[kind]int{
		opAdd: 60, opWait: 12, opAdvance: 16, opAck: 60, opSetQuorum: 14, opAppended: 6, opBeginTerm: 3, opTruncate: 6,
		opFailAll: 2, opAll: 4, opOldest: 2, opSweep: 6, opTick: 18, opJump: 4, opEnd: 8, opRenew: 5, opRun: 8,
		opShutdown: 1, opClose: 1,
	})
)

func kinds(weights map[kind]int) (all []kind) {
	for k := range numOps {
		all = append(all, slices.Repeat([]kind{k}, weights[k])...)
	}
	return all
}

// decode makes a plan out of bytes. Every plan is sound: what makes no sense is for the list to refuse.
func decode(data []byte, from []kind) plan {
	return (&dice{data: data, marks: slices.Contains(from, opAdvance)}).plan(from)
}

func (d *dice) plan(from []kind) plan {
	data := d.data
	p := plan{setup: setup{
		clock:      []int{sweptByTimer, sweptByTimer, sweptByOwner, sweptAtIntervals}[d.roll(4)],
		capacity:   []int{0, 0, 0, 0, 1, 3, 20}[d.roll(7)],
		shards:     []int{1, 1, 0, 3}[d.roll(4)],
		executor:   max(0, d.roll(executorKinds+2)-2),
		timeout:    []time.Duration{0, 0, time.Second, math.MaxInt64}[d.roll(4)],
		trackPeers: d.roll(3) == 0,
	}}
	if d.calm {
		p.executor = noExecutor
	} else {
		d.hooks(&p, from)
	}
	for len(d.data) > 0 {
		p.ops = append(p.ops, d.op(from, len(data), 0))
	}
	return p
}

// hooks makes the functions of a list's Options.
func (d *dice) hooks(p *plan, from []kind) {
	data := d.data
	if d.roll(2) == 0 || p.executor == unwinding {
		hook := d.hook(hookOnPanic, from, len(data))
		if p.executor == unwinding {
			hook.then = nil // what runs while its panic is reported is the list's choice
		}
		p.hooks = append(p.hooks, hook)
	}
	if d.roll(3) == 0 {
		p.hooks = append(p.hooks, d.hook(hookOnEnd, from, len(data)))
	}
	if p.executor == inline && p.clock == sweptByOwner && d.roll(2) == 0 { // else nobody knows yet what was swept
		p.hooks = append(p.hooks, d.hook(hookExecutor, from, len(data)))
	}
	if p.executor == queued && p.clock == sweptAtIntervals {
		p.executor = inline // or what has expired could not be foreseen
	}
}

// hook makes one of the functions of a list's Options, which does something on every n-th call.
func (d *dice) hook(k kind, from []kind, total int) op {
	o := op{kind: k, n: 1 + d.roll(5)}
	if d.roll(3) == 0 {
		o.then = append(o.then, d.op(from, total, 2))
	}
	if k == hookOnEnd && d.roll(2) == 0 {
		o.fate = fate(d.roll(3))
		o.n++ // each exit deepens the stack
	}
	return o
}

func (d *dice) op(from []kind, total, depth int) op {
	o := op{kind: from[d.roll(len(from))]}
	if o.kind == opShutdown || o.kind == opClose { // few plans would have a life
		switch {
		case d.calm && 32*len(d.data) > total:
			o.kind = opSweep
		case !d.calm && 4*len(d.data) > total && d.roll(8) > 0:
			o.kind = opAll
		}
	}
	o.key = d.key(o.kind)
	if d.calm && d.marks && (o.kind == opAdvance || o.kind == opAck) && 32*len(d.data) > total {
		o.key %= nearIndexes // beyond the greatest index nothing is parked any more
	}
	o.peer = d.roll([]int{3, 4, len(peers)}[d.roll(3)])
	d.details(&o)
	switch o.kind {
	case opAdd:
		if depth == 0 && d.roll(12) == 0 {
			o.n = d.roll(70)
		}
		fallthrough
	case opWait, opJoin:
		for range []int{0, 1, 1, 2, 3}[d.roll(5)] {
			o.with = append(o.with, d.option(o.kind, from, total, depth))
		}
		fallthrough
	case opFailFunc, opAll, opShutdown:
		d.function(&o, from, total, depth, 4)
		if o.kind == opShutdown {
			o.fate = returns
		}
	}
	return o
}

// key rolls a key: few, so that operations meet; many now and then; mostly one that somebody waits for.
func (d *dice) key(k kind) int {
	if len(d.used) > 0 && k != opAdd && d.roll(4) > 0 {
		return d.used[d.roll(len(d.used))]
	}
	key := d.roll([]int{3, 12, len(keys)}[d.roll(3)])
	if k.parks() && len(d.used) < 4 {
		d.used = append(d.used, key)
	} else if k.parks() {
		d.used[d.roll(4)] = key
	}
	return key
}

// details rolls what a call is given.
func (d *dice) details(o *op) {
	switch o.kind {
	case opAdd, opWait, opJoin:
		o.rule = d.roll([]int{1, 3, len(rulings)}[d.roll(3)])
		o.n = d.roll(3)
		if d.roll([]int{40, 4}[o.kind&1]) == 0 {
			o.err = 1 // no callback; a Wait's ctx has a deadline
		}
	case opAckBatch:
		o.n = []int{0, 1, 4, 9, 20, 130, 200}[d.roll(7)]
		o.rule, o.session = d.roll(3), d.roll(2) // the stride; 1: hashable keys only
	case opNack:
		o.n, o.err = d.roll(len(classes)), d.roll(len(reasons))
	case opPeerDown, opFail, opFailAll, opTruncate:
		o.err = d.roll(len(reasons))
	case opAckWith, opComplete, opOldest:
		o.n = d.roll(4)
	case opFailFunc:
		o.n, o.err = d.roll(4), d.roll(len(reasons))
	case opSetRule:
		o.rule = d.roll(len(rulings))
	case opSetQuorum:
		o.rule, o.n = d.roll([]int{6, len(rulings)}[d.roll(2)]), d.roll(8)*d.roll(2)
	case opExtend:
		o.time = d.roll([]int{saneTimeouts, len(timeouts)}[d.roll(2)])
	case opTick:
		o.time = d.roll([]int{3, tickSteps}[d.roll(2)])
	case opJump:
		o.time = d.roll(len(steps))
	case opEnd, opRenew:
		o.session, o.err = 1+d.roll(3), d.roll(len(reasons))
	}
}

// option makes an option, seldom one that the call cannot have.
func (d *dice) option(of kind, from []kind, total, depth int) op {
	choice := []kind{withTimeout, withSession, withNote, withSettled, withSettled, withRemind, withOrJoin, withRetain, withRetain}
	o := op{kind: choice[d.roll(len(choice))], n: d.roll(len(agains)), session: d.roll(4)}
	if of == opAdd && o.kind == withOrJoin && d.roll(8) > 0 || of == opJoin && d.roll(8) > 0 {
		o.kind = withSession
	}
	if of == opWait && d.roll(4) == 0 {
		o.kind = withOrJoin
	}
	if !d.marks && !slices.Contains(from, opJoin) && o.kind == withRetain {
		o.kind = withNote // see plainKinds
	}
	if d.marks && (o.kind == withOrJoin || o.kind == withSettled || o.kind == withRetain) && d.roll(8) > 0 {
		o.kind = withRemind
	}
	o.time = d.roll([]int{saneTimeouts, saneTimeouts, saneTimeouts, len(timeouts)}[d.roll(4)])
	if o.kind == withSettled || o.kind == withRemind {
		if d.roll(24) == 0 {
			o.err = 1 // no function
		}
		d.function(&o, from, total, depth, 8)
		o.fate = min(o.fate, exits)
	}
	return o
}

// function rolls what a function does, and how it ends.
func (d *dice) function(o *op, from []kind, total, depth, seldom int) {
	if d.calm {
		return
	}
	if depth < 3 && d.roll(seldom/2) == 0 {
		for range d.roll(4) {
			o.then = append(o.then, d.op(from, total, depth+1))
		}
	}
	if o.kind == opWait && d.roll(3) == 0 { // others meet it while it waits
		kinds := []kind{opJoin, opJoin, opGet, opEnd, opTick, opJoin}
		if d.marks {
			kinds = []kind{opAdd, opAck, opAll, opEnd, opTick, opAdvance}
		}
		o.then = append([]op{{kind: kinds[d.roll(6)], key: o.key, session: 1, time: d.roll(6)}}, o.then...)
	}
	if d.roll(6) == 0 {
		o.fate = fate(d.roll(4))
	}
}
