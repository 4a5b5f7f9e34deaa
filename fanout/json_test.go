package fanout_test

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist/fanout"
)

func TestJSON_ShowsTheTextOfErrors(t *testing.T) {
	replies, callErr := fanout.Call(t.Context(), fanout.New[string](untimed), []string{"a"},
		func(context.Context, string) (int, error) { return 7, errors.New("disk full") }, fanout.Options[string, int]{})
	got, err := json.Marshal([]any{replies[0], callErr})
	require.NoError(t, err)
	require.JSONEq(t, `[{"Peer":"a","Value":7,"Err":"disk full","Used":false},
		"fanout: quorum is unreachable: disk full (from a)"]`, string(got))
	got, err = json.Marshal(reply{"a", 7, nil, true})
	require.NoError(t, err)
	require.JSONEq(t, `{"Peer":"a","Value":7,"Err":null,"Used":true}`, string(got))
}
