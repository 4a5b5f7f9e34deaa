package oracle

import (
	"slices"
	"time"
)

// shrink simplifies a failing plan for as long as it still fails.
func (p plan) shrink(failing func(plan) bool) plan {
	deadline := time.Now().Add(20 * time.Second) // of a test that fails anyway
	for again := true; again; {
		again = false
		for smaller := range p.smaller {
			if time.Now().After(deadline) {
				return p
			}
			if failing(smaller) {
				p, again = smaller, true
				break
			}
		}
	}
	return p
}

// smaller yields simpler plans, the largest cuts first.
func (p plan) smaller(yield func(plan) bool) {
	going := true
	smallerOps(p.ops, func(ops []op) bool {
		going = yield(plan{p.setup, ops})
		return going
	})
	if !going {
		return
	}
	smallerOps(p.hooks, func(hooks []op) bool {
		less := p.setup
		less.hooks = hooks
		going = slices.ContainsFunc(hooks, func(o op) bool { return o.n == 0 }) || yield(plan{less, p.ops})
		return going
	})
	for _, change := range []func(s *setup){
		func(s *setup) { s.capacity = 0 },
		func(s *setup) { s.executor = 0 },
		func(s *setup) { s.timeout = 0 },
		func(s *setup) { s.shards = 1 },
		func(s *setup) { s.clock = sweptByTimer },
		func(s *setup) { s.clock = sweptByOwner },
	} {
		less := p.setup
		if change(&less); going && !less.same(p.setup) && less.clock <= p.clock {
			going = yield(plan{less, p.ops})
		}
	}
}

func (s *setup) same(as setup) bool {
	return s.clock == as.clock && s.capacity == as.capacity && s.shards == as.shards &&
		s.executor == as.executor && s.timeout == as.timeout
}

func smallerOps(ops []op, yield func([]op) bool) bool {
	for size := len(ops); size > 0; size /= 2 {
		for at := 0; at+size <= len(ops); at += size {
			if !yield(slices.Concat(ops[:at], ops[at+size:])) {
				return false
			}
		}
	}
	for at, o := range ops {
		if !o.smaller(func(o op) bool {
			changed := slices.Clone(ops)
			changed[at] = o
			return yield(changed)
		}) {
			return false
		}
	}
	return true
}

// smaller yields simpler operations.
func (o op) smaller(yield func(op) bool) bool {
	for _, field := range []func(*op) *int{
		func(o *op) *int { return &o.n }, func(o *op) *int { return &o.session },
		func(o *op) *int { return &o.time }, func(o *op) *int { return &o.err },
		func(o *op) *int { return &o.quorum }, func(o *op) *int { return &o.key }, func(o *op) *int { return &o.peer },
	} {
		for _, less := range []int{0, *field(&o) / 2, *field(&o) - 1} {
			changed := o
			if was := field(&changed); less >= 0 && less < *was {
				*was = less
				if !yield(changed) {
					return false
				}
			}
		}
	}
	if o.termination != returns {
		changed := o
		if changed.termination = returns; !yield(changed) {
			return false
		}
	}
	for _, inside := range []func(*op) *[]op{
		func(o *op) *[]op { return &o.nested }, func(o *op) *[]op { return &o.options },
	} {
		if !smallerOps(*inside(&o), func(less []op) bool {
			changed := o
			*inside(&changed) = less
			return yield(changed)
		}) {
			return false
		}
	}
	return true
}
