package sendq

// An Amount measures messages by their number and by the sum of their sizes.
type Amount struct{ Messages, Bytes int }

// Fits reports whether a stays within limit if one more message of that size is added. The first
// message is exempt from the byte limit, so that a large message is never stuck.
func (a Amount) Fits(size int, limit Amount) bool {
	return a.Messages < limit.Messages && (size <= limit.Bytes-a.Bytes || a.Messages == 0)
}

// Plus returns a with one more message.
func (a Amount) Plus(size int) Amount { return Amount{a.Messages + 1, a.Bytes + size} }

func (a Amount) minus(size int) Amount { return Amount{a.Messages - 1, a.Bytes - size} }
