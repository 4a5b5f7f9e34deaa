/*
 * What all specifications share.
 *
 * A mutex is a bool. A critical section that touches only what its mutex guards is one
 * atomic step, since nobody can see its middle. It still is if it writes one thing once that
 * others read without that mutex. Where it does more of that, or takes a second mutex, it is
 * written out step by step.
 */
inline lock(m) { atomic { !m -> m = true } }
inline unlock(m) { m = false }

/* A property is asserted as assert(NAME || condition). NAME is never true: it stands there
 * so that the checker's message says which property is broken. */
#define property hidden byte

/* -DFAULT=n plants fault n. omit(n, step) leaves a step out with that fault; plant(n, step) adds one. */
#ifndef FAULT
#define FAULT 0
#endif
#define fault(n) (FAULT == n)
#define when(condition, step) if :: condition -> step :: else fi
#define omit(n, step) when(!fault(n), step)
#define plant(n, step) when(fault(n), step)
