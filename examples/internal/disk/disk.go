//go:build unix

// Package disk has the file operations that the examples' logs share.
package disk

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// OpenLocked opens or creates a file, and locks it until it is closed or the process dies. Do not remove a lock
// file: two processes could then lock different files of the same name.
func OpenLocked(path string, perm os.FileMode) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, perm)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = ErrLocked
		}
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// ErrLocked means that the file is already locked.
var ErrLocked = errors.New("another process is using it")

// SyncDir makes the creation or renaming of a file in dir durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
