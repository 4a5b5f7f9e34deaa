/*
 * feed.pml: the feeds of one peer, against a leader that appends, changes the quorum, and cuts its log or shuts down.
 *
 * Models OpenFeed, feed.Report, Withdraw, Position and Close and the methods of feeds that end in Locked (feed.go), their
 * calls in WatermarkList (watermark.go), progress.withdraw (commit.go), and logStream.send and receive (pipeline/logstream.go).
 * The log grows to two entries. The quorum is all of the leader, one other member and, once it has joined, the feeds'
 * peer. The earlier RunLog has one connection, and the peer may then report a lost tail on the next. A later RunLog may
 * start at any time before a cut, whether or not the earlier one has been canceled, and reads one report. To keep the
 * search small, the runs with a later RunLog have no sender: each entry is sent as it is appended. Timeouts and counters are left out.
 *
 * Properties
 *   WAKE     The sender never sleeps for good while it has an entry or a commit index to send.
 *   CUT      No report counts after a cut.
 *   HELD     The watermark passes an index only if the peer, when a member, has reported it and not withdrawn it.
 *            A report to the later RunLog overrides all reports to the earlier one.
 *   RISE     The watermark never falls.
 *   JOIN     A member's match is its latest report, even if it reported before it joined.
 *   LEARN    Outside the quorum, Match gives no more than the peer has reported and not withdrawn, and nothing after a cut.
 *   LATEST   Only a cut stops the later RunLog. Only its link is shown, and a member's final error stays.
 *   DRAIN    When the sender ends at shutdown, the peer has reported the last entry, and was sent the last commit index.
 *   STUCK    The sender ends after a shutdown or a cut.
 *
 * Faults
 *   FAULT_1 WAKE    Appended does not wake the sender
 *   FAULT_2 WAKE    an ack that commits does not wake the sender
 *   FAULT_3 WAKE    SetQuorum does not wake the sender
 *   FAULT_4 WAKE    changed has no room for a signal
 *   FAULT_5 CUT     Report ignores that its feed has stopped
 *   FAULT_6 CUT     SetQuorum counts the report of a feed that is cut
 *   FAULT_7 HELD    Withdraw leaves the match
 *   FAULT_8 HELD    Withdraw leaves the report, which counts when the peer joins
 *   FAULT_9 RISE    Withdraw computes the watermark again
 *   FAULT_10 JOIN   SetQuorum ignores the report
 *   FAULT_11 DRAIN  send looks at Done after Position
 *   FAULT_12 DRAIN  send calls beginDrain after Position
 *   FAULT_13 DRAIN  send does not wait for the last report
 *   FAULT_14 STUCK  receive does not signal drained
 *   FAULT_15 HELD   SetQuorum counts the report of a feed that has been replaced
 *   FAULT_16 HELD   OpenFeed does not stop the feed that it drops
 *   FAULT_17 JOIN   Withdraw ignores that its feed has stopped
 *   FAULT_18 LATEST OpenFeed leaves the earlier link
 *   FAULT_19 LATEST OpenFeed reads canceled before it takes the lock
 *   FAULT_20 LATEST Close drops the peer's current feed, and not its own
 *   FAULT_21 LEARN  reportLocked ignores that the feed has stopped
 */
#include "spec.h"

property WAKE, CUT, HELD, RISE, JOIN, LEARN, LATEST, DRAIN;

#define entries 2
#define earlier 0
#define later 1
#define min(a, b) (a < b -> a : b)

/* Guarded by the list's lock. An index of 0 also stands for none. */
byte last, mark;
byte other;         /* the match of the other member */
byte match;         /* of the feeds' peer */
bool member;

/* Likewise, for each feed. */
byte report[2];
bool open[2], failed[2]; /* it is in feeds.open; in feeds.failed */
bool stopped[2];         /* its context has ended */
bool linked[2];          /* its link is in the table */

bool changed, drained; /* channels with room for one signal */
bool done;             /* the list's Done is closed */
bool canceled;         /* the context of the earlier RunLog has ended */

