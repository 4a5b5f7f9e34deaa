/*
 * tracker.pml: closing a bucket of peers' results, against requests and a reader.
 *
 * Models Tracker.Advance, closeBucket and Read (internal/window/tracker.go), their call in
 * WaitingList.enter (waitlist.go), and the sum over the shards (peers.go). The list has two shards.
 * Three requests arrive, each in one of two periods, while one reader reads twice.
 *
 * Properties
 *   STUCK    Every call returns.
 *   ONCE     At most one request closes a bucket in each period.
 *   GROW     No sum is below the totals of the history, which would look like a reset of the peer.
 *   WHOLE    A reading has every request that was counted before it began.
 *   PURE     Only requests change the history.
 *
 * Faults
 *   FAULT_1 STUCK    a request calls Advance under its shard's lock
 *   FAULT_2 ONCE     closeBucket stores next without a compare-and-swap
 *   FAULT_3 GROW     closeBucket sums before it takes the tracker's lock
 *   FAULT_4 WHOLE    Read leaves out the open bucket
 *   FAULT_5 PURE     Read updates the history instead of a copy
 */
#include "spec.h"

property ONCE, GROW, WHOLE, PURE;

byte next;    /* the first period in which the open bucket has ended; atomic */
bool mu;      /* the tracker's mutex */
byte history; /* the totals at the end of the closed buckets */

bool shard[2]; /* their mutexes */
byte count[2];

/* For the properties only. */
byte closes[2]; /* by period */
byte written;   /* the history as requests have left it */

inline sum() {
	atomic { !shard[0] -> total = count[0] }
	atomic { !shard[1] -> total = total + count[1] }
}

inline Advance() {
	seen = next;
	atomic {
		if
		:: now >= seen && (next == seen || fault(2)) ->
			next = now + 1; won = true;
			closes[now]++;
			assert(ONCE || closes[now] == 1)
		:: else
		fi
	}
	if
	:: won ->
#if fault(3)
		sum();
		lock(mu);
#else
		lock(mu);
		sum();
#endif
		atomic {
			assert(GROW || total >= history);
			history = total; written = total;
			unlock(mu)
		}
	:: else
	fi
}

proctype Request(byte i) {
	byte now, seen, total;
	bool won;
	select (now : 0 .. 1);
#if fault(1)
	lock(shard[i]);
	Advance();
#else
	Advance();
	lock(shard[i]);
#endif
	atomic { count[i]++; unlock(shard[i]) }
}

inline Read() {
	before = count[0] + count[1];
	lock(mu);
#if fault(4)
	total = history;
#else
	sum();
#endif
	atomic {
		assert(GROW || total >= history);
		assert(WHOLE || total >= before);
#if fault(5)
		history = total;
#endif
		assert(PURE || history == written);
		unlock(mu)
	}
}

proctype Reader() {
	byte before, total;
	Read();
	Read()
}

init {
	atomic { run Request(0); run Request(0); run Request(1); run Reader() }
}
