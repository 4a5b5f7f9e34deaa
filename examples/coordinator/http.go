//go:build unix

package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/waitlist-go/waitlist"
)

// handler is what clients talk to:
//
//	PUT    /kv/KEY?level=LEVEL   the body is the value
//	DELETE /kv/KEY?level=LEVEL
//	GET    /kv/KEY?level=LEVEL   answers with the value
//	GET    /status
//
// Without a level it is QUORUM. A key is all that follows /kv/, slashes included. A
// ServeMux is of no use for it: it would take a//b and a/../b for other keys.
func (c *coordinator) handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		c.gate.RLock()
		defer c.gate.RUnlock()
		key, ok := strings.CutPrefix(req.URL.Path, "/kv/")
		switch {
		case ok:
			c.serveKey(w, req, key)
		case req.URL.Path != "/status":
			writeError(w, http.StatusNotFound, errors.New("there are /kv/KEY and /status"))
		case req.Method != http.MethodGet:
			writeError(w, http.StatusMethodNotAllowed, errors.New("the status can only be read"))
		default:
			writeJSON(w, http.StatusOK, c.status())
		}
	})
}

func (c *coordinator) serveKey(w http.ResponseWriter, req *http.Request, key string) {
	level, err := parseQuery(req.URL.RawQuery)
	if err = errors.Join(err, checkKey(key)); err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	switch req.Method {
	case http.MethodGet:
		c.serveRead(w, req, level, key)
	case http.MethodDelete:
		c.serveWrite(w, req, level, key, Cell{Deleted: true})
	case http.MethodPut:
		value, err := io.ReadAll(http.MaxBytesReader(w, req.Body, maxValue))
		if tooLong := (*http.MaxBytesError)(nil); errors.As(err, &tooLong) {
			writeError(w, http.StatusRequestEntityTooLarge, err)
		} else if err != nil {
			writeError(w, http.StatusBadRequest, err)
		} else {
			c.serveWrite(w, req, level, key, Cell{Value: value})
		}
	default:
		writeError(w, http.StatusMethodNotAllowed, errors.New("a key can be read, put and deleted"))
	}
}

// report is the answer to a write, and to a read that has failed: who has done what
// by the time the request was decided.
type report struct {
	Error   string            `json:"error,omitempty"`
	Stored  string            `json:"stored,omitempty"` // writes only: yes, no, or unknown
	Acked   []string          `json:"acked"`
	Missing []string          `json:"missing"`
	Refused map[string]string `json:"refused"`
}

func (c *coordinator) report(v outcome) report {
	r := report{Acked: []string{}, Missing: []string{}, Refused: map[string]string{}} // empty in JSON, not null
	if v.err != nil {
		r.Error = c.errorText(v)
	}
	if v.End == 0 {
		return r
	}
	r.Refused = v.refused()
	for _, replica := range c.remotes {
		if err, heard := v.heard[replica]; !heard {
			r.Missing = append(r.Missing, replica.Name)
		} else if err == nil {
			r.Acked = append(r.Acked, replica.Name)
		}
	}
	return r
}

// errorText words a failure for the report. Clients may match these texts, so they do not follow fanout's.
func (c *coordinator) errorText(v outcome) string {
	err := v.err.Cause
	if errors.Is(v.err, waitlist.ErrUnreachable) {
		err = waitlist.ErrUnreachable
		for _, r := range c.remotes {
			if reason := v.heard[r]; reason != nil {
				err = fmt.Errorf("%w; peer %d: %v", err, r.id, reason)
			}
		}
	}
	if v.End == 0 {
		return waitlist.ErrNotParked.Error() + ": " + strings.TrimPrefix(err.Error(), "waitlist: ")
	}
	return err.Error()
}

func (c *coordinator) serveWrite(w http.ResponseWriter, req *http.Request, level Level, key string, cell Cell) {
	cell.Time = c.timestamp()
	v := c.write(req.Context(), level, key, cell)
	r := c.report(v)
	switch v.End {
	case 0:
		r.Stored = "no"
	case waitlist.EndReached:
		r.Stored = "yes"
	default:
		r.Stored = "unknown" // some replica may have it, and then in time all will
	}
	writeJSON(w, statusOf(v), r)
}

func (c *coordinator) serveRead(w http.ResponseWriter, req *http.Request, level Level, key string) {
	cell, v := c.read(req.Context(), level, key)
	if v.End != waitlist.EndReached {
		writeJSON(w, statusOf(v), c.report(v))
		return
	}
	if cell.Time == 0 || cell.Deleted {
		writeError(w, http.StatusNotFound, errors.New("no such key"))
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(cell.Value) // whoever asked has gone
}

// parseQuery finds out the level. What it does not understand it refuses: a misspelt
// level that silently became the default would be a broken promise.
func parseQuery(raw string) (Level, error) {
	query, err := url.ParseQuery(raw)
	switch {
	case err != nil:
		return "", err
	case len(query) == 0:
		return Quorum, nil
	case len(query) > 1 || len(query["level"]) != 1:
		return "", errors.New("the only parameter is level, given once")
	}
	return parseLevel(query.Get("level"))
}

// statusOf goes by how the request ended and never by its error, which carries
// errors of replicas too.
func statusOf(v outcome) int {
	switch v.End {
	case waitlist.EndReached:
		return http.StatusOK
	case waitlist.EndTimedOut:
		return http.StatusGatewayTimeout
	default: // unreachable, closing, or a client that no longer listens
		return http.StatusServiceUnavailable
	}
}

func writeError(w http.ResponseWriter, status int, err error) {
	writeJSON(w, status, map[string]string{"error": err.Error()})
}

// status is the answer to GET /status.
type status struct {
	Replicas []replicaStatus `json:"replicas"`
	Requests waitlist.Stats  `json:"requests"`
}

type replicaStatus struct {
	Name  string `json:"name"`
	Down  bool   `json:"down"`
	Hints int    `json:"hints"` // keys of which it is owed a version
	Calls int64  `json:"calls"` // to it that are under way
}

func (c *coordinator) status() status {
	s := status{Requests: c.requests.Stats()}
	down := c.down()
	for _, r := range c.remotes {
		s.Replicas = append(s.Replicas, replicaStatus{r.Name, down[r] != nil, len(c.hints.pending(r.Name)), r.calls.Load()})
	}
	return s
}
