// Parks a write and finds it in a Prometheus registry.
package main

import (
	"fmt"
	"log"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
)

func main() {
	registry := prometheus.NewRegistry()
	metrics := waitlistprom.New(waitlistprom.Options{})
	registry.MustRegister(metrics)
	writes := waitlist.New[int](metrics.Instrument(waitlist.Options{Name: "writes"}))
	waitlistprom.Watch(metrics, writes)
	if err := writes.Add(7, waitlist.All(1), func(waitlist.Outcome[int]) {}); err != nil {
		log.Fatal(err)
	}

	families, err := registry.Gather()
	if err != nil {
		log.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "waitlist_added_total" && f.Metric[0].Counter.GetValue() == 1 {
			fmt.Println(f.GetName(), "counts the write")
			return
		}
	}
	log.Fatalf("the write is not counted: %v", families)
}
