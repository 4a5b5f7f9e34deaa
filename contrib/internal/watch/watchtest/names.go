package watchtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// Role is a ListName that returns "commits" for "commits/4711".
func Role(name string) string {
	role, _, _ := strings.Cut(name, "/")
	return role
}

// Partitions watches 200 logs, from "commits/0" on. Each has committed one write. A second write of
// "commits/177" has been uncommitted for 90 seconds, although its request has timed out.
func Partitions(t *testing.T, instrument func(waitlist.Options) waitlist.Options, watch func(*Log)) {
	clock := waitlist.NewFakeClock(time.Unix(1000, 0))
	for i := range 200 {
		log := waitlist.NewWatermarkList(0, instrument(waitlist.Options{Name: fmt.Sprint("commits/", i), Clock: clock}))
		watch(log)
		log.Appended(0)
		_, err := log.SetQuorum(waitlist.All(1), nil)
		require.NoError(t, err)
		write := func(index int) {
			require.NoError(t, log.Add(index, drop))
			log.Appended(index)
		}
		write(1)
		log.Ack(1, 1)
		if i == 177 {
			write(2)
		}
	}
	clock.Advance(90 * time.Second)
}
