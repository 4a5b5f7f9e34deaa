package debug

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
)

// page serves a fixed set of lists. After start, only the history of the lists changes.
type page struct {
	sources     []*source
	settings    []Setting // for all sources
	alwaysPaged bool
}

// start takes the readings that the first page view compares with.
func (p *page) start() {
	r := spareReadings.Get().(*reading)
	for _, s := range p.sources {
		s.readInto(r, p.settings)
		s.pageViews.take(r.current)
	}
	r.source, r.settings = nil, settings{} // the pool must not keep a list alive
	spareReadings.Put(r)
}

// spareReadings saves a Registry from making garbage for each list that is added.
var spareReadings = sync.Pool{New: func() any { return new(reading) }}

// ServeHTTP writes the page. It renders the whole page before it sends anything, so that a
// rendering error can still set the status code.
func (p *page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Vary", "Accept, User-Agent")
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		header.Set("Allow", "GET, HEAD")
		http.Error(w, "this page can only be read: GET or HEAD", http.StatusMethodNotAllowed)
		return
	}
	if len(r.URL.RawQuery) > maxQuery {
		http.Error(w, fmt.Sprintf("the query is longer than %d bytes", maxQuery), http.StatusRequestURITooLong)
		return
	}
	q, err := parseQuery(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if q.List != "" && !slices.ContainsFunc(p.sources, func(s *source) bool { return s.name == q.List }) {
		http.Error(w, fmt.Sprintf("no list is called %q", q.List), http.StatusNotFound)
		return
	}
	v, err := p.view(r.Context(), q)
	if err != nil {
		// After a middleware's deadline the client still listens, and must not get a partial result.
		http.Error(w, "the search was stopped: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	var body bytes.Buffer
	media, err := write(&body, v)
	if err != nil {
		http.Error(w, "the page could not be made: "+err.Error(), http.StatusInternalServerError)
		return
	}
	if q.Format == formatHTML {
		header.Set("Content-Security-Policy", contentPolicy)
		header.Set("Referrer-Policy", "same-origin") // the address holds the filter
	}
	header.Set("Content-Type", media)
	header.Set("Content-Length", strconv.Itoa(body.Len()))
	w.WriteHeader(http.StatusOK)
	if r.Method == http.MethodGet {
		_, _ = w.Write(body.Bytes()) // an error means that the client has gone
	}
}

// write writes a view in the format asked for and returns the media type.
func write(b *bytes.Buffer, v *view) (media string, err error) {
	switch v.Query.Format {
	case formatJSON:
		e := json.NewEncoder(b)
		e.SetIndent("", "  ")
		return "application/json", e.Encode(v)
	case formatText:
		writeText(b, v)
		return "text/plain; charset=utf-8", nil
	default:
		return "text/html; charset=utf-8", htmlPage.Execute(b, v)
	}
}
