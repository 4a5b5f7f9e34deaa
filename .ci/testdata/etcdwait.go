// Registers a proposal and triggers it.
package main

import (
	"fmt"
	"log"

	"github.com/waitlist-go/waitlist/contrib/etcdwait"
)

func main() {
	proposals := etcdwait.New()
	result := proposals.Register(1)
	proposals.Trigger(1, "applied")
	if got := <-result; got != "applied" {
		log.Fatalf("the proposal got %v", got)
	}
	fmt.Println("proposal 1 applied")
}
