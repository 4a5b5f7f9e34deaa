/*
 * claim.pml: the life of an entry.
 *
 * Models lifecycle.go, respond (waitlist.go), judgeLocked (response.go), shard.leave and endByID (waiter.go), expireLocked
 * (expiry.go), and batch.finish (dispatch.go).
 *
 * There is one key, a majority of three, and three requests. Each request parks, joins or gets a retained outcome.
 * Any entry may have Retain, and the first may have OnSettled. Three goroutines perform any operations in any order:
 * one step under the shard's lock, and then the steps of the batch. Peers are interchangeable, so responses are counts.
 *
 * Properties
 *   ONCE      Each admitted request is delivered exactly once.
 *   STALE     A reference to an entry that is gone changes nothing.
 *   LEAVE     A request that leaves ends no other, and no entry with Retain.
 *   CLASSES   Nacks end an entry exactly when one is Fatal, one class defeats the quorum, or all have responded.
 *   FINAL     An entry ends once.
 *   SETTLED   OnSettled runs exactly once, after the entry has settled and its callbacks have returned.
 *   RETRY     Only a success is retained.
 *   EXPIRES   A retained outcome gets a deadline, whether retention.start or settleLocked comes first.
 *   CAPACITY  Capacity in use is Parked + Settling + Retained.
 *   CLOSED    A closing list retains nothing, and Close leaves nothing.
 *
 * Faults
 *   FAULT_1 ONCE       leave does not check that the waiter is still linked
 *   FAULT_2 STALE      a failed send ends by key instead of by id
 *   FAULT_3 STALE      retention.start does not check that the entry exists
 *   FAULT_4 LEAVE      the last waiter ends an entry with Retain
 *   FAULT_5 LEAVE      any waiter that leaves ends the entry
 *   FAULT_6 CLASSES    nacks of different classes add up
 *   FAULT_7 CLASSES    an ack never ends an entry as unreachable
 *   FAULT_8 FINAL      a Fatal nack ends a settling entry
 *   FAULT_9 SETTLED    settleLocked does not wait for callbacks
 *   FAULT_10 SETTLED   countReturned does not run OnSettled
 *   FAULT_11 RETRY     lingerLocked retains a failure
 *   FAULT_12 EXPIRES   retention.start does not set the deadline of a retained outcome
 *   FAULT_13 EXPIRES   settleLocked ignores retention.until
 *   FAULT_14 CAPACITY  joining an abandoned entry takes capacity
 *   FAULT_15 CLOSED    settleLocked retains in a closed shard
 *   FAULT_16 CLOSED    rejectNew keeps retained outcomes
 */
#include "spec.h"

property ONCE, STALE, LEAVE, CLASSES, FINAL, SETTLED, RETRY, EXPIRES, CAPACITY, CLOSED;

mtype = { none, attended, abandoned, settling, retained, success, failure, left, aborted, ack, outage, conflict, fatal };

/* Guarded by the shard's lock. Sets of requests are bits; an entry's id is the request that created it. */
mtype state = none;
byte id, waiters, inUse;
byte acks, outages, conflicts, fatals;
bool retain, untilSet, deadline; /* whether each is set */
bool settlement, succeeded, closed;

short pending; /* settlement.pending; atomic */

/* For the properties. */
byte admitted, delivered, running, busy, settledCalls;
bool wantsSettled;

#define size(set) ((set & 1) + (set >> 1 & 1) + (set >> 2 & 1))
#define parked (state == attended || state == abandoned)
#define allResponded (acks + outages + conflicts + fatals == 3)
#define hopeless (fatals > 0 || outages > 1 || conflicts > 1 || allResponded && acks < 2)

inline claimLocked(set) {
	calls = set;
	counted = settlement;
	when(counted, pending = pending + size(calls); running = running | calls);
	waiters = waiters & ~calls
}

inline removeLocked() {
	inUse--; state = none; id = 0; acks = 0; outages = 0; conflicts = 0; fatals = 0;
	retain = false; untilSet = false; deadline = false; succeeded = false
}

inline settleLocked() {
	when(settlement, settlement = false; pending--; settledCall = pending < 0 || fault(9));
	if
	:: !retain || closed && !fault(15) ->
		removeLocked()
	:: else ->
		state = retained; deadline = untilSet && !fault(13)
	fi
}

