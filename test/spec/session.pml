/*
 * session.pml: requests that are each in several sessions.
 *
 * Abstracts Session.End, take, enterSessions, leaveSessions and waiter.endSession (session.go), and
 * what Add, batch.claimWaiter and shard.removeLocked do about them. A is added into sessions 0 and 1,
 * B into 1 and 0, and C into none; C stays. Both sessions end, one of them twice; A and B may be
 * answered. A session refers to the request itself, which knows whether it was claimed, and its
 * entry's slot; the last entry moves into a slot that becomes free.
 * Lock order: shard, then one session. Several threads at once: eight.
 *
 * Properties
 *   ONCE     A request that was accepted is called exactly once, one that was refused never.
 *   ORPHAN   Once all are back only C is parked: nothing lives on in a session that has ended.
 *   LEFT     When a request is called, or its Add has been refused, it is in no session.
 *   STALE    A session ends only what was added into it.
 *   HELD     Session.Len is the number of its requests.
 *   STUCK    Nobody waits for ever.
 *
 * Faults that must be found, each with the property that it breaks
 *   FAULT_1 STUCK    an Add holds its first session while it locks the second
 *   FAULT_2 ORPHAN   an Add asks whether the session has ended, and enters it under a second lock, unasked
 *   FAULT_3 STALE    End does not ask whether the request was claimed, and goes by its slot
 *   FAULT_4 LEFT     an Add that the second session refuses does not leave the first
 *   FAULT_5 LEFT     a claim takes the request out of one session only
 *   FAULT_6 ORPHAN   End takes what it holds before it marks the session as ended
 *   FAULT_7 STUCK    End holds the session while it locks the shard
 *   FAULT_8 STALE    an entry that moves to another slot is not told
 *   FAULT_9 HELD     a claim takes the request out of a session that End has already taken it out of
 *   FAULT_10 STALE   End asks whether the request was claimed before it locks the shard
 *   FAULT_11 ONCE    an Ack finds its entry, and claims it under a second lock, unasked
 */
#include "spec.h"

property ONCE, ORPHAN, LEFT, STALE, HELD;

#define A 0
#define B 1
#define C 2
#define none 3 /* as an entry */
#define gone 3 /* as a slot */

bool shard; /* the shard's mutex; it guards: */
byte slot[3] = none; /* the entry there */
byte live;           /* slots in use, the first ones */
byte at[2] = gone;   /* extra.slot */
bool waits[2];       /* waiter.of is not nil: parked, and not claimed */

bool session[2]; /* the mutexes of the sessions; each guards: */
bool ended[2];
byte held[2]; /* Session.Len */
bool in[4];   /* by session and request: the membership has a member */
#define membership(s, e) ((s) * 2 + (e))
#define inNone(e) (!in[membership(0, e)] && !in[membership(1, e)])

/* For the properties only. */
byte calls[2];
bool accepted[2];

/* A critical section of one session: one step, unless somebody holds it longer. */
#define locked(s) !session[s]

/* membership.enter */
inline enter(e, s) {
#ifdef FAULT_2
	atomic { locked(s) -> refused = ended[s] }
	if
	:: refused
	:: else -> atomic { locked(s) -> in[membership(s, e)] = true; held[s]++ }
	fi
#else
	atomic {
		locked(s) ->
		if
		:: ended[s] -> refused = true
		:: else -> in[membership(s, e)] = true; held[s]++
		fi;
#ifdef FAULT_1
		session[s] = true
#endif
	}
#endif
}

/* leaveSessions, for one: unless End has taken the request out. */
inline leave(e, s) {
	atomic {
		locked(s) ->
		if
#ifndef FAULT_9
		:: !in[membership(s, e)]
		:: else ->
#else
		:: true ->
#endif
			in[membership(s, e)] = false; held[s]--
		fi
	}
}

