/*
 * session.pml: sessions, and the recycling of waiters.
 *
 * Models Session.End and take, membership.enter and leave (session.go), enterSessionsLocked and claimLocked (lifecycle.go), and
 * shard.leave and leaveSessions (waiter.go). One request is in sessions 0 and 1. A second is in session 1 only, and
 * reuses the first one's waiter if that has been recycled. One session ends, or both, or one twice; either request may be acked.
 *
 * Properties
 *   ONCE     An admitted request ends at most once, and a rejected one never.
 *   OUTLIVE  No request stays parked in a session that has ended.
 *   OWN      A session ends only its own requests.
 *   PINNED   No waiter is recycled while a Session.End points to it.
 *   LEN      A session holds, and counts, exactly its parked requests.
 *   BARRIER  When any End returns, no request is parked in its session.
 *   STUCK    No deadlock.
 *
 * Faults
 *   FAULT_1 OUTLIVE  enter does not check ended again under the session's lock
 *   FAULT_2 OUTLIVE  End sets ended last
 *   FAULT_3 OWN      claimLocked recycles a pinned waiter
 *   FAULT_4 PINNED   only the last session can pin a waiter
 *   FAULT_5 ONCE     shard.leave does not check that the waiter is still linked
 *   FAULT_6 LEN      a rejected request stays in the sessions that it has entered
 *   FAULT_7 LEN      membership.leave unlinks what take has unlinked
 *   FAULT_8 STUCK    End holds the session's lock while it locks the shard
 *   FAULT_9 BARRIER  a second End does not wait for the first
 */
#include "spec.h"

property ONCE, OUTLIVE, OWN, PINNED, LEN, BARRIER;

bool shard;

/* By waiter. It is in the sessions from first up to 1. */
byte first[2];
bool linked[2], pinned[2], pooled[2];

/* By session. Its critical sections are single steps, so only fault 8 holds mu between steps. */
bool mu[2], ended[2], claimed[2];
byte members[2], length[2];

byte held[2]; /* for the properties: how many Ends point to a waiter */

#define member(s, w) (members[s] >> w & 1)
#define parkedIn(s, w) (linked[w] && first[w] <= s)

inline unlinkLocked(s) { members[s] = members[s] & ~(1 << w); length[s]-- }

inline leaveSessions() {
	for (i : first[w] .. 1) {
		atomic {
			!mu[i];
			pinned[w] = pinned[w] && !fault(4) || !member(i, w);
			when(member(i, w) || fault(7), unlinkLocked(i))
		}
	}
}

/* entry.unlink, then claimLocked. A Wait recycles its waiter later, in finishWait, on the same condition. */
inline claimLocked() {
	assert(ONCE || linked[w]);
	linked[w] = false;
	leaveSessions();
	if
	:: !pinned[w] || fault(3) ->
		atomic { assert(PINNED || held[w] == 0); pinned[w] = false; pooled[w] = true }
	:: else
	fi
}

proctype Add(byte from) {
	byte w, i;
	atomic { w = (from == 0 || pooled[0] -> 0 : 1); first[w] = from } /* prepare */
	lock(shard);
	if
	:: ended[from] || ended[1] /* admitLocked */
	:: else ->
		i = from;
		do /* enterSessionsLocked */
		:: atomic { i < 2 && !mu[i] && (!ended[i] || fault(1)) -> members[i] = members[i] | 1 << w; length[i]++; i++ }
		:: i < 2 && !mu[i] && ended[i] && !fault(1) ->
			omit(6, leaveSessions());
			break
		:: i == 2 ->
			linked[w] = true;
			break
		od
	fi;
	unlock(shard)
}

proctype Ack(byte w) {
	byte i;
	lock(shard);
	when(linked[w], claimLocked());
	unlock(shard)
}

proctype End(byte me) {
	byte w, i;
	ended[me] = !fault(2);
	do
	:: atomic { members[me] -> /* take */
			if :: member(me, 0) -> w = 0 :: member(me, 1) -> w = 1 fi;
			unlinkLocked(me); held[w]++; mu[me] = fault(8)
		}
		atomic { lock(shard); mu[me] = false } /* endSession */
		if
		:: linked[w] || fault(5) ->
			assert(OWN || first[w] <= me);
			claimLocked()
		:: else
		fi;
		atomic { held[w]--; unlock(shard) }
	:: !members[me] -> break
	od;
	plant(2, ended[me] = true);
	claimed[me] = true
}

/* A later End, followed by a call that locks the shard, such as Advance. */
proctype EndAgain(byte me) {
	claimed[me] || ended[me] && fault(9);
	atomic { !shard; assert(BARRIER || !parkedIn(me, 0) && !parkedIn(me, 1)) }
}

init {
	byte s;
	atomic {
		run Add(0); run Add(1); run Ack(0); run Ack(1);
		if :: run End(0) :: run End(1) :: run End(0); run End(1) :: run End(1); run EndAgain(1) fi
	}
	_nr_pr == 1;
	for (s : 0 .. 1) {
		assert(OUTLIVE || !ended[s] || !parkedIn(s, 0) && !parkedIn(s, 1));
		assert(LEN || member(s, 0) == parkedIn(s, 0) && member(s, 1) == parkedIn(s, 1));
		assert(LEN || length[s] == member(s, 0) + member(s, 1))
	}
}
