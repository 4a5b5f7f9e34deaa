//go:build unix

package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestAskReadIndex_WaitsBrieflyForRoomInTheQueue(t *testing.T) {
	for stuckFor, questions := range map[time.Duration]int{100 * time.Millisecond: 1, time.Minute: 0} {
		synctest.Test(t, func(t *testing.T) {
			r := &Replica{ctx: t.Context(), tasks: make(chan func(), 1)}
			r.TryDo(func() {})
			r.AskReadIndex(7)
			time.Sleep(stuckFor)
			<-r.tasks
			synctest.Wait()
			assert.Len(t, r.tasks, questions, "after the loop was stuck for %v", stuckFor)
		})
	}
}
