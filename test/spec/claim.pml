/*
 * claim.pml: one key of a WaitingList and everybody who may end what is parked under it.
 *
 * Abstracts batch.endInto, claimWaiter and leaveLocked (batch.go), leaveEarlyLocked (join.go),
 * settleLocked and settlement.release (settle.go), engine.giveUp (wait.go), waiter.endSession
 * (session.go), and their callers. Entry E1 is parked by an Add (waiter W0, in a session). Two peers
 * may answer it, the sweeper may find it due, its session ends, a Wait joins it (W1) and its ctx
 * may end, the list is closed, and an Add parks E2 under the same key, in the same slot, once E1 has
 * gone (W2). E1 may have OnSettled; its rule needs one or both peers.
 * Several threads at once: seven.
 *
 * Properties
 *   ONCE     A waiter that was accepted is called exactly once, one that was refused never.
 *   REMOVED  A waiter's callback begins when the waiter, and at the entry's end the entry, is
 *            out of the list.
 *   TALLY    The tally that a callback sees holds the answer that decided.
 *   STALE    A reference to an entry that has ended never ends a later one in its slot.
 *   OTHERS   A waiter that leaves early ends nothing for the others.
 *   SECOND   OnSettled's f is called exactly once if the entry had it and was parked.
 *   LAST     f is not called before the last done has returned.
 *   FINAL    f's tally holds exactly the answers that were counted.
 *   EMPTY    After Close nothing is parked or settling.
 *   STUCK    Nobody waits for ever. (The checker's "invalid end state".)
 *
 * Faults that must be found, each with the property that it breaks
 *   FAULT_1 STALE    the end of a session does not ask whether its waiter was claimed, and goes by the slot
 *   FAULT_2 ONCE     a ctx that ends does not ask whether its waiter was claimed
 *   FAULT_3 ONCE     an answer decides under the lock and claims under a second lock, unasked
 *   FAULT_4 FINAL    the claim that settles counts down before it has stored the tally
 *   FAULT_5 LAST     a waiter counts down before its done has returned
 *   FAULT_6 LAST     the counter does not begin at one for the claim that settles
 *   FAULT_7 STUCK    a Join is let in while the entry settles
 *   FAULT_8 EMPTY    closing gives back what is parked and leaves what settles
 *   FAULT_9 OTHERS   the end of a session ends the whole entry
 *   FAULT_10 EMPTY   an Add does not ask, under the lock, whether the shard is closed
 *   FAULT_11 TALLY   the claimer copies the tally before it enters the answer
 *   FAULT_12 SECOND  the last waiter that leaves early does not end the entry as others do
 *   FAULT_13 REMOVED a sweep calls what it ends, and then takes it out
 */
#include "spec.h"

property ONCE, REMOVED, TALLY, STALE, OTHERS, SECOND, LAST, FINAL, EMPTY;

#define E1 0
#define E2 1
#define W0 1 /* waiters and peers are bits */
#define W1 2
#define W2 4
#define BOTH 3

mtype = { free, parked, settling }
mtype = { none, answered, swept, left, closing }

/* The shard, guarded by its mutex. Each critical section is one atomic step. */
mtype place = parked; /* what is under the key */
byte entry = E1;      /* which entry that is */
byte waiting[2];      /* its waiters: those whose of is not nil */
byte acked[2];        /* its tally */
bool closed;

/* The settlement of E1. */
byte owed;  /* outstanding, atomic: waiters whose done is not back, and one until it has settled */
byte final; /* the tally for f; written by the claim that settles */

bool woken; /* W1's channel has its outcome */

/* Chosen once. */
bool second; /* E1 has OnSettled */
byte need;   /* peers that E1's rule and E2's need */

/* For the properties only. */
byte accepted, first, returned; /* waiters: let in, those of E1, called and back */
byte calls[5];           /* by waiter */
byte counted;            /* answers of E1 that counted */
byte settled;            /* calls of f */

#define enough(acks) ((acks) == BOTH || need == 1 && (acks) != 0)

/* Takes the entry out of the shard, or leaves it there to settle. The lock is held. */
inline claim(cause) {
	e = entry;
	mine = waiting[e];
	waiting[e] = 0;
	end = cause;
	if
	:: second && e == E1 && acked[e] != BOTH -> place = settling
	:: else -> place = free; settles = second && e == E1
	fi;
#ifndef FAULT_11
	tally = acked[e]
#endif
#ifdef FAULT_13
	;
	if
	:: cause == swept -> place = parked
	:: else
	fi
#endif
}

/* Ends the settling of E1. The lock is held. */
inline settle() {
	place = free;
	settles = true;
	tally = acked[E1]
}

/* Takes one waiter out, and ends the entry if it was the last. The lock is held. */
inline leave(w) {
	e = entry;
	waiting[e] = waiting[e] & ~w;
	mine = w;
	end = left;
	if
	:: waiting[e] == 0 ->
#ifdef FAULT_12
		place = free
#else
		claim(left); mine = w
#endif
	:: else
	fi
}

/* settlement.release: who finds that nothing is outstanding calls f. */
inline countDown() {
	atomic {
		owed--;
		zero = owed == 0
	}
	if
	:: zero ->
		atomic {
			settled++;
			assert(SECOND || settled == 1);
			assert(LAST || (first & ~returned) == 0);
			assert(FINAL || final == counted);
			assert(SECOND || place != settling);
			zero = false
		}
	:: else
	fi
}

