package main

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// largest returns a write whose frame, with the id 1, is so many bytes long
// that the length in front of it says n.
func largest(t *testing.T, n int) []byte {
	t.Helper()
	rest := n - len(appendOps(nil, kindWrite, []op{{id: 1}})) + 4
	rest -= len(binary.AppendUvarint(nil, uint64(rest))) - 1
	frame := appendOps(nil, kindWrite, []op{{id: 1, key: strings.Repeat("k", rest)}})
	require.EqualValues(t, n, binary.BigEndian.Uint32(frame))
	return frame
}

// writesOf is a frame with so many writes like o, under the ids from 1 on.
func writesOf(n int, o op) []byte {
	ops := make([]op, n)
	for i := range ops {
		ops[i] = o
		ops[i].id = uint64(i + 1)
	}
	return appendOps(nil, kindWrite, ops)
}

// The ids of a client are short and those of a leader grow. A write whose frame
// was just short enough for the leader would make a longer one to its peers, who
// would hang up, again and again.
func TestFrames_WhatAClientMaySendNeverStopsReplication(t *testing.T) {
	ofSize := func(n int) op { return op{key: strings.Repeat("k", n-1), value: "v"} }
	const stored, refused = waitlist.EndReached, waitlist.End(0)
	capacity := sized(10_000, 500)
	for _, try := range []struct {
		name    string
		frame   []byte
		answers int
		end     waitlist.End // of each; not checked if there are many
	}{
		{"no write at all", writesOf(0, op{}), 0, 0},
		{"an empty write", writesOf(1, op{}), 1, stored},
		{"one byte less than the largest write", writesOf(1, ofSize(maxOp-1)), 1, stored},
		{"the largest write", writesOf(1, ofSize(maxOp)), 1, stored},
		{"one byte more than the largest write", writesOf(1, ofSize(maxOp+1)), 1, refused},
		{"one byte less than the largest frame", largest(t, maxFrame-1), 1, refused},
		{"the largest frame", largest(t, maxFrame), 1, refused},
		{"many of the largest writes", writesOf(15, ofSize(maxOp)), 15, stored},
		{"more writes than a writer batches", writesOf(maxBatch+1, op{key: "k"}), maxBatch + 1, stored},
		{"more writes than a list has room for", writesOf(2*capacity, op{}), 2 * capacity, 0},
	} {
		t.Run(try.name, func(t *testing.T) {
			bothLists(t, func(t *testing.T, cfg config) {
				cfg.capacity = capacity
				c, lead, _ := started(t, cfg)
				client := dialRaw(t, c.node(1))
				before := sized(200, 128) // from 128 on, the leader's ids take two bytes
				for _, a := range talk(t, client, writesOf(before, op{key: "before"}), before) {
					require.Equal(t, stored, a.end)
				}
				for _, a := range talk(t, client, try.frame, try.answers) {
					if try.answers < 1000 {
						require.Equal(t, try.end, a.end)
					}
				}
				after := func() waitlist.End { return talk(t, client, writesOf(1, op{key: "after"}), 1)[0].end }
				for deadline := time.Now().Add(20 * time.Second); after() != stored; {
					require.True(t, time.Now().Before(deadline), "there is room again when all has settled")
				}
				for range sized(200, 5) {
					require.Equal(t, stored, after(), "replication has stopped")
				}
				require.Eventually(t, func() bool {
					n := c.node(1).store.len()
					return c.node(2).store.len() == n && c.node(3).store.len() == n
				}, 20*time.Second, time.Millisecond, "every peer goes on, not only a majority")
				assert.Zero(t, drain(lead, 10*time.Second))
			})
		})
	}
}

func TestFrames_OneThatIsTooLongEndsItsOwnConnectionOnly(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg config) {
		c, lead, _ := started(t, cfg)
		bad, good := dialRaw(t, c.node(1)), dialRaw(t, c.node(1))
		_, _ = bad.conn.Write(largest(t, maxFrame+1)) // the leader may hang up before it has all
		_, _, err := bad.in.next()
		require.Error(t, err)
		got := talk(t, good, writesOf(1, op{key: "a", value: "1"}), 1)
		assert.Equal(t, waitlist.EndReached, got[0].end)
		assert.Zero(t, drain(lead, 10*time.Second))
	})
}
