//go:build unix

package main

import (
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/api"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
)

// handler serves the client API:
//
//	PUT    /kv/KEY?level=LEVEL   the body is the value
//	DELETE /kv/KEY?level=LEVEL
//	GET    /kv/KEY?level=LEVEL   returns the value
//	GET    /status
//
// The default level is QUORUM. A key may contain slashes, so there is no ServeMux, which would redirect a//b to a/b.
func (c *coordinator) handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		c.gate.RLock()
		defer c.gate.RUnlock()
		key, ok := strings.CutPrefix(req.URL.Path, "/kv/")
		switch {
		case ok:
			c.serveKey(w, req, key)
		case req.URL.Path != "/status":
			api.WriteError(w, http.StatusNotFound, errors.New("there are /kv/KEY and /status"))
		case req.Method != http.MethodGet:
			api.WriteError(w, http.StatusMethodNotAllowed, errors.New("the status can only be read"))
		default:
			api.WriteJSON(w, http.StatusOK, c.status())
		}
	})
}

func (c *coordinator) serveKey(w http.ResponseWriter, req *http.Request, key string) {
	level, err := api.ParseQuery(req.URL.RawQuery)
	if err = errors.Join(err, storage.CheckKey(key)); err != nil {
		api.WriteError(w, http.StatusBadRequest, err)
		return
	}
	switch req.Method {
	case http.MethodGet:
		c.serveRead(w, req, level, key)
	case http.MethodDelete:
		c.serveWrite(w, req, level, key, storage.Cell{Deleted: true})
	case http.MethodPut:
		value, err := io.ReadAll(http.MaxBytesReader(w, req.Body, storage.MaxValue))
		if errors.As(err, new(*http.MaxBytesError)) {
			api.WriteError(w, http.StatusRequestEntityTooLarge, err)
		} else if err != nil {
			api.WriteError(w, http.StatusBadRequest, err)
		} else {
			c.serveWrite(w, req, level, key, storage.Cell{Value: value})
		}
	default:
		api.WriteError(w, http.StatusMethodNotAllowed, errors.New("a key can be read, put and deleted"))
	}
}

// report describes a request to its client. The errors of the replicas may have their addresses and
// paths, so those go to the log, and the client gets fixed texts.
func (c *coordinator) report(v outcome) api.Report {
	r := api.Report{Acked: []string{}, Missing: []string{}, Refused: map[string]string{}} // empty in JSON, not null
	if v.err != nil {
		slog.Warn("request has failed", "reason", v.err)
		r.Error = errorText(v)
	}
	if v.End == 0 {
		return r
	}
	for _, replica := range c.remotes {
		switch err, responded := v.responses[replica]; {
		case !responded:
			r.Missing = append(r.Missing, replica.Name)
		case err == nil:
			r.Acked = append(r.Acked, replica.Name)
		case err == errDown:
			r.Refused[replica.Name] = errDown.Error()
		default:
			slog.Warn("replica has failed", "name", replica.Name, "reason", err)
			r.Refused[replica.Name] = "replica has failed"
		}
	}
	return r
}

// errorText words a failure for the report. Clients may match these texts, so they do not follow fanout's.
func errorText(v outcome) string {
	err := v.err.Cause
	if errors.Is(v.err, waitlist.ErrUnreachable) {
		err = waitlist.ErrUnreachable
	}
	if v.End == 0 {
		return waitlist.ErrNotParked.Error() + ": " + strings.TrimPrefix(err.Error(), "waitlist: ")
	}
	return err.Error()
}

func (c *coordinator) serveWrite(w http.ResponseWriter, req *http.Request, level api.Level, key string, cell storage.Cell) {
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
	api.WriteJSON(w, statusOf(v), r)
}

func (c *coordinator) serveRead(w http.ResponseWriter, req *http.Request, level api.Level, key string) {
	cell, v := c.read(req.Context(), level, key)
	if v.End != waitlist.EndReached {
		api.WriteJSON(w, statusOf(v), c.report(v))
		return
	}
	if cell.Time == 0 || cell.Deleted {
		api.WriteError(w, http.StatusNotFound, errors.New("no such key"))
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(cell.Value) // fails only if the client is gone
}

// statusOf switches on End, since the error also wraps those of the replicas.
func statusOf(v outcome) int {
	switch v.End {
	case waitlist.EndReached:
		return http.StatusOK
	case waitlist.EndTimedOut:
		return http.StatusGatewayTimeout
	default: // unreachable, closing, or canceled
		return http.StatusServiceUnavailable
	}
}

func (c *coordinator) status() api.Status {
	s := api.Status{Requests: c.requests.Stats()}
	down := c.down()
	for _, r := range c.remotes {
		s.Replicas = append(s.Replicas, api.ReplicaStatus{Name: r.Name, Down: down[r] != nil, Hints: len(c.hints.Pending(r.Name)), Calls: r.calls.Load()})
	}
	return s
}
