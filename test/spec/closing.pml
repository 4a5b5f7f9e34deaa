/*
 * closing.pml: how a list comes to its end.
 *
 * Abstracts engine.takeNoMore, shardDrained, checkDone and close (shutdown.go), back (call.go),
 * disarmLocked, fire, beginSweep, startWork, endWork (expiry.go), drainer.passOn (drain.go) and settlement.release. The
 * list has two shards. An Add parks in each, arms the timer and is answered. The first entry has
 * OnSettled, and its callback may call Close; the second one's callback is left to a goroutine of the list.
 * The timer may fire and find either due or not yet; a late answer may settle the first; one
 * caller calls Shutdown, another Close. Several threads at once: up to six.
 *
 * Properties
 *   ONCE     Done and the channel that Shutdown waits for are closed at most once.
 *   OVER     When Done is closed the list is closed and holds nothing, the timer is stopped, no sweep
 *            and no goroutine of the list runs, every callback is back; nothing is called after. No call
 *            of the timer is on its way, unless the timer was armed again after that had begun.
 *   ALWAYS   Once all are back, Done is closed.
 *   REFUSED  When a caller has been refused with ErrClosed, every later Add is refused.
 *   CALLED   Each callback, and f, is called exactly once.
 *   STUCK    Nobody waits for ever: Shutdown returns, and Close in a callback.
 *
 * Faults that must be found, each with the property that it breaks
 *   FAULT_1 REFUSED  closing takes one shard's lock after the other instead of all
 *   FAULT_2 ALWAYS   a callback that is back does not look whether all is over
 *   FAULT_3 OVER     Done does not wait for a call of the timer that has begun
 *   FAULT_4 ONCE     checkDone does not ask whether it has been done
 *   FAULT_5 ALWAYS   Done waits for a call of the timer that was stopped
 *   FAULT_6 OVER     an Add arms a timer that has been stopped for good
 *   FAULT_7 OVER     Done does not wait for sweeps and goroutines of the list
 *   FAULT_8 OVER     a shard counts as drained while an entry settles in it
 *   FAULT_9 ALWAYS   a sweep that is over does not look whether all is over
 *   FAULT_10 ONCE    closing counts an empty shard as drained that was closed before
 *   FAULT_11 OVER    the goroutine of the list is not waited for
 *   FAULT_12 STUCK   Close waits until every callback is back
 *   FAULT_13 OVER    f does not count as running from the claim that settles
 *   FAULT_14 CALLED  an answer decides under the lock and claims under a second lock, unasked
 *   FAULT_15 OVER    a call of the timer that comes after Done sweeps all the same
 */
#include "spec.h"

property ONCE, OVER, ALWAYS, REFUSED, CALLED;

/* The shards. A critical section of one is one atomic step, except that closing holds all. */
bool held[2];    /* by closing */
bool closed[2];
bool parked[2];
bool settling;   /* the first entry, in the first shard */
byte running[2]; /* claimed here and not back: added - live - returned */

byte owed = 2; /* atomic, of the first entry: its waiter, its settling */

short undrained = 2; /* atomic */

bool timerMu; /* guards: */
bool bare;      /* closing.empty: nothing is parked, settles or can be added */
bool finished;  /* Done is closed, or will be when made */
bool forbidden; /* no timer may be armed: armed is the least number */
bool armed; /* the timer is, and no sweep of its has begun since */
bool begun; /* closing came too late to stop a call of the timer */
byte busy;
byte drained, done; /* how often the channels were closed */

bool closes; /* the first entry's callback calls Close */
bool timer;  /* a timer is used: not Options.ManualSweep */
bool waits;  /* the timer has a call that waits */
bool inside, insideBack; /* the first entry's callback is in its call of Close; it is back */
bool work, workBack; /* the second entry's callback is with the goroutine; that has exited */

/* For the properties only. */
byte calls[3]; /* by callback; the last is f */
bool accepted[2];
bool refused;
bool firing, over;
byte atWork; /* sweeps and goroutines of the list */
bool coming; /* a call of the timer has begun, and has not yet looked whether all is over */
bool again;  /* the timer was armed when it had begun a call */

#define holds(i) (parked[i] || (i) == 0 && settling)

