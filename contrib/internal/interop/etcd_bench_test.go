package interop

import (
	"fmt"
	"testing"

	etcd "go.etcd.io/etcd/pkg/v3/wait"

	"github.com/waitlist-go/waitlist/contrib/etcdwait"
)

// Each benchmark runs etcd's and ours in turn. Compare them with
// go test -bench . -count 10 | benchstat -col /list -

var waits = []struct {
	name string
	make func() etcdwait.Wait
}{
	{"etcd", func() etcdwait.Wait { return etcd.New() }},
	{"ours", etcdwait.New},
}

var times = []struct {
	name string
	make func() etcdwait.WaitTime
}{
	{"etcd", func() etcdwait.WaitTime { return etcd.NewTimeList() }},
	{"ours", func() etcdwait.WaitTime { return etcdwait.NewTimeList() }},
}

// BenchmarkRegisterTrigger is one proposal: its id is registered, triggered and received, while
// others are parked.
func BenchmarkRegisterTrigger(b *testing.B) {
	for _, parked := range []uint64{0, 1000, 100_000} {
		for _, of := range waits {
			b.Run(fmt.Sprintf("parked=%d/list=%s", parked, of.name), func(b *testing.B) {
				w := of.make()
				for id := range parked {
					w.Register(1<<40 + id)
				}
				b.ReportAllocs()
				for id := uint64(1); b.Loop(); id++ {
					ch := w.Register(id)
					w.Trigger(id, nil)
					<-ch
				}
			})
		}
	}
}

// BenchmarkWaitTime is one wait for an applied index that is released at once, while
// others wait for higher ones.
func BenchmarkWaitTime(b *testing.B) {
	for _, parked := range []uint64{0, 1000} {
		for _, of := range times {
			b.Run(fmt.Sprintf("parked=%d/list=%s", parked, of.name), func(b *testing.B) {
				w := of.make()
				for deadline := range parked {
					w.Wait(1<<40 + deadline)
				}
				b.ReportAllocs()
				for index := uint64(1); b.Loop(); index++ {
					ch := w.Wait(index)
					w.Trigger(index)
					<-ch
				}
			})
		}
	}
}
