//go:build unix

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// startOrder returns the nodes with the empty ones last, and whether the last must wait until the
// others serve reads. An empty node may have forgotten its acks, so its vote could elect a leader
// that lacks committed writes. The wait keeps it out of that election.
func (c *cluster) startOrder() (ids []uint64, lastWaits bool, err error) {
	var stored, empty, missing []uint64
	for id := uint64(1); id <= clusterSize; id++ {
		switch log, err := os.ReadFile(filepath.Join(c.nodeDir(id), "raft.wal")); {
		case errors.Is(err, os.ErrNotExist):
			missing = append(missing, id)
		case err != nil:
			return nil, false, err
		case len(bytes.TrimRight(log, "\x00")) < 4: // wal.Open drops this as a torn first write
			empty = append(empty, id)
		default:
			stored = append(stored, id)
		}
	}
	// A node stores nothing until a second node has a file. That file may still be empty after a
	// stop during the first election, so only missing files prove a loss.
	if len(stored) > 0 && len(missing) > clusterSize/2 {
		return nil, false, fmt.Errorf("%s: nodes %v have no raft.wal, so committed writes may be lost; "+
			"see Limits in README.md", c.dir, missing)
	}
	return slices.Concat(stored, empty, missing), len(stored) > 0 && len(stored) < clusterSize, nil
}

// awaitReads waits until each of the nodes serves reads, and so has every committed write. If a
// node fails first, it returns that node's error.
func (c *cluster) awaitReads(ctx context.Context, ids []uint64) error {
	cannotRead := func(id uint64) bool {
		_, _, err := c.node(id).Get(ctx, "any")
		return err != nil
	}
	var failure error
	err := retry.Until(ctx, recoveryTimeout, fmt.Sprintf("nodes %v serve reads", ids), func() bool {
		select {
		case failure = <-c.failed:
			return true
		default:
			return !slices.ContainsFunc(ids, cannotRead)
		}
	})
	if err != nil {
		return fmt.Errorf("an empty node cannot join yet, so start the program again: %w", err)
	}
	return failure
}
