package link

// state is what a Run believes about its peer. It outlives each connection.
//
// An open connection is weak evidence, because the host of a frozen peer still accepts connections,
// and so does a proxy in front of a dead one. The worse the state, the more a new connection must
// show before it counts as working.
type state uint8

const (
	working  state = iota
	retrying       // after one failure; a new connection counts at once
	failing        // after more failures; a new connection must last
	suspect        // after a stall or repeated losses; the peer must respond, or be cleared
)

// trustsNewConnection reports whether a connection counts as working as soon as it opens.
func (s state) trustsNewConnection() bool { return s == working || s == retrying }

// An event is evidence about the peer.
type event uint8

const (
	alive   event = iota // a response or a heartbeat; or an idle connection, with no recent loss
	idle                 // an idle connection, soon after messages were lost
	cleared              // an idle connection, at the time when the suspicion ends early
	failed               // a dial or a connection has failed
	ignored              // a connection has failed that was sent messages and responded to none
	stalled              // responses are outstanding, and no frame has arrived for too long
)

// transitions gives the state after each event. Nothing else changes the state.
//
// An idle connection shows that connections last, but not that the peer responds to messages. So
// idle heals failing, in which the doubt is whether a connection lasts. It does not heal suspect,
// in which the doubt is whether the peer responds.
//
// Nor does idle heal retrying. That state already counts as working, and only remembers the first
// failure, so that a second loss makes the peer suspect. Consider a dead peer behind a proxy that
// holds each connection open until a message arrives. If the idle time between two messages led
// back to working, every loss would be the first, and that peer would never become suspect.
//
// cleared leads to retrying for the same reason. The peer has still not responded, so one more loss
// makes it suspect again.
var transitions = [...][stalled + 1]state{
	//        alive    idle     cleared  failed    ignored   stalled
	working:  {working, working, working, retrying, retrying, suspect},
	retrying: {working, retrying, retrying, failing, suspect, suspect},
	failing:  {working, working, retrying, failing, suspect, suspect},
	suspect:  {working, suspect, retrying, suspect, suspect, suspect},
}
