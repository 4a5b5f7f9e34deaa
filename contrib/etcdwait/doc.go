// Package etcdwait is a drop-in replacement for go.etcd.io/etcd/pkg/v3/wait, built on
// waiting lists:
//
//	import wait "github.com/waitlist-go/waitlist/contrib/etcdwait"
//
// Lists from [NewWith] and [NewTimeListWith] work with the metrics adapters and the debug
// page. Triggering a time list visits only the deadlines that it releases.
//
// As in etcd, nothing expires: call Trigger(id, nil) when the client's context ends.
//
// The one difference is that a [WaitTime] ignores a Trigger with a lower deadline than
// before. etcd's moves back, so that a Wait for the higher deadline blocks again.
package etcdwait
