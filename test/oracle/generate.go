package oracle

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// generator turns bytes into a plan. Once they run out, every choice is 0.
type generator struct {
	data      []byte
	watermark bool  // for a WatermarkList
	calm      bool  // callbacks only return
	used      []int // keys of the last operations that park
}

func (g *generator) draw(sides int) int {
	if len(g.data) == 0 {
		return 0
	}
	n := int(g.data[0])
	g.data = g.data[1:]
	if sides > 256 {
		n += g.draw(256) << 8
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

// The operations to draw from, with their weights.
var (
	waitingKinds = kinds(map[kind]int{
		opAdd: 54, opWait: 14, opJoin: 20, opAck: 60, opAckWith: 16, opNack: 44, opAckBatch: 8, opPeerDown: 5,
		opPeerUp: 5, opSetEntryQuorum: 6, opHas: 4, opExtend: 8, opComplete: 6, opFail: 6, opFailFunc: 5, opFailAll: 2,
		opGet: 3, opAll: 3, opOldest: 2, opSweep: 6, opTick: 20, opJump: 4, opEndSession: 8, opRenewSession: 5, opRun: 8,
		opShutdown: 1, opClose: 1, opOutstanding: 8,
	})
	// plainKinds leaves out what makes several requests share an entry, and what hides how many were ended.
	plainKinds = slices.DeleteFunc(slices.Clone(waitingKinds), func(k kind) bool { return k == opJoin || k == opSetEntryQuorum })

	watermarkKinds = kinds(map[kind]int{
		opAdd: 60, opWait: 12, opAdvance: 16, opAck: 60, opSetQuorum: 14, opAppended: 6, opBeginTerm: 3, opTruncate: 6,
		opFailAll: 2, opAll: 4, opOldest: 2, opSweep: 6, opTick: 18, opJump: 4, opEndSession: 8, opRenewSession: 5, opRun: 8,
		opShutdown: 1, opClose: 1,
	})
	// feedKinds uses a WatermarkList as a leader with pipeline.RunLog does.
	feedKinds = kinds(map[kind]int{
		opAdd: 30, opWait: 6, opAdvance: 2, opAck: 12, opSetQuorum: 24, opAppended: 24, opBeginTerm: 1, opTruncate: 2,
		opReport: 70, opWithdraw: 16, opCloseFeed: 16, opTick: 4, opEndSession: 2, opRun: 6, opShutdown: 1, opClose: 1,
		opReplaceFeed: 12, opFinishReplaced: 12,
	})
)

func kinds(weights map[kind]int) (all []kind) {
	for k := range numOps {
		all = append(all, slices.Repeat([]kind{k}, weights[k])...)
	}
	return all
}

// decode turns any bytes into a plan. Invalid calls are intended: the list must reject them.
func decode(data []byte, from []kind) plan {
	return (&generator{data: data, watermark: slices.Contains(from, opAdvance)}).plan(from)
}

func (g *generator) plan(from []kind) plan {
	data := g.data
	p := plan{setup: setup{
		clock:      []int{sweptByTimer, sweptByTimer, sweptByOwner, sweptAtIntervals}[g.draw(4)],
		capacity:   []int{0, 0, 0, 0, 1, 3, 20}[g.draw(7)],
		shards:     []int{1, 1, 0, 3}[g.draw(4)],
		executor:   max(0, g.draw(executorKinds+2)-2),
		timeout:    []time.Duration{0, 0, time.Second, math.MaxInt64}[g.draw(4)],
		trackPeers: g.draw(3) == 0,
		named:      g.draw(3) == 1,
	}}
	if g.calm {
		p.executor = noExecutor
	} else {
		g.hooks(&p, from)
	}
	for len(g.data) > 0 {
		p.ops = append(p.ops, g.op(from, len(data), 0))
	}
	return p
}

// hooks draws the hooks of the list's Options.
func (g *generator) hooks(p *plan, from []kind) {
	data := g.data
	if g.draw(2) == 0 || p.executor == unwinding {
		hook := g.hook(hookOnPanic, from, len(data))
		if p.executor == unwinding {
			hook.nested = nil // what runs while its panic is reported is the list's choice
		}
		p.hooks = append(p.hooks, hook)
	}
	if g.draw(3) == 0 {
		p.hooks = append(p.hooks, g.hook(hookOnEnd, from, len(data)))
	}
	if p.executor == inline && p.clock == sweptByOwner && g.draw(2) == 0 { // with a timer, the hook would run before the model learns of the sweep
		p.hooks = append(p.hooks, g.hook(hookExecutor, from, len(data)))
	}
	if p.executor == queued && p.clock == sweptAtIntervals {
		p.executor = inline // otherwise expiry could not be predicted
	}
}

// hook draws a hook that acts on every n-th call.
func (g *generator) hook(k kind, from []kind, total int) op {
	o := op{kind: k, n: 1 + g.draw(5)}
	if g.draw(3) == 0 {
		o.nested = append(o.nested, g.op(from, total, 2))
	}
	if k == hookOnEnd && g.draw(2) == 0 {
		o.termination = termination(g.draw(3))
		o.n++ // each exit deepens the stack
	}
	return o
}

func (g *generator) op(from []kind, total, depth int) op {
	o := op{kind: from[g.draw(len(from))]}
	if o.kind == opShutdown || o.kind == opClose { // mostly near the end, or the rest of the plan tests little
		switch {
		case g.calm && 32*len(g.data) > total:
			o.kind = opSweep
		case !g.calm && 4*len(g.data) > total && g.draw(8) > 0:
			o.kind = opAll
		}
	}
	o.key = g.key(o.kind)
	if g.calm && g.watermark && (o.kind == opAdvance || o.kind == opAck || o.kind == opReport) && 32*len(g.data) > total {
		o.key %= nearIndexes // beyond the greatest index nothing is parked any more
	}
	if o.kind == opAppended && slices.Contains(from, opReport) && g.draw(8) > 0 {
		o.key = nearIndexes - 1 // the end rises with the watermark, or most feeds would be cut
	}
	o.peer = g.draw([]int{3, 4, len(peers)}[g.draw(3)])
	g.arguments(&o)
	switch o.kind {
	case opAdd:
		if depth == 0 && g.draw(12) == 0 {
			o.n = g.draw(70)
		}
		fallthrough
	case opWait, opJoin:
		for range []int{0, 1, 1, 2, 3}[g.draw(5)] {
			o.options = append(o.options, g.option(o.kind, from, total, depth))
		}
		fallthrough
	case opFailFunc, opAll, opShutdown:
		g.callback(&o, from, total, depth, 4)
		if o.kind == opShutdown {
			o.termination = returns
		}
	}
	return o
}

// key draws a key, mostly a recent one, so that operations collide.
func (g *generator) key(k kind) int {
	if len(g.used) > 0 && k != opAdd && g.draw(4) > 0 {
		return g.used[g.draw(len(g.used))]
	}
	key := g.draw([]int{3, 12, len(keys)}[g.draw(3)])
	if k.parks() && len(g.used) < 4 {
		g.used = append(g.used, key)
	} else if k.parks() {
		g.used[g.draw(4)] = key
	}
	return key
}

// arguments draws the arguments of an operation.
func (g *generator) arguments(o *op) {
	switch o.kind {
	case opAdd, opWait, opJoin:
		o.quorum = g.draw([]int{1, 3, len(quorums)}[g.draw(3)])
		o.n = g.draw(3)
		oneIn := 40
		if o.kind == opWait {
			oneIn = 4
		}
		if g.draw(oneIn) == 0 {
			o.err = 1 // no callback; a Wait's ctx has a deadline
		}
	case opAckBatch:
		o.n = []int{0, 1, 4, 9, 20, 130, 200}[g.draw(7)]
		o.quorum, o.session = g.draw(3), g.draw(2) // the stride; 1: hashable keys only
	case opNack:
		o.n, o.err = g.draw(len(classes)), g.draw(len(reasons))
	case opPeerDown, opFail, opFailAll, opTruncate:
		o.err = g.draw(len(reasons))
	case opAckWith, opComplete, opOldest:
		o.n = g.draw(4)
	case opFailFunc:
		o.n, o.err = g.draw(4), g.draw(len(reasons))
	case opSetEntryQuorum:
		o.quorum = g.draw(len(quorums))
	case opSetQuorum:
		o.quorum, o.n = g.draw([]int{6, len(quorums)}[g.draw(2)]), g.draw(8)*g.draw(2)
	case opCloseFeed, opFinishReplaced:
		o.n = g.draw(2) // 1: its RunLog has failed
	case opReplaceFeed:
		o.n = g.draw(2) // 1: the new RunLog has been canceled
	case opExtend:
		o.time = g.draw([]int{ordinaryTimeouts, len(timeouts)}[g.draw(2)])
	case opTick:
		o.time = g.draw([]int{3, tickSteps}[g.draw(2)])
	case opJump:
		o.time = g.draw(len(clockSteps))
	case opEndSession, opRenewSession:
		o.session, o.err = 1+g.draw(3), g.draw(len(reasons))
	}
}

// option draws an option, occasionally an invalid one.
func (g *generator) option(of kind, from []kind, total, depth int) op {
	choice := []kind{withTimeout, withSession, withNote, withSettled, withSettled, withRemind, withOrJoin, withRetain, withRetain, withMessage}
	o := op{kind: choice[g.draw(len(choice))], n: g.draw(len(remindDelays)), session: g.draw(4)}
	if of == opAdd && o.kind == withOrJoin && g.draw(8) > 0 || of == opJoin && g.draw(8) > 0 {
		o.kind = withSession
	}
	if of == opAdd && slices.Contains(from, opJoin) && g.draw(6) == 1 {
		o.kind = viaAddOrJoin
	}
	if of == opWait && g.draw(4) == 0 {
		o.kind = withOrJoin
	}
	if !g.watermark && !slices.Contains(from, opJoin) && o.kind == withRetain {
		o.kind = withNote // see plainKinds
	}
	if g.watermark && (o.kind == withOrJoin || o.kind == withSettled || o.kind == withRetain || o.kind == withMessage) && g.draw(8) > 0 {
		o.kind = withRemind
	}
	o.time = g.draw([]int{ordinaryTimeouts, ordinaryTimeouts, ordinaryTimeouts, len(timeouts)}[g.draw(4)])
	if o.kind == withSettled || o.kind == withRemind {
		if g.draw(24) == 0 {
			o.err = 1 // no function
		}
		g.callback(&o, from, total, depth, 8)
		o.termination = min(o.termination, exits)
	}
	return o
}

// callback draws the nested operations of a callback, and how it ends.
func (g *generator) callback(o *op, from []kind, total, depth, seldom int) {
	if g.calm {
		return
	}
	if depth < 3 && g.draw(seldom/2) == 0 {
		for range g.draw(4) {
			o.nested = append(o.nested, g.op(from, total, depth+1))
		}
	}
	if o.kind == opWait && g.draw(3) == 0 { // act on its key while it waits
		kinds := []kind{opJoin, opJoin, opGet, opEndSession, opTick, opJoin}
		if g.watermark {
			kinds = []kind{opAdd, opAck, opAll, opEndSession, opTick, opAdvance}
		}
		o.nested = append([]op{{kind: kinds[g.draw(6)], key: o.key, session: 1, time: g.draw(6)}}, o.nested...)
	}
	if g.draw(6) == 0 {
		o.termination = termination(g.draw(4))
	}
}
