//go:build unix

package main

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"

	"go.etcd.io/raft/v3"
)

// requestID names a request. It is drawn at random, for the log still has the commands of
// earlier lives, and applying them must not answer somebody who asks today.
type requestID [16]byte

func newRequestID() (id requestID) {
	_, _ = rand.Read(id[:]) // never fails
	return id
}

func (id requestID) String() string { return hex.EncodeToString(id[:]) }

// command is what the log replicates: set a key, on behalf of a request.
type command struct {
	id    requestID
	key   string
	value []byte
}

func (c command) encode() []byte {
	b := binary.AppendUvarint(c.id[:], uint64(len(c.key)))
	b = append(b, c.key...)
	return append(b, c.value...)
}

var errBadCommand = errors.New("the log holds something that is not a command")

func decodeCommand(b []byte) (command, error) {
	var id requestID
	if len(b) < len(id) {
		return command{}, errBadCommand
	}
	b = b[copy(id[:], b):]
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return command{}, errBadCommand
	}
	b = b[n:]
	return command{id: id, key: string(b[:size]), value: b[size:]}, nil
}

// checkCommands returns an error if the log has an entry that cannot be applied, so that a
// node finds out before it appends to that log or replicates it.
func checkCommands(log raft.Storage) error {
	last, err := log.LastIndex()
	if err != nil || last < firstIndex {
		return err
	}
	entries, err := log.Entries(firstIndex, last+1, math.MaxUint64)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if len(e.GetData()) == 0 { // a leader's first entry
			continue
		}
		if _, err := decodeCommand(e.GetData()); err != nil {
			return fmt.Errorf("entry %d: %w", e.GetIndex(), err)
		}
	}
	return nil
}

// store is the state machine: what the applied part of the log amounts to. It is kept
// in memory; a node that starts applies its log from the beginning.
type store struct {
	mu     sync.RWMutex
	values map[string][]byte
}

func (s *store) apply(c command) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values[c.key] = c.value
}

func (s *store) get(key string) (value []byte, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	value, ok = s.values[key]
	return value, ok
}

func (s *store) snapshot() map[string][]byte {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return maps.Clone(s.values)
}