inline checkDone() {
	if
	:: undrained > 0
	:: else ->
		lock(timerMu);
		if
#ifndef FAULT_4
		:: finished
#endif
		:: !bare
#ifndef FAULT_3
		:: begun
#endif
#ifndef FAULT_7
		:: busy > 0
#endif
		:: else ->
			do
			:: i < 2 -> atomic { !held[i] -> if :: running[i] > 0 -> break :: else -> i++ fi }
			:: else -> break
			od;
			atomic {
				if
				:: i == 2 ->
					finished = true;
					done++;
					assert(ONCE || done == 1);
					assert(OVER || closed[0] && closed[1] && !holds(0) && !holds(1));
					assert(OVER || running[0] == 0 && running[1] == 0);
					assert(OVER || !waits && atWork == 0 && (!coming || again))
				:: else
				fi
			}
		fi;
		atomic { i = 0; unlock(timerMu) }
	fi
}

inline shardDrained() {
	atomic { undrained--; go = undrained <= 0 }
	if
	:: go ->
		atomic {
			lock(timerMu);
			bare = true;
			forbidden = true;
#ifdef FAULT_5
			begun = armed;
#else
			begun = armed && !waits;
#endif
			armed = false;
			waits = false;
			drained++;
			assert(ONCE || drained == 1);
			go = false;
			unlock(timerMu)
		}
		checkDone()
	:: else
	fi
}

/* engine.arm */
inline arm() {
	atomic {
		lock(timerMu);
		if
		:: armed || !timer
		:: armed && !waits -> again = true; waits = true /* for an earlier deadline */
#ifndef FAULT_6
		:: forbidden
#endif
		:: else -> armed = true; waits = true; assert(OVER || !done)
		fi;
		unlock(timerMu)
	}
}

/* Claims what is parked in a shard. It is locked. */
inline claim(s) {
	if
	:: parked[s] -> parked[s] = false; running[s]++; mine[s] = true;
		if
		:: s == 0 -> settling = true
		:: else
		fi
	:: else
	fi
}

inline settle() {
	settling = false;
#ifndef FAULT_13
	running[0]++;
#endif
	settles = true
}

#define lastOne(s, had) (had && closed[s] && !holds(s))

/* A callback, or f, is back. */
inline back(s) {
	running[s]--;
#ifndef FAULT_2
	if
	:: closed[s] -> /* the shard's lock for a look, then */
		atomic { !held[s] -> go = running[s] == 0 }
		if
		:: go -> go = false; checkDone()
		:: else
		fi
	:: else
	fi
#endif
}

inline called(n) {
	atomic {
		calls[n]++;
		assert(CALLED || calls[n] == 1);
		assert(OVER || !done)
	}
}

inline countDown() {
	atomic { owed--; go = owed == 0 }
	if
	:: go ->
		go = false;
		called(2);
#ifndef FAULT_13
		back(0)
#endif
	:: else
	fi
}

/* What a claimer does with no lock held. */
inline finish() {
	do
	:: lasts > 0 -> lasts--; shardDrained()
	:: else -> break
	od;
	if
	:: settles -> settles = false; countDown()
	:: else
	fi;
	if
	:: mine[0] ->
		mine[0] = false;
		called(0);
		if
		:: closes -> inside = true; insideBack /* the callback calls Close, which must return */
		:: else
		fi;
		back(0);
		countDown()
	:: else
	fi;
	if
	:: mine[1] ->
		mine[1] = false;
		atomic {
			lock(timerMu);
#ifndef FAULT_11
			busy++;
#endif
			atWork++;
			unlock(timerMu);
			work = true
		}
	:: else
	fi
}

/* engine.takeNoMore: n is how many shards it has drained. */
inline takeNoMore() {
#ifdef FAULT_1
	i = 0;
	do
	:: i < 2 ->
		atomic { lasts = lasts + (!holds(i) && !closed[i] -> 1 : 0); closed[i] = true; i++ }
	:: else -> i = 0; break
	od;
#else
	atomic { lock(held[0]) }
	atomic {
		lock(held[1]);
#ifdef FAULT_10
		lasts = (holds(0) -> 0 : 1) + (holds(1) -> 0 : 1);
#else
		lasts = (holds(0) || closed[0] -> 0 : 1) + (holds(1) || closed[1] -> 0 : 1);
#endif
		closed[0] = true
	}
	closed[1] = true;
	unlock(held[0]);
	unlock(held[1]);
#endif
	do
	:: lasts > 0 -> lasts--; shardDrained()
	:: else -> break
	od
}

