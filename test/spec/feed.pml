/*
 * feed.pml: one RunLog's feed, against a leader that appends, changes the quorum, and cuts its log or shuts down.
 *
 * Models feed.Report, Withdraw and Position and the methods of feeds that end in Locked (feed.go), their calls in
 * WatermarkList (watermark.go), progress.withdraw (commit.go), and logStream.send and receive (pipeline/logstream.go).
 * The log grows to two entries. The quorum is all of the leader, one other member and, once it has joined, the feed's
 * peer. That peer has one connection, and may then report a lost tail on the next. Timeouts are left out.
 *
 * Properties
 *   WAKE     The sender never sleeps for good while it has an entry or a commit index to send.
 *   CUT      No report counts after a cut.
 *   HELD     The watermark passes an index only if the peer, when a member, has reported it and not withdrawn it.
 *   RISE     The watermark never falls.
 *   JOIN     A member's match is its latest report, even if it reported before it joined.
 *   DRAIN    When the sender ends at shutdown, the peer has reported the last entry, and was sent the last commit index.
 *   STUCK    The sender ends after a shutdown or a cut.
 *
 * Faults
 *   FAULT_1 WAKE    Appended does not wake the sender
 *   FAULT_2 WAKE    an ack that commits does not wake the sender
 *   FAULT_3 WAKE    SetQuorum does not wake the sender
 *   FAULT_4 WAKE    changed has no room for a signal
 *   FAULT_5 CUT     Report ignores isCut
 *   FAULT_6 CUT     SetQuorum counts the report of a feed that is cut
 *   FAULT_7 HELD    Withdraw leaves the match
 *   FAULT_8 HELD    Withdraw leaves the report, which counts when the peer joins
 *   FAULT_9 RISE    Withdraw computes the watermark again
 *   FAULT_10 JOIN   SetQuorum ignores the report
 *   FAULT_11 DRAIN  send looks at Done after Position
 *   FAULT_12 DRAIN  send calls beginDrain after Position
 *   FAULT_13 DRAIN  send does not wait for the last report
 *   FAULT_14 STUCK  receive does not signal drained
 */
#include "spec.h"

property WAKE, CUT, HELD, RISE, JOIN, DRAIN;

#define entries 2
#define min(a, b) (a < b -> a : b)

/* Guarded by the list's lock. An index of 0 also stands for none. */
byte last, mark;
byte other;         /* the match of the other member */
byte match, report; /* of the feed's peer */
bool member, isCut;

bool changed, drained; /* channels with room for one signal */
bool done;             /* the list's Done is closed */
bool canceled;         /* the connection's context has ended */

/* Guarded by the stream's lock. */
byte sent, stored;
bool draining;

byte wire;      /* up to where Send has written, which the peer may report before Send returns */
byte committed; /* what Commit was last given */
bool asleep;    /* the sender is blocked in its select */

/* For the properties only. */
byte holds;   /* what the peer has reported and not withdrawn */
byte highest; /* of the watermarks */
byte atCut;   /* the peer's match after the cut */

#define quorum (member -> min(match, other) : other)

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
	assert(JOIN || !member || isCut || canceled || match == report)
}

proctype Leader() {
end:
	do
	:: atomic { last < entries && !isCut -> last++; omit(1, wake()) } /* Appended */
	:: atomic { other < last -> other++; commit(!fault(2)); check() } /* Ack */
	:: atomic { /* SetQuorum, by which the peer joins or leaves */
			member = !member;
			match = (member && (!isCut || fault(6)) && !fault(10) -> report : 0);
			commit(!fault(3));
			check()
		}
		when(isCut, break) /* which bounds the model */
	:: atomic { last > mark && !isCut -> /* Truncate, and other entries in the place of those */
			match = min(match, mark); other = min(other, mark);
			isCut = true; atCut = match
		}
	:: done = true; break /* Shutdown */
	:: break
	od
}

/* The goroutine of follower.run that stops the RunLog. */
proctype Watcher() {
end:
	isCut -> canceled = true
}

proctype Sender() {
	bool sawDone, caughtUp, known;
	byte end, due;
	do
	::	omit(11, sawDone = done);
		when(sawDone && !fault(12), atomic { draining = true; caughtUp = stored >= sent || fault(13) });
		atomic { end = last; due = min(mark, sent); known = !isCut } /* Position */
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
			assert(DRAIN || stored == last && committed == min(mark, last) || isCut);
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

/* Only a peer that never loses its tail can leave the sender asleep, so init tries both kinds. */
proctype Receiver(bool loses) {
	byte index;
end:
	do
	:: atomic { stored < wire -> /* Recv, whose result may be late, and Report */
			index = stored + 1;
			if
			:: !isCut || fault(5) ->
				report = index; holds = index;
				when(member, match = index; commit(!fault(2)))
			:: else
			fi;
			check()
		}
		atomic { stored = index; when(draining && stored >= sent && !fault(14), drained = true) }
	:: atomic { loses && stored > 0 && stored == wire -> /* the connection ends, and the next first report is lower: Withdraw */
			canceled = true;
			omit(8, report = 0);
			if
			:: !isCut ->
				holds = stored - 1;
				omit(7, match = min(match, holds));
				plant(9, mark = min(mark, quorum))
			:: else
			fi;
			check()
		}
		break
	od
}

init {
	atomic {
		if
		:: member = true
		:: skip
		fi;
		run Leader(); run Watcher(); run Sender();
		if
		:: run Receiver(true)
		:: run Receiver(false)
		fi
	}
	timeout; /* nobody can move */
	assert(WAKE || !asleep || sent == last && committed == min(mark, sent));
	!asleep || !done && !isCut /* or else STUCK */
}
