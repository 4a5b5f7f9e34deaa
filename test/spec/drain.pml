/*
 * drain.pml: the order of a WatermarkList's callbacks.
 *
 * Models completions.completeAndUnlock, enqueueAndUnlock, drain and take (commit.go). Five entries are parked. Three
 * goroutines raise the watermark by one or two, and any callback may raise it by one. drainLimit is 1.
 *
 * Properties
 *   ORDER    Callbacks run in order of index, once each.
 *   ALONE    They run one at a time.
 *   ALL      When all goroutines have ended, every entry up to the watermark has had its callback.
 *   BOUND    A drainer takes at most drainLimit calls from the backlog.
 *   STUCK    No deadlock, even if a callback raises the watermark.
 *
 * Faults
 *   FAULT_1 ALONE  an empty backlog is taken to mean that there is no drainer
 *   FAULT_2 ORDER  enqueueAndUnlock unlocks before it appends
 *   FAULT_3 ALL    take clears draining after it has unlocked
 *   FAULT_4 ORDER  take clears draining when it starts a goroutine
 *   FAULT_5 ALL    take starts no goroutine
 *   FAULT_6 BOUND  drain ignores drainLimit
 *   FAULT_7 STUCK  completeAndUnlock waits for the drainer
 */
#include "spec.h"

property ORDER, ALONE, ALL, BOUND;

#define entries 5
#define drainLimit 1

/* Guarded by the shard's lock. */
byte mark;
bool draining;
chan backlog = [entries] of { byte };

byte called, running; /* for the properties */

/* A batch is the entries after from, up to to. */
inline enqueue() {
	do
	:: from < to -> from++; backlog!from
	:: else -> break
	od
}

inline invoke() {
	atomic {
		from++; called++; running++;
		assert(ORDER || from == called);
		assert(ALONE || running == 1)
	}
	if
	:: atomic { mark < entries -> !fault(7) || !draining; mark++; backlog!mark } /* a nested completeAndUnlock */
	:: skip
	fi;
	running--
}

/* completeAndUnlock if by > 0; otherwise the goroutine that take starts. */
proctype Drainer(byte by) {
	byte from, to, taken;
	bool more = true;
	atomic {
		if
		:: by > 0 ->
			from = mark; mark = (mark + by < entries -> mark + by : entries); to = mark;
			if
			:: from == to ->
				more = false
			:: from < to && (fault(1) -> len(backlog) > 0 : draining) ->
				more = false;
				omit(2, enqueue())
			:: else ->
				draining = true
			fi
		:: else
		fi
	}
#if fault(2)
	when(!more, enqueue());
#endif
	do /* drain */
	:: more && from < to -> invoke()
	:: atomic { more && from == to -> /* take */
			if
			:: len(backlog) == 0 ->
				more = false;
				omit(3, draining = false)
			:: len(backlog) > 0 && taken == drainLimit && !fault(6) ->
				plant(4, draining = false);
				omit(5, run Drainer(0));
				break
			:: else ->
				backlog?to; from = to - 1; taken++;
				assert(BOUND || taken <= drainLimit)
			fi
		}
#if fault(3)
		when(!more, draining = false)
#endif
	:: !more -> break
	od
}

init {
	atomic { run Drainer(1); run Drainer(1); run Drainer(2) }
	_nr_pr == 1;
	assert(ALL || called == mark && !draining)
}