/* engine.Close */
inline close() {
	takeNoMore();
	j = 0;
	do
	:: j < 2 ->
		atomic {
			!held[j] ->
			lasts = lasts + (holds(j) -> 1 : 0);
			claim(j);
			if
			:: j == 0 && settling -> settle()
			:: else
			fi;
			j++
		}
	:: else -> j = 0; break
	od;
	finish()
#ifdef FAULT_12
	;
	running[0] == 0 && running[1] == 0
#endif
}

#define claimer byte i, j, lasts; bool go, settles, mine[2]

proctype User(byte s) {
	claimer;
	bool late;
	late = refused;
	atomic {
		!held[s] ->
		if
		:: closed[s] -> refused = true
		:: else -> assert(REFUSED || !late); parked[s] = true; accepted[s] = true
		fi
	}
	if
	:: accepted[s] ->
		arm();
#ifdef FAULT_14
		late = parked[s];
#endif
		atomic {
			!held[s] ->
#ifdef FAULT_14
			parked[s] = late;
#endif
			claim(s);
#ifdef FAULT_8
			lasts = (mine[s] && closed[s] -> 1 : 0)
#else
			lasts = (lastOne(s, mine[s]) -> 1 : 0)
#endif
		}
		finish()
	:: else
	fi
}

/* The last member answers the first entry. */
proctype LateAck() {
	claimer;
	atomic {
		!held[0] ->
		if
		:: settling ->
			settle();
#ifndef FAULT_8
			lasts = (closed[0] -> 1 : 0)
#endif
		:: else
		fi
	}
	finish()
}

/* engine.fire and sweep */
proctype Fire() {
	claimer;
	bool later, patient;
	do
	:: atomic { waits -> waits = false; firing = true; coming = true; assert(OVER || !done) }
		atomic {
			lock(timerMu);
			coming = false;
			unlock(timerMu);
			if
#ifndef FAULT_15
			:: finished -> firing = false; goto next
#endif
			:: else -> busy++; atWork++; assert(OVER || !done)
			fi
		}
		atomic { lock(timerMu); begun = false; armed = false; unlock(timerMu) }
		atomic {
			!held[1] ->
			if
			:: parked[1] -> claim(1); lasts = (closed[1] -> 1 : 0)
			:: !parked[1]
			:: parked[1] && !patient -> patient = true; later = true /* not due */
			fi
		}
		atomic {
			!held[0] ->
			if
			:: settling ->
				settle();
#ifndef FAULT_8
				lasts = lasts + (closed[0] -> 1 : 0)
#endif
			:: !settling && !parked[0]
			:: holds(0) && !patient -> patient = true; later = true /* not due */
			:: parked[0] && !settling ->
				claim(0);
				later = true /* it is time for its settling later */
			fi
		}
		if
		:: later -> later = false; arm()
		:: else
		fi;
		finish();
		atomic { lock(timerMu); busy--; atWork--; unlock(timerMu) }
#ifndef FAULT_9
		checkDone();
#endif
		firing = false;
next:		skip
	:: over -> break
	od
}

/* The goroutine of the list that drains a queue. */
proctype Worker() {
	claimer;
	if
	:: work ->
		called(1);
		back(1);
		atomic {
			lock(timerMu);
#ifndef FAULT_11
			busy--;
#endif
			atWork--;
			unlock(timerMu)
		}
		checkDone();
		workBack = true
	:: over
	fi
}

/* The call of Close by the first entry's callback, whoever runs that. */
proctype Inside() {
	claimer;
	if
	:: inside -> close(); insideBack = true
	:: over
	fi
}

proctype Close() {
	claimer;
	close()
}

proctype Shutdown() {
	claimer;
	takeNoMore();
	drained > 0
}

init {
	atomic {
		run Fire(); run Worker(); run Inside();
		if /* one scene of these */
		:: timer = true; run User(0); run User(1); run Close()
		:: closes = true; timer = true; run User(0); run User(1)
		:: closes = true; timer = true; run User(0); run LateAck(); run Close()
		:: timer = true; run User(0); run LateAck(); run Shutdown(); run Close()
		:: timer = true; run User(0); run User(1); run Shutdown()
		:: run User(0); run User(1); run LateAck(); run Close(); run Shutdown()
		fi
	}
	_nr_pr <= 4 && !waits && !firing && work == workBack && inside == insideBack;
	over = true;
	assert(ALWAYS || done == 1 && drained == 1);
	assert(CALLED || calls[0] == accepted[0] && calls[1] == accepted[1] && calls[2] == accepted[0])
}
