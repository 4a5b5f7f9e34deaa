package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// A leader that returns knows its log, but not how much of it was committed, until every
// replica in sync has told what it holds. One that is away would hide from consumers what they
// have seen already. So a broker writes down the high watermarks of what it leads, in the file and
// the form that Kafka has for it: the version, the number of lines, and "topic partition offset".

const (
	checkpointFile    = "replication-offset-checkpoint"
	checkpointVersion = 0
	// What is committed later than the last checkpoint is committed again when the
	// followers are heard. Kafka writes one every five seconds.
	checkpointEvery = 100 * time.Millisecond
)

func writeCheckpoint(folder string, marks map[partitionName]int64) error {
	var b bytes.Buffer
	fmt.Fprintln(&b, checkpointVersion)
	fmt.Fprintln(&b, len(marks))
	for name, mark := range marks {
		fmt.Fprintln(&b, name.topic, name.index, mark)
	}
	path := filepath.Join(folder, checkpointFile)
	if err := os.WriteFile(path+".tmp", b.Bytes(), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".tmp", path) // so that a crash leaves the old one or the new one
}

func readCheckpoint(folder string) (map[partitionName]int64, error) {
	path := filepath.Join(folder, checkpointFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return map[partitionName]int64{}, nil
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
func parseCheckpoint(r *bytes.Reader) (map[partitionName]int64, error) {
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
	marks := make(map[partitionName]int64)
	for line := 3; r.Len() > 0; line++ {
		var name partitionName
		var mark int64
		if _, err := fmt.Fscanln(r, &name.topic, &name.index, &mark); err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		if name.index < 0 || mark < 0 {
			return nil, fmt.Errorf("line %d: negative partition or offset", line)
		}
		marks[name] = mark
	}
	if len(marks) != count {
		return nil, fmt.Errorf("%d partitions, but line 2 says %d", len(marks), count)
	}
	return marks, nil
}
