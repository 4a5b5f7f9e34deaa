package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// The checkpoint lets a restarted leader serve committed records while a follower is down. It has Kafka's format:
// the version, the number of entries, and lines of "topic partition offset".

const (
	CheckpointFile    = "replication-offset-checkpoint"
	checkpointVersion = 0
	// Later records are committed again when the followers fetch. Kafka's default is five seconds.
	CheckpointEvery = 100 * time.Millisecond
)

// WriteCheckpoint atomically replaces the high watermarks in dir.
func WriteCheckpoint(dir string, marks map[TopicPartition]int64) error {
	var b bytes.Buffer
	fmt.Fprintln(&b, checkpointVersion)
	fmt.Fprintln(&b, len(marks))
	for name, mark := range marks {
		fmt.Fprintln(&b, name.Topic, name.Index, mark)
	}
	path := filepath.Join(dir, CheckpointFile)
	if err := os.WriteFile(path+".tmp", b.Bytes(), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".tmp", path) // so that a crash leaves the old one or the new one
}

// ReadCheckpoint returns the high watermarks in dir, if there are any.
func ReadCheckpoint(dir string) (map[TopicPartition]int64, error) {
	path := filepath.Join(dir, CheckpointFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return map[TopicPartition]int64{}, nil
	} else if err != nil {
		return nil, err
	}
	marks, err := parseCheckpoint(bytes.NewReader(bytes.TrimSpace(text)))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return marks, nil
}

// parseCheckpoint rejects what it does not understand in full, since the next checkpoint
// would overwrite it.
func parseCheckpoint(r *bytes.Reader) (map[TopicPartition]int64, error) {
	var version, count int
	if _, err := fmt.Fscanln(r, &version); err != nil {
		return nil, err
	}
	if version != checkpointVersion {
		return nil, fmt.Errorf("unknown version %d, want %d", version, checkpointVersion)
	}
	if _, err := fmt.Fscanln(r, &count); err != nil {
		return nil, err
	}
	marks := make(map[TopicPartition]int64)
	for line := 3; r.Len() > 0; line++ {
		var name TopicPartition
		var mark int64
		if _, err := fmt.Fscanln(r, &name.Topic, &name.Index, &mark); err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		if name.Index < 0 || mark < 0 {
			return nil, fmt.Errorf("line %d: negative partition or offset", line)
		}
		marks[name] = mark
	}
	if len(marks) != count {
		return nil, fmt.Errorf("%d partitions, but line 2 says %d", len(marks), count)
	}
	return marks, nil
}

type TopicPartition struct {
	Topic string
	Index int32
}

func (p TopicPartition) String() string { return fmt.Sprintf("%s/%d", p.Topic, p.Index) }
