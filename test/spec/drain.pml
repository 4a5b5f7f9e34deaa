/*
 * drain.pml: the queue of completions of a WatermarkList, and who drains it.
 *
 * Abstracts ordered.raiseLocked (ordered.go), finishMove, drainer and work (drain.go), and
 * WatermarkList.Add. Entries are numbered in order of index and registration: 1, 2, 3 and 5
 * are parked, 4 (of the index of 3) and 6 are added meanwhile. Four movers advance the mark to
 * 2, 4, 4 and 6; the callback of 1 advances it to 5; one callback exits its goroutine or panics.
 * A drainer takes all that the queue holds, calls it with no lock held, and looks again. A mover
 * calls what it has claimed itself and up to one more (256 in the code). Then it puts back what
 * it has taken, and leaves that to a goroutine of the list.
 * Several threads at once: six and the goroutine.
 *
 * Properties
 *   ONCE     Each completion is called exactly once.
 *   ORDER    Completions are called in order of index and registration. (An Add at or below the
 *            mark calls at once, in no order.)
 *   PASSED   Nothing is parked at or below the mark.
 *   ALONE    One completion runs at a time.
 *   EMPTY    While nobody drains the queue is empty, and in the end it is.
 *   BOUND    A mover calls no more than it has claimed itself and one more.
 *   OWN      A mover that drains leaves nothing to the goroutine that it has claimed itself.
 *   STUCK    Nobody waits for ever; no mover waits for another.
 *
 * Faults that must be found, each with the property that it breaks
 *   FAULT_1 ALONE    a mover that drains does not say so
 *   FAULT_2 EMPTY    the drainer finds the queue empty and stops draining under a second lock, unasked
 *   FAULT_3 ALONE    the queue counts as drained by nobody once it is left to the goroutine
 *   FAULT_4 EMPTY    a mover leaves the rest to a goroutine that it does not start
 *   FAULT_5 EMPTY    a goroutine of the list that exits is not followed by another
 *   FAULT_6 BOUND    a mover goes on for as long as the queue holds something
 *   FAULT_7 STUCK    a mover waits until what it has claimed has been called
 *   FAULT_8 ORDER    a mover raises the mark under the lock and appends under a second one
 *   FAULT_9 EMPTY    a mover whose callback panics does not go on draining
 *   FAULT_10 ALONE   a callback that moves the mark drains, too
 *   FAULT_11 OWN     a mover counts its own completions against the bound
 *   FAULT_12 ONCE    a mover reads the mark before it locks, and claims from there without a look
 *                    at what is parked
 *   FAULT_13 PASSED  an Add compares its index with the mark, and parks under a second lock, unasked
 *   FAULT_14 ORDER   what a drainer has taken goes back behind what came meanwhile
 */
#include "spec.h"

property ONCE, ORDER, PASSED, ALONE, EMPTY, BOUND, OWN;

#define MORE 1

/* Guarded by the list's mutex. Each critical section is one atomic step. */
byte mark;
bool parked[7];
chan queue = [7] of { byte };
byte pushed; /* into the queue so far */
bool draining;

byte called;  /* completions so far; belongs to whoever drains */
byte started; /* goroutines of the list that have been started and have not begun */
bool exits;   /* one callback may still exit or panic */

/* For the properties only. */
byte calls[7];
byte latest;  /* the last entry that was called */
byte running; /* completions that run */
bool over;

#define consistent assert(EMPTY || draining || len(queue) == 0)

/* Raises the mark, claims and appends what it reaches. The lock is held. */
inline raise(to) {
	do
	:: mark < to ->
		mark++;
		if
		:: parked[mark] -> parked[mark] = false; pushed++; queue!mark
		:: else
		fi
	:: else -> break
	od
}

/* Calls the first completion of mine. left: it exited or panicked. */
inline call() {
	atomic {
		called++;
		mine?i;
		calls[i]++;
		running++;
		assert(ONCE || calls[i] == 1);
		assert(ORDER || i > latest);
		assert(ALONE || running == 1);
		latest = i
	}
	if
	:: i == 1 -> /* this callback moves the mark itself */
		atomic {
			raise(5);
#ifdef FAULT_10
			i = 0;
			if
			:: len(queue) > 0 -> queue?i
			:: else
			fi
#endif
		}
#ifdef FAULT_7
		called >= 5;
#endif
#ifdef FAULT_10
		if
		:: i > 0 -> atomic { calls[i]++; running++; assert(ALONE || running == 1) } running--
		:: else
		fi
#endif
	:: else
	fi;
	atomic {
		running--;
		if
		:: exits -> exits = false; left = true
		:: true
		fi;
		i = 0
	}
}

