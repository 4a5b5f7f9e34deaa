package link

// Traffic is the counters of a connection.
type Traffic struct {
	Sent, Answered uint64 // messages; Answered is never above Sent
	Frames         uint64 // that show the peer to be working
	Sending        bool   // a Send is in progress, so a response is owed whatever the counts
	Overdue        Overdue
}

// InFlight returns the number of messages that have no response yet.
func (t Traffic) InFlight() int { return int(t.Sent - t.Answered) }

// Owing reports whether the peer owes a response.
func (t Traffic) Owing() bool { return t.Sent > t.Answered || t.Sending }
