package watch

import (
	"maps"
	"slices"
	"strings"

	"tributary/measure"
)

// Client is the status of a registered client.
type Client struct {
	Number int         `json:"number"`
	Name   string      `json:"name"`
	State  ClientState `json:"state"`
	Silent float64     `json:"silent_seconds,omitempty"` // time since its last heartbeat, if that is known
}

// ClientState says what a registered client is doing.
type ClientState string

// The states of a registered client.
const (
	ClientIdle     ClientState = "idle"     // It is connected, and the open round has not invited it.
	ClientTraining ClientState = "training" // The open round is waiting for its update.
	ClientCounted  ClientState = "counted"  // Its update for the open round has arrived.
	ClientLost     ClientState = "lost"     // It has left, or was silent for timeouts.worker.
)

// ClientStates lists the states of a registered client.
var ClientStates = []ClientState{ClientIdle, ClientTraining, ClientCounted, ClientLost}

// The prefixes of the curves for the metrics that clients report about an evaluation and about their training.
const (
	evaluationPrefix = "client_"
	fitPrefix        = "fit_"
)

// ClientMeasure describes the curve with the given name, and reports whether it is a metric of registered clients.
func ClientMeasure(name string) (m measure.Measure, ok bool) {
	for _, known := range []measure.Measure{measure.ClientAccuracy, measure.ClientLoss} {
		if name == known.Name {
			return known, true
		}
	}
	if rest, ok := strings.CutPrefix(name, evaluationPrefix); ok {
		return measure.Measure{Name: name, Title: "client " + rest}, true
	}
	rest, ok := strings.CutPrefix(name, fitPrefix)
	return measure.Measure{Name: name, Title: "training " + rest}, ok
}

// ClientValues returns the means of what the clients reported in and after the round, under the names of their curves.
func (r *Round) ClientValues() (values []measure.Value) {
	all := map[string]float64{}
	for name, x := range r.FitMetrics {
		all[fitPrefix+name] = x
	}
	for name, x := range r.ClientMetrics {
		all[evaluationPrefix+name] = x
	}
	if r.Judged != nil {
		all[measure.ClientLoss.Name] = r.ClientLoss
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		m, _ := ClientMeasure(name)
		values = append(values, m.Of(all[name]))
	}
	return values
}