/* One waiter's done, which returns later if somebody could tell. */
inline call(w) {
	if
	:: mine & w ->
		atomic {
			calls[w]++;
			assert(ONCE || calls[w] == 1);
			assert(REMOVED || (waiting[e] & w) == 0);
			assert(REMOVED || end == left || !(place == parked && entry == e));
			assert(TALLY || end != answered || enough(tally));
			assert(OTHERS || end != left || mine == w);
			if
			:: second && e == E1
			:: else -> woken = woken || w == W1
			fi
		}
		if
		:: second && e == E1 ->
#ifdef FAULT_5
			countDown();
			returned = returned | w
#else
			atomic { returned = returned | w; woken = woken || w == W1 }
			countDown()
#endif
		:: else
		fi
	:: else
	fi
}

/* What a claimer does once it has unlocked the shard. */
inline finish() {
	if
	:: settles ->
#ifdef FAULT_4
		countDown();
		final = tally
#else
		final = tally;
		countDown()
#endif
	:: else
	fi;
	call(W1); /* Waits first */
	call(W0);
	call(W2);
	atomic { mine = 0; settles = false; end = none; tally = 0; e = E1 }
}

/* What a goroutine carries from its claim to its calls. */
#define claimer byte e, mine, tally; mtype end = none; bool settles, zero

/* WaitingList.Ack, AckWith and Nack */
proctype Ack(byte peer) {
	claimer;
	atomic {
		if
		:: true -> skip /* it never answers */
		:: place == free -> skip /* AckUnknown */
		:: place != free ->
			assert((acked[entry] & peer) == 0);
#ifdef FAULT_11
			tally = acked[entry];
#endif
			acked[entry] = acked[entry] | peer;
			if
			:: entry == E1 -> counted = counted | peer
			:: else
			fi;
			if
			:: place == settling && acked[E1] == BOTH -> settle()
			:: place == parked && enough(acked[entry]) ->
#ifdef FAULT_3
				end = answered
#else
				claim(answered)
#endif
			:: else
			fi
		fi
	}
#ifdef FAULT_3
	if
	:: end == answered -> atomic { claim(answered); mine = (e == E1 -> W0 : W2) }
	:: else
	fi;
#endif
	finish()
}

/* engine.sweep, twice: one may find the entry due, one what still settles. */
proctype Sweep() {
	claimer;
	byte n;
	do
	:: n < 2 ->
		atomic {
			n++;
			if
			:: place == parked -> claim(swept)
			:: place == settling -> settle()
			:: true -> skip /* nothing is due yet */
			fi
		}
		finish()
	:: else -> break
	od
}

/* waiter.endSession: Session.End has taken W0 out of its session. */
proctype End() {
	claimer;
	atomic {
		if
#ifdef FAULT_1
		:: place != parked
		:: place == parked -> assert(STALE || entry == E1);
			if
			:: waiting[E1] & W0 -> leave(W0)
			:: else
			fi
#elif defined(FAULT_9)
		:: (waiting[E1] & W0) == 0
		:: else -> claim(left)
#else
		:: (waiting[E1] & W0) == 0
		:: else -> assert(STALE || entry == E1 && place == parked); leave(W0)
#endif
		fi
	}
	finish()
}

/* WaitingList.Wait with OrJoin, where E1 or E2 is parked; it may give up at any time. */
proctype Wait() {
	claimer;
	bool patient; /* its ctx never ends */
	atomic {
		if
		:: closed -> skip /* ErrClosed */
#ifdef FAULT_7
		:: !closed && place != free ->
#else
		:: !closed && place == parked ->
#endif
			e = entry;
			if
			:: patient = true
			:: patient = false
			fi;
			waiting[e] = waiting[e] | W1;
			accepted = accepted | W1;
			if
			:: e == E1 -> first = first | W1; owed++
			:: else
			fi
		:: else /* ErrUnknownKey, ErrDuplicateKey */
		fi
	}
	if
	:: accepted & W1 ->
		if
		:: woken
		:: !patient -> /* ctx ends */
			atomic {
				if
#ifdef FAULT_2
				:: true -> mine = W1; end = left; waiting[e] = waiting[e] & ~W1
#else
				:: waiting[e] & W1 ->
					assert(STALE || entry == e);
					leave(W1)
				:: else
#endif
				fi
			}
			finish();
			woken
		fi
	:: else
	fi
}

/* engine.close */
proctype Close() {
	claimer;
	closed = true;
	atomic {
		if
		:: place == parked -> claim(closing)
		:: else
		fi;
#ifndef FAULT_8
		if
		:: place == settling -> settle()
		:: else
		fi
#endif
	}
	finish()
}

/* WaitingList.Add of E2 */
proctype Add() {
	atomic {
		if
#ifndef FAULT_10
		:: closed -> skip /* ErrClosed */
		:: !closed && place == free ->
#else
		:: place == free ->
#endif
			place = parked;
			entry = E2;
			waiting[E2] = W2;
			accepted = accepted | W2
		:: else /* ErrDuplicateKey */
		fi
	}
}

init {
	atomic {
		if
		:: second = true
		:: second = false
		fi;
		if
		:: need = 1
		:: second -> need = 2
		fi;
		waiting[E1] = W0;
		accepted = W0;
		first = W0;
#ifdef FAULT_6
		owed = 1;
#else
		owed = 2;
#endif
		run Ack(1); run Ack(2); run Sweep(); run End(); run Wait(); run Close(); run Add()
	}
	_nr_pr == 1;
	assert(EMPTY || place == free);
	assert(ONCE || calls[W0] == 1);
	assert(ONCE || calls[W1] == (accepted & W1 -> 1 : 0));
	assert(ONCE || calls[W2] == (accepted & W2 -> 1 : 0));
	assert(SECOND || settled == (second -> 1 : 0));
	assert(FINAL || !second || final == counted)
}
