// Package api defines the consistency levels and JSON replies that clients see.
package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/waitlist-go/waitlist"
)

// Level is a consistency level: which replicas must respond before the client gets a reply.
type Level string

const (
	One         Level = "ONE"          // any replica
	Two         Level = "TWO"          // any two
	Quorum      Level = "QUORUM"       // more than half of all, wherever they are
	All         Level = "ALL"          // every one
	LocalQuorum Level = "LOCAL_QUORUM" // more than half of those in the coordinator's datacenter
	EachQuorum  Level = "EACH_QUORUM"  // more than half in every datacenter
)

var Levels = []Level{One, Two, Quorum, All, LocalQuorum, EachQuorum}

// ParseQuery returns the level. It rejects unknown parameters, so that a typo cannot select the default.
func ParseQuery(raw string) (Level, error) {
	query, err := url.ParseQuery(raw)
	switch {
	case err != nil:
		return "", err
	case len(query) == 0:
		return Quorum, nil
	case len(query) > 1 || len(query["level"]) != 1:
		return "", errors.New("the only parameter is level, given once")
	}
	level := Level(strings.ToUpper(query.Get("level")))
	if !slices.Contains(Levels, level) {
		return "", fmt.Errorf("no such level: %q (there are %v)", query.Get("level"), Levels)
	}
	return level, nil
}

// A Report is the reply to a write or a failed read. It has each replica's state when the request ended.
type Report struct {
	Error   string            `json:"error,omitempty"`
	Stored  string            `json:"stored,omitempty"` // writes only: yes, no, or unknown
	Acked   []string          `json:"acked"`
	Missing []string          `json:"missing"`
	Refused map[string]string `json:"refused"`
}

// Status is the reply to GET /status.
type Status struct {
	Replicas []ReplicaStatus `json:"replicas"`
	Requests waitlist.Stats  `json:"requests"`
}

type ReplicaStatus struct {
	Name  string `json:"name"`
	Down  bool   `json:"down"`
	Hints int    `json:"hints"` // keys with a pending hint
	Calls int64  `json:"calls"` // RPCs in flight
}

// WriteJSON replies with v as JSON.
func WriteJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client is gone
}

// WriteError replies with err as a JSON object.
func WriteError(w http.ResponseWriter, status int, err error) {
	WriteJSON(w, status, map[string]string{"error": err.Error()})
}
