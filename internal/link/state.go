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

// An event is evidence about the peer.
type event uint8

const (
	alive   event = iota // a response or a heartbeat; or an idle connection, with no recent loss
	idle                 // an idle connection, soon after messages were lost
	cleared              // the same, at the time when the suspicion ends
	failed               // a dial or a connection has failed
	ignored              // a connection has failed that was sent messages and responded to none
	stalled              // responses are outstanding, and no frame has arrived for too long
)

// transitions gives the state after each event. Nothing else changes the state.
var transitions = [...][stalled + 1]state{
	//        alive    idle     cleared  failed    ignored   stalled
	working:  {working, working, working, retrying, retrying, suspect},
	retrying: {working, retrying, retrying, failing, suspect, suspect},
	failing:  {working, working, retrying, failing, suspect, suspect},
	suspect:  {working, suspect, retrying, suspect, suspect, suspect},
}
