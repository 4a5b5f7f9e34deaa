package waitlistprom_test

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
)

func Example() {
	registry := prometheus.NewRegistry() // or prometheus.DefaultRegisterer
	metrics := waitlistprom.New(waitlistprom.Options{})
	registry.MustRegister(metrics)

	writes := waitlist.New[string](metrics.Instrument(waitlist.Options{Name: "writes", TrackPeers: true}))
	waitlistprom.Watch(metrics, writes)

	handler := promhttp.HandlerFor(registry, promhttp.HandlerOpts{}) // for /metrics
	_ = handler

	_ = writes.Add("a", waitlist.Majority(1, 2, 3), func(waitlist.Outcome[string]) {})
	writes.Ack("a", 1)
	writes.Ack("a", 3)
	show(registry, "waitlist_peer_decided_total")
	// Output:
	// end=reached list=writes peer=3: 1
}

// Peers have the names that a roster gives them.
func ExampleRosterNames() {
	roster := waitlist.NewRoster("ann:7000", "bob:7000", "eve:7000")
	metrics := waitlistprom.New(waitlistprom.Options{PeerName: waitlistprom.RosterNames(roster)})

	writes := waitlist.New[int](metrics.Instrument(waitlist.Options{Name: "writes"}))
	waitlistprom.Watch(metrics, writes)

	everybody := waitlist.All(roster.IDs("ann:7000", "bob:7000", "eve:7000")...)
	_ = writes.Add(1, everybody, func(waitlist.Outcome[int]) {})
	writes.Ack(1, roster.ID("ann:7000"))
	_ = writes.Close()
	show(metrics, "waitlist_peer_missing_total")
	// Output:
	// end=closed list=writes peer=bob:7000: 1
	// end=closed list=writes peer=eve:7000: 1
}

// A list for each connection: lists of one name are one series. A closed list is forgotten once
// another list of its name is watched, and what it has counted stays.
func ExampleWatch() {
	metrics := waitlistprom.New(waitlistprom.Options{})
	opts := metrics.Instrument(waitlist.Options{Name: "connections"})

	for range 3 {
		list := waitlist.New[int](opts)
		waitlistprom.Watch(metrics, list)
		_ = list.Add(1, waitlist.All(1), func(waitlist.Outcome[int]) {})
		_ = list.Close() // the connection ends
	}
	show(metrics, "waitlist_added_total")
	// Output:
	// list=connections: 3
}

// show prints the series of one counter that are not 0.
func show(from any, name string) {
	gatherer, ok := from.(prometheus.Gatherer)
	if !ok {
		registry := prometheus.NewRegistry()
		registry.MustRegister(from.(prometheus.Collector))
		gatherer = registry
	}
	families, _ := gatherer.Gather()
	for _, family := range families {
		if family.GetName() != name {
			continue
		}
		for _, m := range family.GetMetric() {
			if m.GetCounter().GetValue() == 0 {
				continue
			}
			for i, l := range m.GetLabel() {
				if i > 0 {
					fmt.Print(" ")
				}
				fmt.Printf("%s=%s", l.GetName(), l.GetValue())
			}
			fmt.Printf(": %v\n", m.GetCounter().GetValue())
		}
	}
}
