//go:build unix

package rpc

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/waitlist-go/waitlist/examples/coordinator/internal/api"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
)

// A Server serves a replica's cells to the coordinator:
//
//	GET /?replica=NAME&key=KEY   returns its version of the key, or the zero Cell
//	PUT /?replica=NAME&key=KEY   keeps the newer of this version and its own
//
// It checks the name, so that another process at the same address cannot vote for this replica.
type Server struct{ *storage.Replica }

func (r Server) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	query := req.URL.Query()
	name, key := query.Get("replica"), query.Get("key")
	var cell storage.Cell
	switch {
	case name != r.Name:
		http.Error(w, fmt.Sprintf("this is %s, not %s", r.Name, name), http.StatusMisdirectedRequest)
	case req.Method == http.MethodGet:
		api.WriteJSON(w, http.StatusOK, r.Get(key))
	case json.NewDecoder(http.MaxBytesReader(w, req.Body, storage.MaxBody)).Decode(&cell) != nil:
		http.Error(w, "this is no cell", http.StatusBadRequest)
	default:
		if err := r.Put(key, cell); err != nil {
			http.Error(w, err.Error(), http.StatusInsufficientStorage)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}
}
