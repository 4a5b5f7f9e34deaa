/*
 * wait.pml: how a Wait learns of its end, and when its memory is used again.
 *
 * Abstracts wakeup.wake, wakeup.wait, engine.await, giveUp and waiting.reuse (wait.go), and what
 * ackSpecial (answer.go) and batch.wakeAll (batch.go) do with a Wait that they have claimed. One Wait
 * after the other uses the same memory, and its channel. Two threads may end each: an Ack, a sweep.
 * Its send may fail, and its ctx may end once it has blocked. Several threads at once: three.
 *
 * Properties
 *   WOKEN    A Wait returns when its own outcome is there.
 *   CLEAN    When the memory is used again nobody else touches it, and the channel is empty.
 *   STUCK    Nobody waits for ever.
 *
 * Faults that must be found, each with the property that it breaks
 *   FAULT_1 WOKEN    the outcome is written after the Wait was woken
 *   FAULT_2 CLEAN    a Wait that has not blocked gets a signal, too
 *   FAULT_3 STUCK    a Wait blocks without asking again whether it has ended
 *   FAULT_4 CLEAN    a Wait whose ctx has ended leaves the signal of who was first in the channel
 *   FAULT_5 WOKEN    a Wait whose ctx has ended does not wait for who was first
 *   FAULT_6 CLEAN    a Wait returns as soon as it was claimed
 */
#include "spec.h"

property WOKEN, CLEAN;

#define rounds 3

/* wakeup.state */
#define sends 0
#define blocked 1
#define ended 2

byte parked; /* guarded by the shard: which Wait is parked, and not claimed; 0: none */

/* The memory of the Wait. */
byte state;   /* atomic */
byte outcome; /* of which Wait */
byte signals; /* in the channel */

byte touching; /* for the properties only: who has claimed the Wait and is not done with its memory */

/* wakeup.wake, by who has claimed Wait w */
inline tell(w) {
#ifndef FAULT_1
	outcome = w;
#endif
	atomic {
		was = state;
		state = ended;
#ifndef FAULT_2
		if
		:: was != blocked -> touching--
		:: else
		fi
#else
		was = blocked
#endif
	}
#ifdef FAULT_1
	outcome = w;
#endif
	if
	:: was == blocked -> atomic { signals++; touching-- }
	:: else
	fi
}

/* Claims Wait w, or any, if it is parked. */
inline claim(condition) {
	atomic {
		if
		:: parked != 0 && (condition) -> mine = parked; parked = 0; touching++
		:: else -> mine = 0
		fi
	}
}

/* wakeup.wait, when the Wait has not blocked yet */
inline block() {
	if
	:: state == ended
	:: else ->
#ifndef FAULT_3
		atomic {
			if
			:: state == sends -> state = blocked; blocks = true
			:: else
			fi
		}
#else
		state = blocked; blocks = true
#endif
	fi
}

proctype Wait() {
	byte w, mine, was;
	bool blocks, over;
	for (w : 1 .. rounds) {
		atomic {
			assert(CLEAN || touching == 0 && signals == 0);
			state = sends; outcome = 0; blocks = false; over = false;
			parked = w
		}
		if
		:: true -> /* it has sent */
			block();
			if
			:: !blocks -> over = true
			:: blocks && signals > 0 -> signals--; over = true
			:: blocks /* its ctx has ended */
			fi
		:: true /* send has failed */
		fi;
#ifdef FAULT_6
		if
		:: !blocks && parked != w -> over = true
		:: else
		fi;
#endif
		if
		:: over
		:: else -> /* engine.giveUp, and then until somebody has told */
			claim(parked == w);
			if
			:: mine != 0 -> tell(w)
			:: else
			fi;
#ifndef FAULT_5
			if
			:: !blocks -> block()
			:: else
			fi;
			if
#ifndef FAULT_4
			:: blocks -> signals > 0; signals--
#else
			:: blocks -> state == ended
#endif
			:: else
			fi
#endif
		fi;
		assert(WOKEN || outcome == w)
	}
}

/* An Ack that decides, or a sweep. */
proctype Ender() {
	byte mine, was;
	do
	:: parked != 0 ->
		claim(true);
		if
		:: mine != 0 -> tell(mine)
		:: else
		fi
	:: break
	od
}

init {
	atomic { run Wait(); run Ender(); run Ender() }
}
