package inorder

import (
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
)

// A bubble fails if a goroutine stays behind, so this also checks that an empty queue has none.
func TestQueue_KeepsItsOrderWhileRunsSubmitAndExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			q   Queue
			ran []int
		)
		gate := make(chan struct{})
		q.Submit(func() {
			<-gate
			ran = append(ran, 1)
			q.Submit(func() { ran = append(ran, 3) })
			runtime.Goexit()
		})
		q.Submit(func() { ran = append(ran, 2) })
		synctest.Wait()
		assert.Empty(t, ran)
		close(gate)
		synctest.Wait()
		assert.Equal(t, []int{1, 2, 3}, ran)
	})
}
