package debug

import (
	"container/list"
	"net/http"
	"sync"
)

// Registry serves a page whose lists are added and removed at run time, such as one list for each
// partition of a broker. The page is the same as that of [Handler], except that it is always paged,
// with the worst lists first.
//
// The zero value is ready to use. A Registry is safe for concurrent use and must not be copied.
type Registry struct {
	mu       sync.Mutex
	sources  list.List // of *source, in the order added
	settings list.List // of Setting, likewise
}

// Add puts a [List] on the page, or applies a [Setting] to all lists. The list or setting stays
// until the returned function remove is called. Calling remove again does nothing.
//
// Add a [Clock] before the lists that use it. Several lists may have the same name. The registry
// keeps a list alive until the list is removed, even if the list is closed.
//
// Add panics if list is nil.
func (r *Registry) Add(list Option) (remove func()) {
	if list == nil {
		panic("debug: Registry.Add was given no list")
	}
	var p page
	list.apply(&p)
	if len(p.settings) > 0 {
		return r.insert(&r.settings, p.settings[0])
	}
	p.settings = snapshot[Setting](r, &r.settings)
	p.start()
	return r.insert(&r.sources, p.sources[0])
}

// ServeHTTP serves the page.
func (r *Registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	p := page{sources: snapshot[*source](r, &r.sources), settings: snapshot[Setting](r, &r.settings), alwaysPaged: true}
	p.ServeHTTP(w, req)
}

func (r *Registry) insert(l *list.List, value any) (remove func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := l.PushBack(value)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		l.Remove(e)
		e.Value = nil // the caller may keep remove
	}
}

func snapshot[T any](r *Registry, l *list.List) []T {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make([]T, 0, l.Len())
	for e := l.Front(); e != nil; e = e.Next() {
		all = append(all, e.Value.(T))
	}
	return all
}
