package queue

// Event is one line of a worker's output.
type Event struct {
	What     string // waiting, lease, claimed, done, returned, stopping, stopped, lost, trouble
	Job      string `json:",omitempty"`
	Seq      uint64 `json:",omitempty"`
	Delivery uint64 `json:",omitempty"`
	Note     string `json:",omitempty"`
}
