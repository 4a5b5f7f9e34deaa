package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/cluster"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// The verdict on a run must not depend on the code that it judges, so it is
// tried on runs that went wrong.
func TestVerifyFindsWhatIsBroken(t *testing.T) {
	w := wire.Op{ID: 1, Key: "a", Value: "1"}
	try := func(r record, calls, settles int, holds ...wire.Op) []string {
		var all []*cluster.Node
		for range cluster.Size {
			all = append(all, &cluster.Node{Store: cluster.NewStore(0)})
		}
		for i, o := range holds {
			require.NoError(t, all[i].Store.Put(o))
		}
		metrics := new(Metrics)
		metrics.Calls, metrics.Settles = calls, settles
		return Verify(&Client{sent: []record{r}}, all, metrics, true)
	}
	good := record{write: w, replies: 1, end: waitlist.EndReached, stored: 1}
	assert.Empty(t, try(good, 1, 1, w, w))
	assert.Equal(t, []string{"1 write committed without a majority that holds it"}, try(good, 1, 1, w))
	assert.Equal(t, []string{"1 write on a node with another key or value"}, try(good, 1, 1, w, w, wire.Op{ID: 1, Key: "a", Value: "2"}))
	assert.Equal(t, []string{"2 callbacks for 1 parked write"}, try(good, 2, 2, w, w))
	assert.Equal(t, []string{"2 writes settled of 1"}, try(good, 1, 2, w, w))
	assert.Equal(t, []string{"0 writes settled of 1"}, try(good, 1, 0, w, w))
	twice := good
	twice.replies = 2
	assert.Equal(t, []string{"1 write got more than one answer"}, try(twice, 1, 1, w, w))
	assert.Equal(t, []string{"1 write got no answer"}, try(record{write: w}, 0, 0))
	assert.Empty(t, try(record{write: w, replies: 1, end: waitlist.EndTimedOut, stored: 1}, 1, 1, w))
}