/* Takes all that the queue holds. If that is nothing, draining is over. */
inline take() {
	atomic {
		do
		:: len(queue) > 0 -> queue?i; mine!i
		:: else -> i = 0; break
		od;
		if
#ifndef FAULT_2
		:: len(mine) == 0 -> draining = false
#endif
		:: else
		fi
	}
#ifdef FAULT_2
	if
	:: len(mine) == 0 -> atomic { draining = false; consistent }
	:: else
	fi
#endif
}

/* Puts back what was taken and leaves the queue to a new goroutine of the list. */
inline passOn() {
	atomic {
#ifdef FAULT_14
		do
		:: len(mine) > 0 -> mine?i; queue!i
		:: else -> break
		od;
#else
		do
		:: len(queue) > 0 -> queue?i; mine!i
		:: else -> break
		od;
		do
		:: len(mine) > 0 -> mine?i; queue!i
		:: else -> break
		od;
#endif
		i = 0;
#ifdef FAULT_3
		draining = false;
#endif
#ifndef FAULT_4
		started++
#endif
	}
}

#define drainer chan mine = [7] of { byte }; byte i; bool left

/* WatermarkList.Advance */
proctype Advance(byte to) {
	drainer;
	bool drains;
	byte own, before;
#ifdef FAULT_8
	atomic { i = mark; mark = (mark < to -> to : mark) }
#elif defined(FAULT_12)
	i = mark;
#endif
	atomic { /* raiseLocked, and the first half of finishMove */
		before = pushed;
#ifdef FAULT_8
		do
		:: i < to ->
			i++;
			if
			:: parked[i] -> parked[i] = false; pushed++; queue!i
			:: else
			fi
		:: else -> i = 0; break
		od;
#elif defined(FAULT_12)
		do
		:: i < to -> i++; parked[i] = false; pushed++; queue!i
		:: else -> i = 0; break
		od;
		mark = (mark < to -> to : mark);
#else
		raise(to);
#endif
		own = pushed;
		if
		:: !draining && len(queue) > 0 ->
			drains = true;
#ifndef FAULT_1
			draining = true
#endif
		:: else
		fi;
		consistent
	}
	do
	:: !drains -> break
	:: drains && len(mine) > 0 -> /* callMine */
		if
#ifdef FAULT_6
		:: false
#elif defined(FAULT_11)
		:: called >= before + MORE ->
#else
		:: called >= own + MORE ->
#endif
			assert(OWN || called >= own);
			passOn();
			drains = false
		:: else ->
			call();
			assert(BOUND || called <= own + MORE);
#ifdef FAULT_9
			drains = !left
#else
			left = false /* it goes on while the stack unwinds */
#endif
		fi
	:: drains && len(mine) == 0 ->
		take();
		drains = len(mine) > 0
	od
}

/* WatermarkList.Add */
proctype Add(byte e) {
#ifdef FAULT_13
	bool above;
	above = mark < e;
	if
	:: above -> parked[e] = true
	:: else -> calls[e]++
	fi
#else
	atomic {
		if
		:: mark < e -> parked[e] = true
		:: else -> calls[e]++; assert(ONCE || calls[e] == 1) /* at once */
		fi
	}
#endif
}

/* ordered.work, on a goroutine of the list, which exists only while there is a backlog */
proctype Worker() {
	drainer;
	do
	:: atomic { started > 0 -> started-- }
		do
		:: len(mine) > 0 -> call() /* also those after one that exits: runAll */
		:: len(mine) == 0 && left -> /* the goroutine is gone: its deferred function goes on */
			left = false;
#ifndef FAULT_5
			passOn();
#endif
			break
		:: len(mine) == 0 && !left ->
			take();
			if
			:: len(mine) == 0 -> break
			:: else
			fi
		od
	:: over -> break
	od
}

init {
	atomic {
		exits = true;
		parked[1] = true; parked[2] = true; parked[3] = true; parked[5] = true;
		run Worker(); run Worker();
		run Advance(2); run Advance(4); run Advance(4); run Advance(6); run Add(4); run Add(6)
	}
	_nr_pr <= 3 && started == 0 && running == 0 && (!draining || timeout);
	over = true;
	assert(EMPTY || !draining && len(queue) == 0);
	assert(PASSED || !parked[1] && !parked[2] && !parked[3] && !parked[4] && !parked[5] && !parked[6]);
	assert(ONCE || calls[1] == 1 && calls[2] == 1 && calls[3] == 1);
	assert(ONCE || calls[4] == 1 && calls[5] == 1 && calls[6] == 1)
}