/* With lingerLocked. Without OnSettled and Retain this comes to removeLocked. */
inline endLocked() {
	assert(FINAL || parked);
	assert(LEAVE || verdict != left || size(waiters) == 1 && !retain);
	when(waiters, inUse = inUse - size(waiters) + 1);
	claimLocked(waiters);
	state = settling;
	succeeded = verdict == success;
	retain = retain && (succeeded || fault(11));
	when(retain, retention = id);
	settle = !settlement || verdict == aborted || allResponded
}

inline judgeLocked(latest) {
	if
	:: state == settling && !(fault(8) && latest == fatal) ->
		settle = allResponded
	:: else ->
		if
		:: latest == fatal ->
			verdict = failure
		:: acks > 1 ->
			verdict = success
		:: (latest != ack || conflicts > 0 && allResponded && !fault(7)) && outages + conflicts > 1 ->
			when(outages > 1 || conflicts > 1 || allResponded || fault(6), verdict = failure)
		:: else
		fi;
		assert(CLASSES || (verdict == failure) == hopeless)
	fi
}

inline respond() {
	if
	:: acks++; r = ack
	:: conflicts > 0 -> conflicts--; acks++; r = ack
	:: outages++; r = outage
	:: conflicts++; r = conflict
	:: fatals++; r = fatal
	fi;
	judgeLocked(r)
}

/* WaitingList.enter */
inline enter() {
	r = admitted + 1;
	admitted = admitted | r;
	if
	:: state == none -> /* parkLocked */
		state = attended; id = r; waiters = r; inUse++;
		if :: retain = true :: skip fi;
		if :: r == 1 -> settlement = true; pending = 0; wantsSettled = true :: skip fi
	:: parked -> /* joinLocked */
		when(state == attended || fault(14), inUse++);
		state = attended; waiters = waiters | r
	:: else -> /* completeAndUnlock */
		assert(RETRY || succeeded);
		calls = r
	fi
}

/* shard.leave, for a ctx or a session. */
inline leave() {
	if :: r = 1 :: r = 2 :: r = 4 fi;
	if
	:: r & (fault(1) -> admitted : waiters) ->
		if
		:: waiters != r && !fault(5) ->
			inUse--; claimLocked(r)
		:: waiters == r && retain && !fault(4) ->
			state = abandoned; claimLocked(r)
		:: else ->
			verdict = left
		fi
	:: else
	fi
}

inline retentionStart() {
	if
	:: id == retention || fault(3) ->
		assert(STALE || succeeded);
		untilSet = true;
		when(state == retained && !fault(12), deadline = true)
	:: else
	fi;
	retention = 0
}

active [3] proctype Goroutine() {
	byte calls, retention, r; /* the batch */
	bool counted, settledCall, settle;
	mtype verdict;
end:
	do
	:: atomic {
			if
			:: !closed && admitted < 7 && (state != settling || retain) -> enter()
			:: parked || state == settling -> respond()
			:: state == attended -> leave()
			:: parked -> verdict = success /* Complete */
			:: parked -> verdict = failure /* Fail, expireLocked */
			:: parked && (id == 1 || fault(2)) -> /* endByID, for the first request's send */
				assert(STALE || id == 1); verdict = failure
			:: state == settling -> settle = true /* expireLocked, endAll */
			:: state == retained && deadline -> removeLocked() /* expireLocked */
			:: !closed -> /* rejectNew */
				closed = true;
				when(state == retained && !fault(16), removeLocked())
			:: closed && parked -> verdict = aborted /* endAll */
			fi;
			when(verdict, endLocked());
			when(settle, settleLocked());
			assert(CAPACITY || inUse == size(waiters) + (state != none && state != attended));
			assert(CLOSED || !(closed && state == retained) && (verdict != aborted || state == none));
			verdict = 0; settle = false; r = 0; busy++
		}
		do /* batch.finish */
		:: atomic { retention -> retentionStart() }
		:: atomic { !retention && calls -> /* the callback, countReturned */
				r = calls & ~(calls - 1);
				assert(ONCE || !(delivered & r));
				delivered = delivered | r; running = running & ~r; calls = calls & ~r; r = 0;
				when(counted, pending--; settledCall = pending < 0 && !fault(10))
			}
		:: atomic { !retention && !calls ->
				if
				:: settledCall ->
					settledCalls++;
					assert(SETTLED || settledCalls == 1 && !running && !settlement)
				:: else
				fi;
				settledCall = false; counted = false; busy--;
				assert(ONCE || busy || admitted == (delivered ^ waiters));
				assert(SETTLED || busy || settlement || settledCalls == wantsSettled);
				assert(EXPIRES || busy || state != retained || deadline);
				break
			}
		od
	od
}
