//go:build unix

package rpc

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/relay"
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

func TestNewHTTPClient_ReplacesATLSConnectionThatDropsEverything(t *testing.T) {
	replica := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNoContent)
	}))
	replica.EnableHTTP2 = true
	replica.StartTLS()
	defer replica.Close()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	route := relay.Start(t, listener, func() (net.Conn, error) { return net.Dial("tcp", replica.Listener.Addr().String()) })
	client := Client{Node: Node{Name: "east-1", URL: "https://" + listener.Addr().String()}, HTTP: NewHTTPClient()}
	client.HTTP.Transport.(*http.Transport).TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	client.HTTP.Timeout = time.Minute // ends a failing test
	require.NoError(t, client.Put(t.Context(), "k", storage.Cell{Time: 1}))

	route.FreezeExisting()
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	_ = client.Put(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: giveUp}), "k", storage.Cell{Time: 2})
	assert.NoError(t, client.Put(t.Context(), "k", storage.Cell{Time: 3}), "the dead connection may cost only one call")
}
