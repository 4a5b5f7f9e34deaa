package fanout

import (
	"reflect"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/grpccode"
	"github.com/waitlist-go/waitlist/internal/guard"
)

// classOf returns the class of an error that rpc has returned. It runs user code.
func (f *flight[P, T]) classOf(err error) waitlist.Class {
	if _, ours := err.(resultCountError); ours {
		return 0
	}
	if f.classify == nil {
		return statusClass(err)
	}
	return f.classify(err)
}

// classOfItem is classOf for the error of a Result. The results of one RPC share known.
func (g *gather[P, T]) classOfItem(err error, known *classMemo) waitlist.Class {
	if g.classify == nil {
		return known.of(err, statusClass)
	}
	return g.classOf(err)
}

// classOfRejection is classOf for an error of the replicas function. Only a status that blames the
// request has a class. That class comes from classOf, so that it compares with those of the peers.
func (m *itemized[P, T]) classOfRejection(err error) waitlist.Class {
	if statusClass(err) == 0 {
		return 0
	}
	return m.classOf(err)
}

// statusClass returns the class of the gRPC status in err. It returns 0 if err has no status, or if
// a method of err panics, as that of a nil pointer may.
func statusClass(err error) (class waitlist.Class) {
	guard.Each(guard.Ignore, func() { class = waitlist.Class(grpccode.Classify(err)) })
	return class
}

// classMemo classifies each error only once, because many items may share an error whose size grows
// with their number. The keys are as in mask.Memo.
type classMemo map[reflect.Value]waitlist.Class

func (known *classMemo) of(err error, classify func(error) waitlist.Class) waitlist.Class {
	key := reflect.ValueOf(err)
	class, ok := (*known)[key]
	if ok {
		return class
	}
	if *known == nil {
		*known = classMemo{}
	}
	class = classify(err)
	(*known)[key] = class
	return class
}
