package fanout

import (
	"encoding/json"

	"github.com/waitlist-go/waitlist/internal/safetext"
)

// MarshalJSON encodes the reply as a JSON object whose keys are the field names. Err is encoded as
// its text, or as null if it is nil.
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
