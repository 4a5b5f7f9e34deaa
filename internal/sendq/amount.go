package sendq

// An Amount measures messages by their number and by the sum of their sizes.
type Amount struct{ Messages, Bytes int }

// Fits reports whether one more message keeps a within limit. The first always fits, so that none is stuck.
func (a Amount) Fits(size int, limit Amount) bool {
	return a.Messages < limit.Messages && (size <= limit.Bytes-a.Bytes || a.Messages == 0)
}

// Plus returns a with one more message.
func (a Amount) Plus(size int) Amount { return Amount{a.Messages + 1, a.Bytes + size} }

func (a Amount) minus(size int) Amount { return Amount{a.Messages - 1, a.Bytes - size} }
