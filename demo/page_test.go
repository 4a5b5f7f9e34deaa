package main

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/demo/internal/scenario"
)

func TestPage_IsOnLoopbackUnlessAnAddressSaysOtherwise(t *testing.T) {
	for flag, want := range map[string]string{
		"8080":           "127.0.0.1:8080",
		":8080":          "127.0.0.1:8080",
		":0":             "127.0.0.1:0",
		"localhost:80":   "localhost:80",
		"[::1]:80":       "[::1]:80",
		"0.0.0.0:65535":  "0.0.0.0:65535",
		"":               "",
		":":              "",
		"host":           "",
		"host:":          "",
		":http":          "",
		":65536":         "",
		":-1":            "",
		"http://host:80": "",
		"::1:80":         "",
	} {
		got, err := scenario.PageAddr(flag)
		assert.Equal(t, want, got, flag)
		if want == "" {
			assert.ErrorContains(t, err, "want PORT", flag)
		} else {
			assert.NoError(t, err, flag)
		}
	}
}

func get(t *testing.T, url string) (status int, body string) {
	t.Helper()
	res, err := http.Get(url)
	require.NoError(t, err)
	defer res.Body.Close()
	all, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return res.StatusCode, string(all)
}

func TestPage_IsServedUntilItIsStopped(t *testing.T) {
	url, stop, err := scenario.ServePage("127.0.0.1:0", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "the page")
	}))
	require.NoError(t, err)
	defer http.DefaultClient.CloseIdleConnections()
	host := strings.TrimSuffix(url, scenario.PagePath)
	for at, want := range map[string]string{url: "the page", host: "the page", host + "/": "the page"} {
		status, body := get(t, at)
		assert.Equal(t, 200, status)
		assert.Equal(t, want, body)
	}
	status, _ := get(t, host+"/debug")
	assert.Equal(t, 404, status)

	_, _, err = scenario.ServePage(strings.TrimPrefix(host, "http://"), nil)
	assert.ErrorContains(t, err, "-http: listen", "the port is taken")
	stop()
	_, err = net.Dial("tcp", strings.TrimPrefix(host, "http://"))
	assert.Error(t, err)
}