/* Guarded by the stream's lock. */
byte sent, stored;
bool draining;

byte wire;      /* up to where Send has written, which the peer may report before Send returns */
byte committed; /* what Commit was last given */
bool asleep;    /* the sender is blocked in its select */

bool overlap; /* there is a later RunLog, and no sender */

/* For the properties only. */
byte holds;   /* what the peer has reported and not withdrawn */
byte highest; /* of the watermarks */
byte atCut;   /* the peer's match after the cut */
bool isCut;
bool replaced; /* the later RunLog has opened its feed */
bool resumed;  /* its report has counted */
bool shown;    /* its link must be in the table */

#define quorum (member -> min(match, other) : other)
#define reported(f) (open[f] && (!stopped[f] || fault(21)) -> report[f] : 0) /* reportLocked */

inline wake() { when(!fault(4) || asleep, changed = true) }

/* progress.commit, and committedLocked if wakes. */
inline commit(wakes) {
	if
	:: quorum > mark ->
		mark = quorum; highest = mark;
		assert(HELD || !member || holds >= mark);
		when(wakes, wake())
	:: else
	fi
}

inline check() {
	assert(RISE || mark == highest);
	assert(CUT || !isCut || match <= atCut);
	assert(JOIN || !member || isCut || canceled || replaced || match == report[earlier]);
	assert(JOIN || !member || isCut || !resumed || match == report[later]);
	assert(LEARN || member || reported(earlier) + reported(later) <= (isCut -> 0 : holds));
	assert(LATEST || !replaced || !linked[earlier] && linked[later] == shown);
	assert(LATEST || !resumed || isCut || !stopped[later])
}

/* feed.dropLocked, and the removal from both slices. */
inline drop(f) { open[f] = false; failed[f] = false; stopped[f] = true; linked[f] = false; report[f] = 0 }

inline openFeed(f, old) {
	if
	:: open[old] || failed[old] ->
		omit(15, drop(old));
		plant(15, stopped[old] = true; linked[old] = false);
		plant(16, stopped[old] = false);
		plant(18, linked[old] = true)
	:: else
	fi;
	open[f] = true; linked[f] = true
}

inline reportTo(f, index) {
	if
	:: !stopped[f] || fault(5) ->
		report[f] = index;
		when(f == later || !replaced, holds = index);
		when(member && index > match, match = index; commit(!fault(2)))
	:: else
	fi
}

inline withdraw(f, index) {
	omit(8, report[f] = 0);
	if
	:: !stopped[f] || fault(17) ->
		holds = index;
		omit(7, match = min(match, index));
		plant(9, mark = min(mark, quorum))
	:: else
	fi
}

inline close(f, fails) {
	if
	:: open[f] && fails && member -> open[f] = false; failed[f] = true
	:: open[f] && !(fails && member) -> drop(f)
	:: else -> plant(20, drop(later))
	fi
}

/* The parts of quorumChangedLocked and cutLocked that concern one feed. */
inline quorumChanged(f) {
	when(member && open[f] && (!stopped[f] || fault(6) || fault(15) && !isCut) && !fault(10) && report[f] > match, match = report[f]);
	when(!member && failed[f], drop(f); when(f == later, shown = false))
}
inline cut(f) { when(open[f], stopped[f] = true) }

proctype Leader() {
end:
	do
	:: atomic { last < entries && !isCut -> last++; omit(1, wake()); when(overlap, wire = last) } /* Appended */
	:: atomic { other < last -> other++; commit(!fault(2)); check() } /* Ack */
	:: atomic { /* SetQuorum, by which the peer joins or leaves */
			member = !member;
			match = 0; quorumChanged(earlier); quorumChanged(later);
			commit(!fault(3));
			check()
		}
		when(isCut, break) /* which bounds the model */
	:: atomic { last > mark && !isCut -> /* Truncate, and other entries in the place of those */
			match = min(match, mark); other = min(other, mark);
			cut(earlier); cut(later);
			isCut = true; atCut = match
		}
	:: done = !overlap; break /* Shutdown */
	:: break
	od
}

