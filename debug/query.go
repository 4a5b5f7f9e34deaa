package debug

import (
	"cmp"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// Limits of the query; the package comment states them.
const (
	maxQuery      = 8 << 10 // bytes, as sent
	defaultOldest = 50
	maxOldest     = 1000
	maxRefresh    = 3600
	maxPage       = 1_000_000
)

// format is how a page is written.
type format string

const (
	formatHTML format = "html"
	formatJSON format = "json"
	formatText format = "text"
)

// query is what a request asks for.
type query struct {
	Format  format
	N       int
	Peer    string
	Text    string
	List    string
	Refresh int
	Page    int // 0: not given

	// asked has the known parameters in canonical form, for building links. It omits page, because
	// a new filter resets the page.
	asked url.Values
}

// parseQuery parses the query of a request. Its errors are shown to the client.
func parseQuery(r *http.Request) (query, error) {
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return query{}, fmt.Errorf("the query cannot be read: %w", err)
	}
	n, badN := number(values, "n", defaultOldest, 1, maxOldest)
	refresh, badRefresh := number(values, "refresh", 0, 0, maxRefresh)
	page, badPage := number(values, "page", 0, 1, maxPage)
	if err := cmp.Or(badN, badRefresh, badPage); err != nil {
		return query{}, err
	}
	q := query{
		Format: format(values.Get("format")), N: n, Refresh: refresh, Page: page,
		Peer: values.Get("peer"), Text: strings.TrimSpace(values.Get("text")), List: values.Get("list"),
	}
	q.asked = url.Values{}
	for name, value := range map[string]string{
		"format": string(q.Format), "peer": q.Peer, "text": q.Text, "list": q.List,
		"n": strconv.Itoa(q.N), "refresh": strconv.Itoa(q.Refresh),
	} {
		if values.Get(name) != "" {
			q.asked.Set(name, value)
		}
	}
	switch q.Format {
	case "":
		q.Format = negotiate(r.Header)
	case formatHTML, formatJSON, formatText:
	default:
		return query{}, fmt.Errorf("format is html, json or text, not %q", string(q.Format))
	}
	return q, nil
}

// number parses the named parameter as an integer from least to most. If the parameter is missing
// or empty, number returns otherwise. A form sends an empty value for a blank field.
func number(values url.Values, name string, otherwise, least, most int) (int, error) {
	given := values.Get(name)
	if given == "" {
		return otherwise, nil
	}
	n, err := strconv.Atoi(given)
	if err != nil || n < least || n > most {
		return 0, fmt.Errorf("%s is a whole number from %d to %d, not %q", name, least, most, given)
	}
	return n, nil
}

// filtered reports whether some of the oldest requests are left out.
func (q query) filtered() bool { return q.Peer != "" || q.Text != "" }

// Narrow reports whether anything is left out, lists included.
func (q query) Narrow() bool { return q.filtered() || q.List != "" }

// Everything returns a link to this page without filters.
func (q query) Everything() string { return q.With("peer", "", "text", "", "list", "") }

// As returns a link to this very page in another format.
func (q query) As(f string) string {
	if q.Page == 0 {
		return q.With("format", f)
	}
	return q.With("format", f, "page", strconv.Itoa(q.Page))
}

// Only returns a link to one list, unfiltered.
func (q query) Only(list string) string { return q.With("list", list, "peer", "", "text", "") }

// With returns a link to this page with some parameters changed, given as pairs of name and
// value. An empty value removes the parameter.
func (q query) With(pairs ...string) string {
	changed := url.Values{}
	maps.Copy(changed, q.asked)
	for i := 0; i < len(pairs); i += 2 {
		changed.Del(pairs[i])
		if pairs[i+1] != "" {
			changed.Set(pairs[i], pairs[i+1])
		}
	}
	return "?" + changed.Encode()
}

var formatOfMedia = map[string]format{
	"text/html": formatHTML, "application/xhtml+xml": formatHTML, "application/json": formatJSON, "text/plain": formatText,
}

// negotiate chooses a format for a request that names none.
func negotiate(h http.Header) format {
	best, quality := formatHTML, 0.0
	if agent, _, _ := strings.Cut(strings.ToLower(h.Get("User-Agent")), "/"); agent == "curl" || agent == "wget" || agent == "httpie" {
		best = formatText
	}
	for part := range strings.SplitSeq(strings.Join(h.Values("Accept"), ","), ",") {
		media, params, _ := mime.ParseMediaType(part)
		// Among media types of equal quality, the first one wins.
		if q, _ := strconv.ParseFloat(cmp.Or(params["q"], "1"), 64); formatOfMedia[media] != "" && q > quality {
			best, quality = formatOfMedia[media], q
		}
	}
	return best
}
