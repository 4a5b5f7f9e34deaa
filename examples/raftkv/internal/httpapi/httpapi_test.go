package httpapi_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist/examples/raftkv/internal/httpapi"
)

// fixedNode keeps its role, which a node of a real cluster can lose on a busy machine.
type fixedNode struct {
	httpapi.Backend
	leads bool
	puts  int
}

func (n *fixedNode) Leader() (string, bool) { return "leader:80", n.leads }

func (n *fixedNode) Put(context.Context, string, []byte) (uint64, error) {
	n.puts++
	return 1, nil
}

func TestHandler_BodyThatTimesOutIsNoBadRequest(t *testing.T) {
	timeout := errors.New("read tcp 127.0.0.1:8001->127.0.0.1:40000: i/o timeout")
	for leads, want := range map[bool]int{true: http.StatusServiceUnavailable, false: http.StatusTemporaryRedirect} {
		n, w := &fixedNode{leads: leads}, httptest.NewRecorder()
		body := io.MultiReader(strings.NewReader("half a val"), iotest.ErrReader(timeout))
		httpapi.Handler(n, nil).ServeHTTP(w, httptest.NewRequest(http.MethodPut, "/kv/key", body))
		assert.Equal(t, want, w.Code)
		assert.Equal(t, "none", w.Header().Get("Kv-Outcome"))
		assert.Equal(t, "nothing was done\n", w.Body.String(), "the text must name no address")
		assert.Zero(t, n.puts, "a part of a value must not be stored")
	}
}
