package safetext

import (
	"fmt"
	"reflect"
	"strings"
)

// Name returns the name of a peer. It is [Of], except that it never reads through a pointer: what a client points to may
// change concurrently, and may hold credentials.
func Name(peer any) string {
	if v := reflect.ValueOf(peer); v.Kind() == reflect.Pointer && !printsItself(v.Type()) {
		return cleanText(fmt.Sprintf("%T(%p)", peer, peer))
	}
	return Of(peer)
}

// List joins the texts of the first items with sep, within about limit bytes, and counts the rest. It keeps an error
// about many peers small enough for a gRPC trailer.
func List[T any](items []T, sep string, limit int, text func(T) string) string {
	var list strings.Builder
	for i, item := range items {
		next := Cut(text(item), limit)
		if i > 0 {
			if list.WriteString(sep); list.Len()+len(next) > limit {
				fmt.Fprintf(&list, "and %d more", len(items)-i)
				break
			}
		}
		list.WriteString(next)
	}
	return list.String()
}