/* The goroutine of follower.run that stops the RunLog. */
proctype Watcher() {
end:
	stopped[earlier] -> canceled = true
}

proctype Sender() {
	bool sawDone, caughtUp, known;
	byte end, due;
	do
	::	omit(11, sawDone = done);
		when(sawDone && !fault(12), atomic { draining = true; caughtUp = stored >= sent || fault(13) });
		atomic { end = last; due = min(mark, sent); known = !stopped[earlier] } /* Position */
#if fault(11)
		sawDone = done; caughtUp = sawDone && stored >= sent;
#elif fault(12)
		when(sawDone, atomic { draining = true; caughtUp = stored >= sent });
#endif
		if
		:: !known || canceled ->
			canceled; break
		:: known && !canceled && (due > committed || end > sent) -> /* write; Send may take a prefix */
			committed = due;
			if
			:: end > sent -> wire = sent + 1
			:: wire = end
			fi;
			sent = wire
		:: known && !canceled && due <= committed && end <= sent && caughtUp ->
			assert(DRAIN || stored == last && committed == min(mark, last) || stopped[earlier]);
			break
		:: known && !canceled && due <= committed && end <= sent && !caughtUp ->
			asleep = true;
end_select:
			atomic {
				if
				:: changed -> changed = false
				:: drained -> drained = false
				:: done && !sawDone || canceled
				fi;
				asleep = false
			}
		fi;
		atomic { end = 0; due = 0; known = false; caughtUp = false }
	od
}

/* The earlier RunLog, apart from its sender and its watcher. Only a peer that never loses its tail can leave the sender
 * asleep, so init tries both kinds. */
proctype Earlier(bool loses) {
	bool wasLive, lost;
	plant(19, wasLive = !canceled);
	atomic { /* OpenFeed. After a cut, it would begin another log. */
		if
		:: (!canceled || wasLive) && !isCut -> openFeed(earlier, later); check(); run Watcher(); when(!overlap, run Sender())
		:: else -> goto returned
		fi
	}
end:
	do
	:: atomic { stored < wire -> reportTo(earlier, stored + 1); check() } /* Recv, whose result may be late, and Report */
		atomic { stored++; when(draining && stored >= sent && !fault(14), drained = true) }
	:: atomic { loses && stored > 0 && stored == wire -> /* the connection ends, and the next first report is lower */
			canceled = true; lost = true;
			withdraw(earlier, stored - 1);
			check()
		}
		break
	:: overlap && canceled -> break
	od;
	when(overlap, atomic { close(earlier, lost); check() })
returned:
}

/* The later RunLog. If the earlier one has not opened its feed yet, it must have been canceled, or the two would swap roles. */
proctype Later() {
	byte had, first;
end_start:
	if
	:: canceled = true
	:: linked[earlier]
	fi;
end:
	atomic { !isCut -> openFeed(later, earlier); replaced = true; shown = true; had = match; check() } /* and Stored */
	atomic { /* follower.resume. The peer may have lost any of what it was sent. */
		do
		:: first < wire -> first++
		:: break
		od;
		if
		:: first < had -> withdraw(later, first)
		:: else -> reportTo(later, first); resumed = true
		fi;
		check();
		first = 0; had = 0
	}
	when(!resumed, atomic { close(later, true); shown = member; check() })
}

init {
	atomic {
		if
		:: member = true
		:: skip
		fi;
		run Leader();
		if
		:: run Earlier(true)
		:: run Earlier(false)
		fi;
		if
		:: overlap = true; changed = true; run Later() /* nobody takes that signal */
		:: skip
		fi
	}
	timeout; /* nobody can move */
	assert(WAKE || !asleep || sent == last && committed == min(mark, sent));
	!asleep || !done && !isCut /* or else STUCK */
}
