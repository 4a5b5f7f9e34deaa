/*
 * arming.pml: the sweeper's timer.
 *
 * Models Timer.Arm, armEarlier, setSourceLocked, BeginTimedSweep, BeginManualSweep and Backoff
 * (internal/timer), and engine.fire, sweepNow, sweep, shard.sweep, expectLocked and
 * setDeadlineLocked (expiry.go).
 *
 * Two Adds park, in one shard or in two, with
 * deadlines in any order; Extend moves the deadline of one, forward or back; Ack ends it;
 * somebody calls Sweep by hand; the timer fires on goroutines of its own, of which two may be at
 * work. Once it may fire early, and once without having been armed. The clock moves, also between a
 * reading and the arming. One call of the clock may panic: before it arms, after it has armed, or
 * after it has called the timer off. At the end, when all are back, one more entry is parked, and
 * the clock goes on to its end. Several threads at once: six.
 *
 * In two scenes the clock is a FakeClock. An Add then arms under the lock of its shard, before
 * the entry can be seen, and the clock is read and its timer armed in one step. Extend, a join and
 * a sweep also arm a FakeClock under that lock, which is not modeled.
 *
 * A sweep reads without a lock from when on something in a shard may be due, and passes over
 * shards that cannot change what it does. It unlocks a shard after each entry that it has ended.
 *
 * Properties
 *   ARMED    Whenever all calls are back, the timer waits, for no later than the earliest deadline
 *            or, if that is later, the floor, or until when it rests. (After a panic: from the next
 *            arming on.)
 *   EXPIRED  When the clock has come to its end every entry has expired, also one whose Add was
 *            cut short by the panic.
 *   EARLY    No entry expires before its deadline.
 *   FLOOR    The floor never lies further ahead than the interval: what is added while the timer
 *            rests does not wait for that.
 *   SEEN     On a FakeClock, ARMED holds for each entry from the moment at which it can be seen,
 *            except while the timer fires.
 *   STUCK    Nobody waits for ever.
 *
 * Faults
 *   FAULT_1 ARMED    an Add arms before it parks
 *   FAULT_2 ARMED    a sweep by the timer resets armed after it has looked at the shards
 *   FAULT_3 FLOOR    the timer rests by a later floor
 *   FAULT_4 ARMED    armEarlier does not look at armed again under mu
 *   FAULT_5 EXPIRED  a panic of the clock leaves armed as if the timer had been armed
 *   FAULT_6 ARMED    the clock is not read again after the arming
 *   FAULT_7 ARMED    Extend does not arm
 *   FAULT_8 ARMED    a sweep does not arm for what it has left
 *   FAULT_9 ARMED    the clock is read again after the arming, but only once
 *   FAULT_10 ARMED   the arming after a panic of the clock is for its own deadline alone
 *   FAULT_11 EARLY   a sweep by the timer takes what it was armed for as the time
 *   FAULT_12 STUCK   a panic of the clock leaves mu locked
 *   FAULT_13 ARMED   an Add arms before it lowers soonest
 *   FAULT_14 ARMED   a sweep raises soonest after it has unlocked the shard
 *   FAULT_15 ARMED   the end of an entry raises soonest, whatever else is in the shard
 *   FAULT_16 ARMED   a sweep passes over every shard in which nothing is due
 *   FAULT_17 ARMED   Extend does not lower soonest
 *   FAULT_18 SEEN    an Add arms a FakeClock only after it has unlocked the shard
 *   FAULT_19 SEEN    armed is stored before the timer is armed
 *   FAULT_20 SEEN    a FakeClock is read and armed in two steps, like any other clock
 */
#include "spec.h"

property ARMED, EXPIRED, EARLY, FLOOR, SEEN;

#define never 15
#define none 0  /* as a deadline: nothing is parked */
#define last 14 /* the clock's end, beyond every deadline and floor */
#define PAUSE 0 /* Options.SweepInterval */

#define max(a, b) ((a) > (b) -> (a) : (b))
#define min(a, b) ((a) < (b) -> (a) : (b))

/* Atomics: written under mu, read without it. */
byte armed = never, floor = 0;

bool mu; /* guards: */
byte missed = never; /* the deadline for which the clock panicked */
byte swept;          /* the reading of the latest sweep of the timer */
bit idle;            /* it was not the first by that reading, came too early, and found nothing */

/* Two shards with two entries each: their deadlines. */
byte parked[4];

/* For each shard: no entry is due before it. Written under the shard's lock, read without it. A
 * critical section of a shard writes it once, and nothing else that is read without the lock, so
 * the section is one step. */
byte soonest[2] = never;
bool locked[2]; /* by an Add that arms a FakeClock, whose critical section has several steps */

