/*
 * wait.pml: how a Wait learns its outcome, and when its memory is reused.
 *
 * Models blockedCaller.wake and block, engine.await, abort and finishWait (waiter.go), claimLocked and batch.wake. Three Waits
 * in a row use the same memory and channel. Two other goroutines may end each. Its send may fail, and its ctx may end.
 *
 * Properties
 *   WOKEN    A Wait returns its own outcome.
 *   CLEAN    When the memory is recycled, nobody else points to it and the channel is empty.
 *   STUCK    No Wait blocks after it has been claimed and woken.
 *
 * Faults
 *   FAULT_1 WOKEN  the outcome is written after wake
 *   FAULT_2 CLEAN  wake signals a Wait that has not blocked
 *   FAULT_3 STUCK  block stores the state without a compare-and-swap
 *   FAULT_4 CLEAN  a canceled Wait does not receive the signal
 *   FAULT_5 CLEAN  a Wait whose send has failed does not wait for whoever claimed it first
 */
#include "spec.h"

property WOKEN, CLEAN;

mtype = { sending, blocked, woken };

byte parked; /* guarded by the shard's lock: which Wait is parked, or 0 */

mtype state; /* atomic */
byte outcome, signals;

byte claimers; /* for the properties: who may still touch the memory */

inline claimAndWake() {
	atomic { mine = parked; parked = 0; when(mine, claimers++; omit(1, outcome = mine)) } /* claimLocked */
	if
	:: mine -> /* wake */
		atomic { signal = state == blocked || fault(2); state = woken; when(!signal, claimers--) }
		when(signal, atomic { signals++; claimers-- });
		plant(1, outcome = mine)
	:: else
	fi
}

inline receive() { atomic { signals > 0 -> signals-- } }

inline block(cancelable) {
	if
	:: state == woken
	:: else ->
		if
		:: atomic { state == sending || fault(3) -> state = blocked }
			if
			:: receive()
			:: cancelable -> canceled = true
			fi
		:: else
		fi
	fi
}

active proctype Wait() {
	byte w, mine;
	bool signal, canceled;
	for (w : 1 .. 3) {
		atomic { state = sending; outcome = 0; canceled = false; parked = w }
		if /* await */
		:: skip ->
			block(true);
			if
			:: canceled ->
				claimAndWake(); /* abort */
				omit(4, receive())
			:: else
			fi
		:: skip -> /* send has failed */
			claimAndWake();
			omit(5, block(false))
		fi;
		atomic { /* finishWait */
			assert(WOKEN || outcome == w);
			assert(CLEAN || claimers == 0 && signals == 0)
		}
	}
}

/* A deciding Ack, or a sweep. */
active [2] proctype Claimer() {
	byte mine;
	bool signal;
end:
	do
	:: parked -> claimAndWake()
	od
}
