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
func (g *gather[P, T]) classOfItem(err error, known *statusClasses) waitlist.Class {
	if g.classify == nil {
		return known.of(err)
	}
	return g.classOf(err)
}

// statusClass returns the class of the gRPC status in err. It returns 0 if err has no status, or if
// a method of err panics, as that of a nil pointer may.
func statusClass(err error) (class waitlist.Class) {
	guard.Each(guard.Ignore, func() { class = waitlist.Class(grpccode.Classify(err)) })
	return class
}

// statusClasses is statusClass for the errors of many items. The items may share an error whose
// size grows with their number, so each error is classified only once. The keys are as in
// mask.Memo.
type statusClasses map[reflect.Value]waitlist.Class

func (known *statusClasses) of(err error) waitlist.Class {
	key := reflect.ValueOf(err)
	class, ok := (*known)[key]
	if ok {
		return class
	}
	if *known == nil {
		*known = statusClasses{}
	}
	class = statusClass(err)
	(*known)[key] = class
	return class
}
