package fanout

import (
	"encoding/json"

	"github.com/waitlist-go/waitlist/internal/safetext"
)

// MarshalJSON encodes the reply as an object keyed by its field names, with Err as null or its text.
func (r Reply[P, T]) MarshalJSON() ([]byte, error) {
	return json.Marshal(&struct {
		Peer  P
		Value T
		Err   *string
		Used  bool
	}{r.Peer, r.Value, safetext.OfError(r.Err), r.Used})
}

// MarshalJSON encodes the error as its text, which is also how [log/slog] shows other errors.
func (e *Error) MarshalJSON() ([]byte, error) { return json.Marshal(safetext.Sprint(e)) }
