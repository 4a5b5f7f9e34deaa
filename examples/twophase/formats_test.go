//go:build unix

package main

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/internal/fixture"
)

// Each log was opened twice. It holds three commits, of which the second has ended.
func TestReleasedLogsOpen(t *testing.T) {
	fixture.Each(t, func(t *testing.T, dir string) {
		l := reopen(t, dir)
		prefix := "twophase-" + l.id
		require.EqualValues(t, 3, l.epoch)
		require.ElementsMatch(t, []string{prefix + "-1-1", prefix + "-2-2"}, l.unsettled())
	})
}

func TestUnknownRecordIsRejected(t *testing.T) {
	dir := t.TempDir()
	header := seal("twophase 0badcafe 1")
	for _, content := range []string{
		header + seal("!a"),
		header + seal("+a ?b") + seal("+c"),
		header + seal("+"),
		seal("twophase 0badcafe 1 version=3") + seal("+a"),
		seal("threephase 0badcafe 1"),
	} {
		fixture.Rejected(t, filepath.Join(dir, "decisions"), []byte(content), func() error {
			_, err := openLog(dir, nil)
			return err
		})
	}
}