/* Claims the request of the entry in a slot, which leaves it. The shard is locked. */
inline claim(e, i) {
	leave(e, 0);
#ifndef FAULT_5
	leave(e, 1);
#endif
	atomic {
		waits[e] = false;
#ifndef FAULT_3
		at[e] = gone;
#endif
		live--;
		if
		:: i != live -> /* the last one moves */
			slot[i] = slot[live];
#ifndef FAULT_8
			if
			:: slot[i] != C -> at[slot[i]] = i
			:: else
			fi
#endif
		:: else
		fi;
		slot[live] = none
	}
}

inline call(e) {
	atomic {
		calls[e]++;
		assert(ONCE || accepted[e] && calls[e] == 1);
		assert(LEFT || inNone(e))
	}
}

/* WaitingList.Add with InSession: enters two sessions one by one. */
proctype Add(byte e, first, second) {
	bool refused;
	lock(shard);
	enter(e, first);
	if
	:: refused
	:: else ->
		enter(e, second);
#ifdef FAULT_1
		session[second] = false;
#endif
		if
#ifndef FAULT_4
		:: refused -> leave(e, first)
#endif
		:: else
		fi
	fi;
#ifdef FAULT_1
	session[first] = false;
#endif
	atomic {
		if
		:: refused -> assert(LEFT || inNone(e))
		:: else ->
			slot[live] = e;
			at[e] = live;
			waits[e] = true;
			live++;
			accepted[e] = true
		fi;
		unlock(shard)
	}
}

/* WaitingList.Add without a session, and without an extra */
proctype AddC() {
	atomic { !shard -> slot[live] = C; live++ }
}

/* WaitingList.Ack finds the entry by its key. */
proctype Ack(byte e) {
	byte i;
	bool found;
	lock(shard);
	atomic {
		do
		:: i < live && slot[i] != e -> i++
		:: else -> break
		od
	}
	found = i < live;
#ifdef FAULT_11
	unlock(shard);
	lock(shard);
#endif
	if
	:: found -> claim(e, i); unlock(shard); call(e)
	:: else -> unlock(shard)
	fi
}

/* Session.End */
proctype End(byte s) {
	byte e, i, found, ends; /* ends: what it has claimed, as bits */
	bool over, claimed;
#ifndef FAULT_6
	atomic { locked(s) -> over = ended[s]; ended[s] = true }
#endif
	do
	:: over -> break
	:: else ->
		atomic { /* take */
			locked(s) ->
			if
			:: in[membership(s, A)] -> e = A
			:: in[membership(s, B)] -> e = B
			:: else -> break
			fi;
			in[membership(s, e)] = false;
			held[s]--;
#ifdef FAULT_7
			session[s] = true
#endif
		}
		/* endSession */
#ifdef FAULT_10
		atomic { claimed = !waits[e]; i = at[e] }
#endif
		lock(shard);
#ifdef FAULT_7
		session[s] = false;
#endif
		atomic {
#ifndef FAULT_10
			claimed = !waits[e];
			i = at[e];
#endif
#ifdef FAULT_3
			claimed = i == gone || slot[i] == none;
#endif
			if
			:: claimed
			:: else ->
				found = slot[i];
				assert(STALE || found == e);
				ends = ends | (1 << e)
			fi
		}
		if
		:: claimed
		:: else -> claim(e, i)
		fi;
		atomic { claimed = false; e = 0; i = 0; found = 0; unlock(shard) }
	od;
#ifdef FAULT_6
	atomic { locked(s) -> ended[s] = true }
#endif
	if
	:: ends & 1 -> call(A)
	:: else
	fi;
	if
	:: ends & 2 -> call(B)
	:: else
	fi
}

init {
	atomic {
		run Add(A, 0, 1); run Add(B, 1, 0); run AddC(); run Ack(A); run Ack(B);
		run End(0); run End(0); run End(1)
	}
	_nr_pr == 1;
	assert(ORPHAN || live == 1 && slot[0] == C);
	assert(HELD || held[0] == 0 && held[1] == 0);
	assert(LEFT || inNone(A) && inNone(B));
	assert(ONCE || calls[A] == accepted[A] && calls[B] == accepted[B])
}
