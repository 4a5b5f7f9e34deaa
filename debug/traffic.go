package debug

import (
	"cmp"
	"fmt"
	"time"

	"github.com/waitlist-go/waitlist/internal/health"
	"github.com/waitlist-go/waitlist/internal/safetext"
)

// trafficView is the results of the requests to a peer.
type trafficView struct {
	Failures  uint64   `json:"failures,omitempty"`
	ErrorRate *float64 `json:"error_rate,omitempty"` // nil without recent results
	LastError string   `json:"last_error,omitempty"`

	// In a fanout group.
	Canceled   uint64  `json:"canceled,omitempty"`
	Latency    float64 `json:"latency_seconds,omitempty"`
	Stragglers int     `json:"stragglers,omitempty"`
	Avoided    bool    `json:"avoided,omitempty"`

	latency string // "" if unknown
}

func newTrafficView(p health.Peer) trafficView {
	r := p.Record
	if r == nil {
		return trafficView{}
	}
	v := trafficView{Failures: r.Failures, Canceled: r.Canceled, Latency: r.Latency.Seconds(), Stragglers: r.Stragglers, Avoided: r.Avoided}
	if rate := p.ErrorRate(); p.Recent.Completed() > 0 {
		v.ErrorRate = &rate
	}
	if p.LastError != nil {
		v.LastError = safetext.Of(p.LastError)
	}
	if r.Successes > 0 {
		v.latency = latency(r.Latency)
	}
	return v
}

// figure is a cell of a group's peer table.
type figure struct{ Name, Value string }

// Figures are the columns that a group adds to the peer table.
func (v trafficView) Figures() []figure {
	rate, avoided := "-", "no"
	if v.ErrorRate != nil {
		rate = percent(*v.ErrorRate)
	}
	if v.Avoided {
		avoided = "yes"
	}
	return []figure{{"Error rate", rate}, {"Latency", cmp.Or(v.latency, "-")}, {"Stragglers", grouped(v.Stragglers)}, {"Avoided", avoided}}
}

func failingDetail(v *health.Evidence) string {
	if v.Blamed {
		return fmt.Sprintf("%s of recent requests failed, far more than on the best peer", percent(v.ErrorRate()))
	}
	return fmt.Sprintf("%s of %s failed", grouped(uint64(v.Recent.Failures)), plural(uint64(v.Recent.Completed()), "recent request"))
}

// blameDetail describes recent errors that blame the request, unless they are why the peer is
// failing.
func blameDetail(v *health.Evidence) string {
	if v.Blamed || v.Recent.Blamed <= 0 {
		return ""
	}
	return fmt.Sprintf("; %s of recent responses blame the request: %s", percent(v.Recent.Blamed/v.Recent.Completed()), safetext.Of(v.LastBlame))
}

func slowDetail(v *health.Evidence) string {
	detail := fmt.Sprintf("responds in %s, other peers in %s", latency(v.Recent.Successes.Mean()), latency(v.Others))
	if v.Slowed {
		return detail + "; it used to take " + latency(v.Best)
	}
	return detail + "; not seen much faster, so it may just be far away"
}

// hedgesView is the hedges of a fanout group.
type hedgesView struct {
	Sent   uint64  `json:"sent"`
	Won    uint64  `json:"won"`
	Denied uint64  `json:"denied"`
	Delay  float64 `json:"delay_seconds"` // 0 until Adaptive has learned one
}

func newHedgesView(r *health.Report) *hedgesView {
	if r.Hedges == nil {
		return nil
	}
	return &hedgesView{r.Hedges.Sent, r.Hedges.Won, r.Hedges.Denied, r.Hedges.Delay.Seconds()}
}

// Group reports whether the list belongs to a fanout group.
func (l listView) Group() bool { return l.Hedges != nil }

// Hedging describes the list's hedges, if it has any.
func (l listView) Hedging() string {
	h := l.Hedges
	if h == nil || *h == (hedgesView{}) {
		return ""
	}
	text := fmt.Sprintf("Hedges: %s sent, %s won, %s denied.", grouped(h.Sent), grouped(h.Won), grouped(h.Denied))
	if h.Delay > 0 {
		text += fmt.Sprintf(" The learned delay is %s.", latency(time.Duration(h.Delay*float64(time.Second))))
	}
	return text
}
