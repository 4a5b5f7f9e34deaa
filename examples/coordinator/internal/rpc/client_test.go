//go:build unix

package rpc

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
)

func TestNewHTTPClient_EndsAHungDialSoonAfterItsCall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dialTimeout := bubble.DialTimeout(t, NewHTTPClient().Transport.(*http.Transport).DialContext)
		assert.Greater(t, dialTimeout, Timeout, "a call that times out must not get a dial error")
		assert.Less(t, dialTimeout, 2*Timeout)
	})
}

func TestNewHTTPClient_FollowsNoRedirect(t *testing.T) {
	routes := http.NewServeMux()
	routes.Handle("/", http.RedirectHandler("/login", http.StatusFound))
	routes.HandleFunc("/login", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	proxy := httptest.NewServer(routes)
	defer proxy.Close()
	client := Client{Node: Node{Name: "east-1", URL: proxy.URL}, HTTP: NewHTTPClient()}
	assert.ErrorContains(t, client.Put(t.Context(), "k", storage.Cell{Time: 1}), "302 Found")
}

func TestNewHTTPClient_UsesHTTP2OnTLS(t *testing.T) {
	replica := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, 2, r.ProtoMajor)
		w.WriteHeader(http.StatusNoContent)
	}))
	replica.EnableHTTP2 = true
	replica.StartTLS()
	defer replica.Close()
	client := Client{Node: Node{Name: "east-1", URL: replica.URL}, HTTP: NewHTTPClient()}
	client.HTTP.Transport.(*http.Transport).TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	assert.NoError(t, client.Put(t.Context(), "k", storage.Cell{Time: 1}))
}