/* The clock. Each of its methods is one atomic step. */
byte now;
bool waits;         /* the timer has a call that waits */
byte due;           /* for when */
bool fake;   /* it is a FakeClock */
bool early;  /* the timer may fire early, once */
bool stray;  /* it may fire without having been armed, once */
bool faulty; /* AfterFunc or Reset may panic, once */

/* For the properties only. */
byte rests;  /* until when the timer rests */
byte firing; /* goroutines at work for the timer */
byte busy;  /* calls that are not back */
bool mayBeLate;  /* the clock has panicked, and nobody has armed since */
bool over;

#define armedFor(d) (d == none || waits && due <= max(max(max(d, floor), rests), now))
#define armedForAll (armedFor(parked[0]) && armedFor(parked[1]) && armedFor(parked[2]) && armedFor(parked[3]))

inline back() {
	atomic {
		busy--;
		if
		:: busy == 0 ->
			assert(ARMED || mayBeLate || armedForAll)
		:: else
		fi
	}
}

/* Timer.Arm: two loads, and mostly no more. */
inline Arm(d) {
	at = floor;
	if
	:: max(d, at) < armed -> armEarlier(d)
	:: else -> at = 0; d = 0
	fi
}

#if fault(9)
#define armer byte at, read, d, readings
#define secondReading readings > 0
#define readAgain read = now; readings++
#else
#define armer byte at, read, d
#define secondReading false
#define readAgain read = now
#endif
#define sweeper armer, n, first; bool found, soon

inline endArming() { missed = never; mayBeLate = false; armed = at; unlock(mu) }

inline armEarlier(d) {
	atomic {
#if fault(10)
		!mu -> at = max(d, floor);
#else
		!mu -> d = min(missed, d);
		at = max(d, floor);
#endif
		if
#if !fault(4)
		:: at >= armed -> at = none
		:: else ->
#else
		:: true ->
#endif
			mu = true; plant(19, armed = at)
		fi
	}
	if
	:: at == none
	:: at != none && fake && !fault(20) ->
		atomic { waits = true; due = max(at, now) } /* SetAlarm */
		atomic { endArming() }
	:: else ->
		read = now; /* setSourceLocked */
		do
		:: atomic { /* AfterFunc or Reset */
				if
				:: faulty -> faulty = false; mayBeLate = true; missed = d;
					if
					:: true
					:: waits = true; due = now + (at > read -> at - read : 0)
					:: waits = false
					fi;
					armed = (fault(5) -> at : never); /* so that the next call arms */
#if !fault(12)
					unlock(mu);
#endif
					break
				:: true ->
					waits = true; due = now + (at > read -> at - read : 0);
#if fault(6)
					endArming(); break
#else
					if
					:: at <= read -> endArming(); break
					:: else
					fi
#endif
				fi
			}
			atomic { /* a fake clock may have been moved between the reading and the arming */
				if
				:: read == now || secondReading -> endArming(); break
				:: else -> readAgain
				fi
			}
		od
	fi;
#if fault(9)
	readings = 0;
#endif
	atomic { at = 0; read = 0; d = 0 }
}

#define isDue(i) (parked[i] != none && parked[i] <= read)
#define dueAt(i) (parked[i] == none -> never : parked[i])

inline expire(i) {
	assert(EARLY || parked[i] <= now);
	parked[i] = none; found = true
}

inline shardSweep() {
	do
	:: atomic { !locked[n] && isDue(2 * n) -> expire(2 * n) }
	:: atomic { !locked[n] && !isDue(2 * n) && isDue(2 * n + 1) -> expire(2 * n + 1) }
	:: atomic { !locked[n] && !isDue(2 * n) && !isDue(2 * n + 1) ->
			first = min(dueAt(2 * n), dueAt(2 * n + 1));
			d = min(d, first);
#if !fault(14)
			soonest[n] = first; first = 0; n++;
			break
#endif
		}
#if fault(14)
		soonest[n] = first; first = 0; n++;
		break
#endif
	od
}

/* Timer.Backoff: twice as long each time in the code, two steps here. */
inline Backoff() {
	atomic {
		!mu -> idle = soon && !found && read == swept;
		swept = read;
		if
		:: idle -> rests = read + 2; d = max(d, rests)
		:: else
		fi;
#if fault(3)
		floor = max(floor, rests);
#endif
		assert(FLOOR || floor <= now + PAUSE)
	}
}

