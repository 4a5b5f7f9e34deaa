package main

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/scenario"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// largest returns a write whose frame, with the id 1, is so many bytes long
// that the length in front of it says n.
func largest(t *testing.T, n int) []byte {
	t.Helper()
	rest := n - len(wire.AppendOps(nil, wire.KindWrite, []wire.Op{{ID: 1}})) + 4
	rest -= len(binary.AppendUvarint(nil, uint64(rest))) - 1
	frame := wire.AppendOps(nil, wire.KindWrite, []wire.Op{{ID: 1, Key: strings.Repeat("k", rest)}})
	require.EqualValues(t, n, binary.BigEndian.Uint32(frame))
	return frame
}

// writesOf is a frame with so many writes like o, under the ids from 1 on.
func writesOf(n int, o wire.Op) []byte {
	ops := make([]wire.Op, n)
	for i := range ops {
		ops[i] = o
		ops[i].ID = uint64(i + 1)
	}
	return wire.AppendOps(nil, wire.KindWrite, ops)
}

// The ids of a client are short and those of a leader grow. A write whose frame
// was just short enough for the leader would make a longer one to its peers, who
// would hang up, again and again.
func TestFrames_WhatAClientMaySendNeverStopsReplication(t *testing.T) {
	ofSize := func(n int) wire.Op { return wire.Op{Key: strings.Repeat("k", n-1), Value: "v"} }
	const stored, rejected = waitlist.EndReached, waitlist.End(0)
	capacity := quick.FullOrShort(10_000, 500)
	for _, try := range []struct {
		name    string
		frame   []byte
		replies int
		end     waitlist.End // of each; not checked if there are many
	}{
		{"no write at all", writesOf(0, wire.Op{}), 0, 0},
		{"an empty write", writesOf(1, wire.Op{}), 1, stored},
		{"one byte less than the largest write", writesOf(1, ofSize(wire.MaxOp-1)), 1, stored},
		{"the largest write", writesOf(1, ofSize(wire.MaxOp)), 1, stored},
		{"one byte more than the largest write", writesOf(1, ofSize(wire.MaxOp+1)), 1, rejected},
		{"one byte less than the largest frame", largest(t, wire.MaxFrame-1), 1, rejected},
		{"the largest frame", largest(t, wire.MaxFrame), 1, rejected},
		{"many of the largest writes", writesOf(15, ofSize(wire.MaxOp)), 15, stored},
		{"more writes than a writer batches", writesOf(wire.MaxBatch+1, wire.Op{Key: "k"}), wire.MaxBatch + 1, stored},
		{"more writes than a list has room for", writesOf(2*capacity, wire.Op{}), 2 * capacity, 0},
	} {
		t.Run(try.name, func(t *testing.T) {
			if len(try.frame) > 2*wire.MaxOp || strings.HasPrefix(try.name, "one byte less") {
				quick.Skip(t)
			}
			bothLists(t, func(t *testing.T, cfg scenario.Config) {
				cfg.Capacity = capacity
				c, lead, _ := started(t, cfg)
				client := dialRaw(t, c.Node(1))
				before := quick.FullOrShort(200, 128) // from 128 on, the leader's ids take two bytes
				for _, a := range talk(t, client, writesOf(before, wire.Op{Key: "before"}), before) {
					require.Equal(t, stored, a.End)
				}
				for _, a := range talk(t, client, try.frame, try.replies) {
					if try.replies < 1000 {
						require.Equal(t, try.end, a.End)
					}
				}
				after := func() waitlist.End { return talk(t, client, writesOf(1, wire.Op{Key: "after"}), 1)[0].End }
				await(func() bool { return after() == stored }) // there is room again when all has settled
				for range quick.FullOrShort(200, 5) {
					require.Equal(t, stored, after(), "replication has stopped")
				}
				await(func() bool { // every peer goes on, not only a majority
					n := c.Node(1).Store.Len()
					return c.Node(2).Store.Len() == n && c.Node(3).Store.Len() == n
				})
				assert.Zero(t, scenario.Drain(lead, patience))
			})
		})
	}
}

func TestFrames_OneThatIsTooLongEndsItsOwnConnectionOnly(t *testing.T) {
	bothLists(t, func(t *testing.T, cfg scenario.Config) {
		c, lead, _ := started(t, cfg)
		bad, good := dialRaw(t, c.Node(1)), dialRaw(t, c.Node(1))
		_, _ = bad.conn.Write(largest(t, wire.MaxFrame+1)) // the leader may hang up before it has all
		_, _, err := bad.in.Next()
		require.Error(t, err)
		got := talk(t, good, writesOf(1, wire.Op{Key: "a", Value: "1"}), 1)
		assert.Equal(t, waitlist.EndReached, got[0].End)
		assert.Zero(t, scenario.Drain(lead, patience))
	})
}
