// Parks a write, finds it on the debug page, and acks it.
package main

import (
	"fmt"
	"log"
	"net/http/httptest"
	"strings"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/debug"
)

func main() {
	writes := waitlist.New[string](waitlist.Options{Name: "writes"})
	var end waitlist.End
	if err := writes.Add("txn-7", waitlist.Majority(1, 2, 3), func(o waitlist.Outcome[string]) { end = o.End }); err != nil {
		log.Fatal(err)
	}

	page := httptest.NewRecorder()
	debug.Handler(debug.List("writes", writes)).ServeHTTP(page, httptest.NewRequest("GET", "/?list=writes", nil))
	if !strings.Contains(page.Body.String(), "txn-7") {
		log.Fatalf("the write is not on the page:\n%s", page.Body)
	}

	writes.Ack("txn-7", 1)
	writes.Ack("txn-7", 3)
	if end != waitlist.EndReached {
		log.Fatalf("the write ended as %q", end)
	}
	fmt.Println("txn-7", end)
}
