package sim

import (
	"reflect"
	"strings"
)

// RaftBacklog returns the total length of the slices and maps inside a RawNode, without its
// Storage. That counts the unsent messages, the unsaved entries and the pending reads, whichever
// input has caused them. The node must be at rest.
func RaftBacklog[Node any](node Node) int { return backlog(reflect.ValueOf(node)) }

func backlog(v reflect.Value) (total int) {
	switch v.Kind() {
	case reflect.Slice, reflect.Map:
		return v.Len()
	case reflect.Pointer:
		return backlog(v.Elem())
	case reflect.Struct:
		if strings.HasSuffix(v.Type().PkgPath(), "/raft/v3") {
			for i := range v.NumField() {
				total += backlog(v.Field(i))
			}
		}
	}
	return total
}
