package main

import "sync"

// A topology holds the current ring, and tracks the requests that use it. Call set first.
type topology struct {
	changing sync.Mutex // held for the whole of a membership change

	mu    sync.Mutex
	ring  ring
	users *sync.WaitGroup // of ring
}

// acquire returns the ring for one request, which calls release once it is decided.
func (t *topology) acquire() (_ ring, release func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.users.Add(1)
	return t.ring, t.users.Done
}

func (t *topology) current() ring {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ring
}

// set gives r to new requests, and waits for those that use the previous ring. Their groups' timeouts bound the wait.
func (t *topology) set(r ring) {
	t.mu.Lock()
	previous := t.users
	t.ring, t.users = r, new(sync.WaitGroup)
	t.mu.Unlock()
	if previous != nil {
		previous.Wait()
	}
}
