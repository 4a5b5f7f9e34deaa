/*
 * closing.pml: Shutdown, Close and Done.
 *
 * Models shutdown.go, endAll (engine.go), batch.wake, caught and countReturned
 * (dispatch.go), engine.fire (expiry.go), and Timer.Stop. Two shards get one request each. Close races with the Adds and
 * with one of: an Ack, an Ack whose executor panics, the timer, or a Shutdown.
 *
 * Properties
 *   ONCE     Each latch is set once.
 *   DONE     When Done closes, nothing is parked, every call has returned, and the timer is stopped.
 *   QUIET    No callback, OnPanic or clock is called after that.
 *   REJECT   No request is admitted after another was rejected.
 *   STUCK    Shutdown returns and Done closes.
 *
 * Faults
 *   FAULT_1 REJECT  rejectNew locks one shard at a time
 *   FAULT_2 ONCE    rejectNew counts a shard that was closed already
 *   FAULT_3 DONE    checkDone does not wait for the drained latch
 *   FAULT_4 DONE    checkDone does not wait for idle shards
 *   FAULT_5 QUIET   checkDone loads and then stores holds, without a compare-and-swap
 *   FAULT_6 QUIET   fire continues although hold has failed
 *   FAULT_7 QUIET   a panic report takes no hold
 *   FAULT_8 STUCK   release does not call checkDone
 *   FAULT_9 STUCK   countReturned does not call checkDone
 *   FAULT_10 STUCK  shardsDrained does not call checkDone
 *   FAULT_11 STUCK  BeginTimedSweep does not clear firing
 *   FAULT_12 QUIET  an Add that Close has overtaken arms the stopped timer
 */
#include "spec.h"

property ONCE, DONE, QUIET, REJECT;

/* By shard. running is calls minus returned. */
bool locked[2], closed[2], parked[2];
byte running[2];

short undrained = 2, holds; /* atomic */
bool mu, drained, done;
byte idleShards;

/* The timer, and its alarm: whether it waits, and how many calls of fire it has started that have not begun to run. */
bool armed, disabled, firing, waits;
byte started;

bool rejected; /* for the properties */

#define batch byte emptied, calls, s
#define userCode assert(QUIET || !done)

inline checkDone() {
	if
	:: undrained > 0
	:: else ->
		lock(mu);
		if
		:: (drained || fault(3)) && !firing ->
			do
			:: atomic { idleShards < 2 && !locked[idleShards] ->
					if :: running[idleShards] == 0 || fault(4) -> idleShards++ :: else -> break fi
				}
			:: idleShards == 2 -> break
			od;
			if
#if fault(5)
			:: idleShards == 2 && holds == 0 -> holds = -100;
#else
			:: atomic { idleShards == 2 && holds == 0 -> holds = -100 }
#endif
				atomic {
					assert(ONCE || !done);
					assert(DONE || !parked[0] && !parked[1] && running[0] + running[1] == 0 && disabled && !waits);
					done = true
				}
			:: else
			fi
		:: else
		fi;
		unlock(mu)
	fi
}

inline release() { holds--; omit(8, checkDone()) }

inline shardsDrained() {
	atomic { undrained = undrained - emptied; emptied = undrained <= 0 }
	if
	:: emptied ->
		atomic { disabled = true; firing = armed && !waits; waits = false; emptied = 0 } /* Timer.Stop */
		atomic { !mu -> assert(ONCE || !drained); drained = true }
		omit(10, checkDone())
	:: else
	fi
}

inline endLocked(i) {
	atomic {
		!locked[i];
		when(parked[i], parked[i] = false; running[i]++; calls = calls | 1 << i; emptied = emptied + closed[i])
	}
}

/* batch.finish. If the executor panics, its call runs before the report. */
inline finish(panics) {
	when(emptied, shardsDrained());
	do
	:: calls ->
		atomic { s = !(calls & 1); calls = calls & ~(1 << s); when(panics && !fault(7), holds++) }
		atomic { userCode; running[s]-- }
		if
		:: closed[s] && !fault(9) ->
			!locked[s]; /* idle, which is true: the shard has one request */
			checkDone()
		:: else
		fi;
		if
		:: panics ->
			userCode;
			omit(7, release())
		:: else
		fi
	:: else -> s = 0; break
	od
}

inline rejectNew() {
#if !fault(1)
	lock(locked[0]); lock(locked[1]);
#endif
	for (s : 0 .. 1) {
		atomic { emptied = emptied + ((!closed[s] || fault(2)) && !parked[s]); closed[s] = true; unlock(locked[s]) }
	}
	when(emptied, shardsDrained())
}

/* Timer.Arm. If the timer is armed, the deadline may or may not be earlier. */
inline Arm() {
	atomic {
		if
		:: !disabled || fault(12) -> userCode; armed = true; waits = true
		:: disabled || armed
		fi
	}
}

proctype Add(byte i) {
	if
	:: atomic { !locked[i] && closed[i] -> rejected = true }
	:: atomic { !locked[i] && !closed[i] -> assert(REJECT || !rejected); parked[i] = true }
		Arm()
	fi
}

proctype Ack(bool executorPanics) { batch; endLocked(0); finish(executorPanics) }

proctype Close() { batch; rejectNew(); endLocked(0); endLocked(1); finish(false) }

proctype Shutdown() { batch; rejectNew(); drained }

proctype Alarm() {
end:
	do
	:: atomic { waits -> waits = false; started++ }
	od
}

proctype Fire() {
	batch;
end:
	do
	:: atomic { started -> started--; holds++; s = holds > 0 || fault(6) }
		if
		:: s ->
			atomic { userCode; firing = firing && fault(11); armed = false } /* Read, BeginTimedSweep */
			endLocked(1);
			finish(false);
			release()
		:: else
		fi
	od
}

init {
	atomic {
		run Add(0); run Add(1); run Close();
		if
		:: run Ack(false)
		:: run Ack(true)
		:: run Alarm(); run Fire()
		:: run Shutdown()
		fi
	}
	done
}
