package scenario

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// PagePath is where the page lies.
const PagePath = "/debug/waitlist"

// PageAddr checks the address of the page. Without a host it is 127.0.0.1, because
// the page shows data and asks for no password.
func PageAddr(s string) (string, error) {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		host, port = "", s // a port alone
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", errors.New("want PORT, :PORT or HOST:PORT; port 0 is any that is free")
	}
	if host == "" {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port), nil
}

// ServePage serves a handler at an address. It returns the page's URL, and a
// function that ends it and returns when nothing of it is left.
func ServePage(addr string, page http.Handler) (url string, stop func(), err error) {
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return "", nil, fmt.Errorf("-http: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle(PagePath, page)
	mux.Handle("GET /{$}", http.RedirectHandler(PagePath, http.StatusFound))
	srv := &http.Server{
		Handler:           mux,
		ReadHeaderTimeout: wire.Patience * 5 / 2,
		WriteTimeout:      5 * wire.Patience,
		IdleTimeout:       30 * wire.Patience,
		ErrorLog:          log.New(io.Discard, "", 0),
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = srv.Serve(ln) }) // ends with the server
	stop = func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if srv.Shutdown(ctx) != nil {
			srv.Close() // somebody reads slowly
		}
		serving.Wait()
	}
	return "http://" + ln.Addr().String() + PagePath, stop, nil
}
