/*
 * flight.pml: how a fanout call ends, and settles after its last RPC.
 *
 * Models flight.finish, commit, Ended, conclude, retire, enqueueLocked and unlockAndSend, after, interrupt and
 * stopLingering (package fanout).
 *
 * Two RPCs start at once, and a timer may add a third. Any response may decide the call, the last
 * one does, and the list may end the entry at any time. A response may also meet the quorum of a
 * call that lingers, which a timer may then interrupt. The hold that keeps Done open is left to
 * closing.pml.
 *
 * Properties
 *   ONCE       The call ends once.
 *   LAST       Settled runs once, after the end, and no RPC runs from then on.
 *   STRAGGLER  The count of stragglers is never negative, and 0 in Settled.
 *   STUCK      Settled runs.
 *
 * Faults
 *   FAULT_1 ONCE       conclude does not check whether the flight has concluded
 *   FAULT_2 LAST       a queued RPC counts as running only after the unlock
 *   FAULT_3 LAST       a hedge does not check the phase under the lock
 *   FAULT_4 STRAGGLER  an RPC that returns between decide and Ended is taken for a straggler
 *   FAULT_5 STUCK      Ended leaves Settled to a straggler, although there is none
 *   FAULT_6 STUCK      commit leaves the end of a call that has lingered to the list, whose entry has ended
 */
#include "spec.h"

property ONCE, LAST, STRAGGLER;

mtype = { undecided, lingering, decided, concluded };

bool parked = true; /* guarded by the shard's lock */

mtype phase = undecided; /* guarded by flight.mu */
byte running = 2;
short stragglers;
bool entryEnded;

#define counting (phase == undecided || phase == lingering)

bool settled; /* for the properties */

inline retire() {
	atomic {
		assert(LAST || !settled && phase == concluded);
		assert(STRAGGLER || stragglers == 0);
		settled = true
	}
}

inline conclude(reached) {
	atomic {
		if
		:: phase == concluded && !fault(1) -> last = false
		:: phase == lingering && reached -> entryEnded = true; last = false /* keepsLingeringLocked */
		:: else ->
			assert(ONCE || phase != concluded);
			stragglers = stragglers + running;
			last = running == 0 && !fault(5);
			phase = concluded
		fi
	}
	when(last, retire())
}

inline endEntry(reached) {
	atomic { mine = parked; parked = false } /* Engine.End, a sweep or Close */
	when(mine, conclude(reached))
}

inline commit() {
	atomic { mine = phase == decided && entryEnded && !fault(6) } /* lingeredPastEntryLocked */
	if
	:: mine -> conclude(true)
	:: else -> endEntry(true)
	fi
}

active [2] proctype RPC() {
	bool done, mine, last;
	assert(LAST || !settled);
	atomic { /* finish */
		running--;
		if
		:: counting -> phase = decided; done = true
		:: counting && running > 0
		:: phase == undecided && running > 0 -> phase = lingering; done = true
		:: phase == concluded || phase == decided && fault(4) -> stragglers--; last = running == 0
		:: else
		fi;
		assert(STRAGGLER || stragglers >= 0)
	}
	if
	:: done -> commit()
	:: last -> retire()
	:: else
	fi
}

active proctype Hedge() {
	bool queued;
	atomic { queued = counting || fault(3); when(queued, omit(2, running++)) }
	when(queued, plant(2, running++); run RPC()) /* unlockAndSend */
}

/* The timer of Linger, or the end of ctx. */
active proctype Interrupt() {
	bool mine, last;
	if
	:: atomic { when(counting, phase = decided) }; commit()
	:: skip
	fi
}

/* The Timeout, FailAll or Close. */
active proctype List() {
	bool mine, last;
	if
	:: endEntry(false)
	:: skip
	fi
}

active proctype Shutdown() { settled }