/* engine.fire if fired, else engine.sweepNow. */
inline sweep(fired) {
#if fault(11)
	read = (fired && armed != never -> armed : now);
#else
	read = now;
#endif
	atomic { /* BeginTimedSweep or BeginManualSweep */
		lock(mu);
		at = read + PAUSE;
		soon = fired && read < armed;
#if !fault(2)
		if
		:: fired -> armed = never
		:: else
		fi
#endif
	}
	atomic { floor = max(floor, at); at = 0; unlock(mu) }
	d = never;
	do
#if fault(16)
	:: atomic { n < 2 && soonest[n] > read -> n++ }
	:: n < 2 && soonest[n] <= read -> shardSweep()
#else
	:: atomic { n < 2 && soonest[n] >= d -> n++ }
	:: n < 2 && soonest[n] < d -> shardSweep()
#endif
	:: n == 2 -> n = 0; break
	od;
	if
	:: fired -> Backoff()
	:: else
	fi;
	read = 0; found = false; soon = false;
#if fault(2)
	atomic {
		lock(mu);
		if
		:: fired -> armed = never
		:: else
		fi;
		unlock(mu)
	}
#endif
#if !fault(8)
	Arm(d);
#endif
	d = 0
}

inline expectLocked(i, due) { soonest[i / 2] = min(soonest[i / 2], due) }

inline chooseTimeout() {
	if
	:: d = now + 1
	:: d = now + 2
	fi
}

/* WaitingList.Add */
proctype Add(byte i) {
	armer;
	byte parks;
	atomic { busy++; chooseTimeout() }
#if fault(1)
	parks = d;
	Arm(d);
	atomic { parked[i] = parks; expectLocked(i, parks) }
#elif fault(13)
	parks = d;
	parked[i] = d;
	Arm(d);
	expectLocked(i, parks);
#else
	if
	:: fake && !fault(18) ->
		atomic { lock(locked[i / 2]); expectLocked(i, d); parks = d }
		Arm(d);
		atomic { parked[i] = parks; d = parks; parks = 0; unlock(locked[i / 2]) }
	:: else -> atomic { parked[i] = d; expectLocked(i, d) }
	fi;
	Arm(d);
#endif
	back()
}

/* WaitingList.Extend */
proctype Extend(byte i) {
	armer;
	atomic { busy++; chooseTimeout() }
	if
	:: atomic { parked[i] != none -> parked[i] = d;
#if !fault(17)
			expectLocked(i, d)
#endif
		}
#if !fault(7)
		Arm(d)
#endif
	:: else
	fi;
	back()
}

/* WaitingList.Ack: the answer that decides. It leaves soonest to the next sweep. */
proctype Ack() {
	if
	:: atomic { parked[0] != none -> parked[0] = none;
#if fault(15)
			soonest[0] = never
#endif
		}
	:: else
	fi
}

/* engine.sweepNow */
proctype Sweep() {
	sweeper;
	busy++;
	sweep(false);
	back()
}

/* engine.fire, on a goroutine of the timer; the second is used only while the first is at work. */
proctype Fire(byte me) {
	sweeper;
	do
	:: atomic { (waits && (now >= due || early) || stray) && firing >= me ->
			if
			:: waits && (now >= due || early) -> early = early && now >= due; waits = false
			:: stray -> stray = false
			fi;
			firing++;
			busy++
		}
		sweep(true);
		firing--;
		back()
	:: over -> break
	od
}

/* A test that looks at the list, at any moment. */
proctype Look() { assert(SEEN || firing > 0 || armedForAll) }

proctype Tick(byte end) {
	do
	:: now < end -> now++
	:: break
	od
}

init {
	armer;
	bool two;
	atomic {
		run Fire(0);
		if
		:: FAULT < 18 -> /* the later faults need a FakeClock, and are found sooner this way */
			if /* one scene of these */
			:: run Add(0); run Add(1); run Ack(); run Tick(1)
			:: run Add(0); run Add(2); run Extend(2); run Tick(1)
			:: faulty = true; run Add(0); run Add(2); run Tick(2)
			:: early = true; two = true; run Fire(1); run Add(0); run Extend(0); run Tick(1)
			:: faulty = true; two = true; run Fire(1); run Add(0); run Add(1); run Tick(1)
			:: stray = true; two = true; run Fire(1); run Add(0); run Sweep(); run Tick(1)
			:: run Add(0); run Add(2); run Sweep(); run Tick(1)
			fi
		:: fake = true; run Add(0); run Add(1); run Look(); run Tick(1)
		:: fake = true; run Add(0); run Add(2); run Look(); run Tick(2)
		fi
	}
	atomic { _nr_pr == 2 + two && busy == 0 -> busy++; faulty = false; d = now + 1; parked[3] = d; expectLocked(3, d) }
	Arm(d);
	back();
	atomic { busy == 0 -> early = false; stray = false; now = last }
	atomic {
		busy == 0 && !(waits && now >= due) ->
		over = true;
		assert(EXPIRED || parked[0] == none && parked[1] == none && parked[2] == none && parked[3] == none)
	}
}
