/*
 * outbox.pml: the start, wake-up and catch-up of an Outbox loop, against requests, a shutdown, and a queue that is
 * dropped for its age.
 *
 * Models outbox.Next, take, firstMissedLocked and Shed (outbox.go), postLocked, messagesIn and loadMessage (message.go), the recall in
 * endLocked (lifecycle.go), and package sendq. Three requests are added to two shards, and one loop starts
 * at any time. MaxBacklog is 1, so a batch is one message, and sizes play no part. Each request fails, succeeds without this
 * peer, or waits until the loop has yielded it. One that has failed may settle for a while. The list is
 * drained when all three are gone. Shed is called once, at any time, and finds any message too old. A loop holds its mutex
 * from one batch to the next, and looks up the gap of its start before Shed can be called.
 *
 * Properties
 *   STUCK    The loop yields each request that waits for it, and ends after the shutdown.
 *   ORDER    Messages come in order, and none twice.
 *   KEPT     The loop never passes over a message that is parked.
 *   SLOWER   Unless the queue is dropped, it yields each message of a success that was added after its start.
 *   COUNTED  A message that the loop finds in a gap is either yielded or counted as skipped.
 *   DEAD     No message enters a batch once its request has failed.
 *   BEHIND   A loop that waits for a message is not behind, so that Add accepts one.
 *
 * Faults
 *   FAULT_1 STUCK    Post does not signal a loop that waits
 *   FAULT_2 STUCK    the loop asks for a signal after Take has unlocked
 *   FAULT_3 ORDER    a catch-up goes beyond the end of its gap
 *   FAULT_4 KEPT     Post is called before the shard is locked
 *   FAULT_5 KEPT     a full queue is dropped without a gap
 *   FAULT_6 SLOWER   the loop ends without a last Take
 *   FAULT_7 DEAD     a failure does not recall its message
 *   FAULT_8 DEAD     loadMessage does not check how a settling entry has ended
 *   FAULT_9 KEPT     Shed drops the queue without a gap
 *   FAULT_10 BEHIND  Shed releases the loop's mutex before it marks the loop as behind
 *   FAULT_11 BEHIND  a loop that finds nothing stays behind
 *   FAULT_12 COUNTED Shed passes over a message of the gap without counting it
 */
#include "spec.h"

property ORDER, KEPT, SLOWER, COUNTED, DEAD, BEHIND;

#define N 3

bool shard[2]; /* their mutexes */

/* By number, and guarded by the mutex of the shard in home. */
byte home[N + 1];
bool linked[N + 1], failed[N + 1];

/* Guarded by the mutex of the queues. */
byte last, queued, taken;
bool open, dropped, waiting;

/* Guarded by the mutex of the loop. */
bool loopMutex, behind, started, skipped;
bool missed[N + 1];

bool ready; /* the channel */
byte gone;  /* the list is drained when this is N */

/* For the properties only. */
bool yielded[N + 1], succeeded[N + 1], found[N + 1], overflowed;
byte latest, start;

inline drop(f) { taken = queued - 1; queued = 0; dropped = !fault(f); overflowed = true }

inline Post() {
	atomic {
		last++; seq = last; home[seq] = s;
		if
		:: open && !dropped && queued == 0 -> queued = seq
		:: open && !dropped && queued != 0 -> drop(5)
		:: else
		fi;
		when(waiting && !fault(1), waiting = false; ready = true)
	}
}

proctype Request(byte s) {
	byte seq;
#if fault(4)
	Post();
	lock(shard[s]);
#else
	lock(shard[s]);
	Post();
#endif
	atomic { linked[seq] = true; unlock(shard[s]) }

	if
	:: true -> yielded[seq]
	:: true -> skip
	:: true ->
		lock(shard[s]);
		atomic { when(queued == seq && !fault(7), queued = 0) }
		atomic { failed[seq] = true; unlock(shard[s]) }
	fi;
	atomic { !shard[s] -> succeeded[seq] = !failed[seq]; linked[seq] = false }
	gone++
}

inline yield(m) {
	assert(ORDER || m > latest);
	assert(DEAD || !failed[m]);
	for (i : latest + 1 .. m - 1) { /* a message that has just been recalled still has its shard locked */
		assert(KEPT || failed[i] || succeeded[i] || shard[home[i]])
	}
	i = 0;
	latest = m; yielded[m] = true
}

inline scan(k) {
	atomic {
		!shard[k] ->
		for (i : after + 1 .. N) {
			when(linked[i] && home[i] == k && (i <= upTo || fault(3)), missed[i] = true; found[i] = true)
		}
		i = 0
	}
}

inline resume() { after = taken; upTo = last; taken = last; dropped = false }

#define left (missed[1] || missed[2] || missed[3] || dropped || queued != 0)

/* The end of a take that has made a batch. */
inline unlockLoop() {
	atomic { when(!left, behind = false); unlock(loopMutex) }
}

proctype Loop() {
	byte i, n, after, upTo;
	bool drained, yields;
	atomic { open = true; start = last; resume(); loopMutex = true }
catchUp:
	scan(0);
	scan(1);
	atomic { after = 0; upTo = 0 }
	if
	:: atomic { !started -> started = true; unlock(loopMutex) }; lock(loopMutex)
	:: started
	fi;
	for (n : 1 .. N) {
		atomic {
			!missed[n] || !shard[home[n]] ->
			yields = missed[n] && linked[n] && (!failed[n] || fault(8));
			when(yields, yield(n));
			when(missed[n] && !yields, skipped = true);
			missed[n] = false
		}
		when(yields, yields = false; unlockLoop(); lock(loopMutex))
	}
	n = 0;
	goto locked;
take:
	lock(loopMutex);
locked:
	atomic {
		if
		:: dropped -> resume(); goto catchUp
		:: !dropped && queued != 0 -> yield(queued); taken = queued; queued = 0; goto batch
		:: else -> waiting = !fault(2); when(!fault(11), behind = false); unlock(loopMutex)
		fi
	}
#if fault(2)
	waiting = true;
#endif
	if
	:: atomic { !drained && ready -> ready = false }; goto take
	:: !drained && gone == N -> assert(BEHIND || ready || !behind); drained = true; omit(6, goto take)
	:: drained
	fi;
	atomic {
		for (i : start + 1 .. N) {
			assert(SLOWER || yielded[i] || failed[i] || overflowed)
		}
		for (i : 1 .. N) {
			assert(COUNTED || !found[i] || yielded[i] || skipped)
		}
	}
	goto done;
batch:
	unlockLoop();
	goto take;
done:
	skip
}

proctype Shed() {
end:
	atomic { started && !loopMutex && left -> loopMutex = !fault(10) }
	/* firstMissedLocked, for the first message only */
	atomic { when(!fault(10) && missed[1] && !linked[1], missed[1] = false; omit(12, skipped = true)) }
	atomic { (!fault(10) || !loopMutex) -> when(queued != 0, drop(9)); behind = true; unlock(loopMutex) }
}

init {
	atomic { run Request(0); run Request(0); run Request(1); run Loop(); run Shed() }
}
