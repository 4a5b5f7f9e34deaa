/*
 * peerdown.pml: PeerDown and PeerUp against Add, Ack and Nack.
 *
 * Models WaitingList.PeerDown, PeerUp, setDown, enter, createLocked and respond (waitlist.go), and rejectIfDown and
 * judgeLocked (response.go). The list has two shards and peers 1 and 2,
 * and the rule is one of both: it is unreachable when both refuse. Peer 1 goes down, up and down
 * again; peer 2 goes down; an Add parks in each shard; peer 2 nacks the first entry, peer 1
 * nacks the second, peer 2 acks it. The set of peers that are down is one immutable value,
 * read atomically and replaced by compare-and-swap. Several threads at once: seven.
 *
 * Properties
 *   ONCE     An entry that was accepted ends at most once, one that was refused never.
 *   SLIP     While nobody is in PeerDown or PeerUp, nothing is parked that the peers which are down
 *            and the nacks have decided: either its Add was refused, or the pass has seen it.
 *   NAME     After PeerUp has returned, and until the next PeerDown of that peer has begun, nothing
 *            ends and no Add is refused in its name.
 *   TALLY    The tally of an entry that became unreachable shows why.
 *   STATE    While nobody is in PeerDown or PeerUp, who is down is as the last calls said.
 *   OWN      The nack of a peer outlasts its PeerUp.
 *
 * Faults
 *   FAULT_1 SLIP     PeerDown passes over the shards before it publishes the set
 *   FAULT_2 SLIP     an Add reads the set before it locks the shard
 *   FAULT_3 NAME     PeerUp returns without the barrier
 *   FAULT_4 STATE    setDown stores the set without a compare-and-swap
 *   FAULT_5 SLIP     a Nack decides without looking at the set
 *   FAULT_6 NAME     PeerDown's pass uses the set that it has published, not the one of now
 *   FAULT_7 NAME     a Nack reads the set before it locks the shard
 *   FAULT_8 SLIP     PeerUp forgets the other peers, too
 *   FAULT_9 OWN      PeerUp takes back the peer's own nack
 *   FAULT_10 ONCE    the pass does not ask whether the entry is still parked
 *   FAULT_11 TALLY   the tally reads the set again, after the verdict
 */
#include "spec.h"

property ONCE, SLIP, NAME, TALLY, STATE, OWN;

#define BOTH 3 /* peers are bits */

byte down;  /* the set; atomic */

/* The shards, with one entry each. */
bool shard[2]; /* their mutexes */
bool parked[2];
byte nacked[2];

/* For the properties only. */
bool accepted[2];
byte ends[2];
byte busy;  /* calls of PeerDown and PeerUp that are not back */
byte begun; /* peers whose PeerDown has begun, and whose next PeerUp has not returned */
byte said;  /* peers that are down by what the calls said */
byte nacks; /* entries whose nack has counted */

#define slipped(i) (!shard[i] && parked[i] && (nacked[i] | said) == BOTH)

inline check() {
	if
	:: busy == 0 ->
		assert(SLIP || !slipped(0) && !slipped(1));
		assert(STATE || down == said)
	:: else
	fi
}

/* Ends an entry, or refuses it, if those who are down and the nacks decide. The shard is locked. */
inline judgeLocked(i, set) {
	if
	:: (nacked[i] | set) == BOTH ->
		parked[i] = false;
		ends[i]++;
		assert(NAME || (nacked[i] | begun) == BOTH);
		assert(ONCE || accepted[i] && ends[i] == 1);
#if fault(11)
		assert(TALLY || (nacked[i] | down) == BOTH)
#else
		assert(TALLY || (nacked[i] | set) == BOTH)
#endif
	:: else
	fi
}

/* Unlocks the shard, as the end of an atomic step. */
inline release(i) { unlock(shard[i]); check() }

/* WaitingList.Add */
proctype Add(byte i) {
	byte set;
#if fault(2)
	set = down;
	lock(shard[i]);
#else
	lock(shard[i]);
	set = down;
#endif
	atomic {
		if
		:: set == BOTH -> assert(NAME || begun == BOTH) /* ErrUnreachable */
		:: else -> parked[i] = true; accepted[i] = true
		fi;
		release(i)
	}
}

/* WaitingList.Ack, which decides; it need not look at the set. */
proctype Ack(byte i) {
	atomic {
		!shard[i] ->
		if
		:: parked[i] -> parked[i] = false; ends[i]++; assert(ONCE || accepted[i] && ends[i] == 1)
		:: else
		fi
	}
}

/* WaitingList.Nack */
proctype Nack(byte i, peer) {
	byte set;
#if fault(7)
	set = down;
	lock(shard[i]);
#elif fault(5)
	lock(shard[i]);
#else
	lock(shard[i]);
	set = down;
#endif
	atomic {
		if
		:: parked[i] ->
			nacked[i] = nacked[i] | peer;
			nacks = nacks | (1 << i);
			judgeLocked(i, set)
		:: else
		fi;
		release(i)
	}
}

/* Replaces the set by one with some peers more and some less. */
inline setDown(with, without) {
	do
	:: was = down;
		atomic {
			if
			:: down == was || fault(4) ->
				said = (said | with) & ~without;
				now = (fault(8) && without -> 0 : (was | with) & ~without);
				down = now; was = 0;
				break
			:: else
			fi
		}
	od
}

inline pass(peer) {
	n = 0;
	do
	:: n < 2 ->
		lock(shard[n]);
#if !fault(6) && !fault(1)
		now = down;
#endif
		if
		:: now & peer ->
#if !fault(6) && !fault(1)
			now = down; /* judgeLocked */
#endif
			atomic {
				if
#if fault(10)
				:: accepted[n] -> judgeLocked(n, now)
#else
				:: parked[n] && !(nacked[n] & peer) -> judgeLocked(n, now)
#endif
				:: else
				fi;
				release(n)
			}
		:: else -> atomic { release(n) } /* PeerUp was called meanwhile */
		fi;
		n++
	:: else -> break
	od
}

inline PeerDown(peer) {
	atomic { busy++; begun = begun | peer }
#if fault(1)
	now = down | peer;
	pass(peer);
	setDown(peer, 0);
#else
	setDown(peer, 0);
	pass(peer);
#endif
	atomic { busy--; n = 0; was = 0; now = 0; check() }
}

inline PeerUp(peer) {
	busy++;
	setDown(0, peer);
	n = 0;
#if !fault(3)
	do
	:: n < 2 -> atomic {
			!shard[n];
#if fault(9)
			nacked[n] = nacked[n] & ~peer;
#endif
			n++
		}
	:: else -> break
	od;
#endif
	atomic { busy--; begun = begun & ~peer; n = 0; was = 0; now = 0; check() }
}

proctype One() {
	byte n, was, now;
	PeerDown(1);
	PeerUp(1);
	PeerDown(1)
}

proctype Two() {
	byte n, was, now;
	PeerDown(2)
}

init {
	atomic {
		run One(); run Two(); run Add(0); run Add(1); run Nack(0, 2); run Nack(1, 1); run Ack(1)
	}
	_nr_pr == 1;
	assert(ONCE || ends[0] == accepted[0] && ends[1] == accepted[1]);
	assert(OWN || !(nacks & 1) || nacked[0] == 2);
	assert(OWN || !(nacks & 2) || nacked[1] == 1)
}
