package watch

import "tributary/measure"

// RoundsFile is the name of the file of rounds in the folder of a federated job.
const RoundsFile = "rounds.jsonl"

// Round is a round of a federated job: a line of [RoundsFile].
type Round struct {
	Round    uint64  `json:"round"`           // from 1
	Voids    uint64  `json:"voids,omitempty"` // times that it was opened before, without result
	Time     float64 `json:"time,omitempty"`  // when it closed, in seconds that clients took
	Clients  []Drawn `json:"clients"`
	Loss     float64 `json:"loss"`                // of the clients that counted, by weight
	Accuracy float64 `json:"accuracy,omitempty"`  // on the test examples; absent if not measured
	TestLoss float64 `json:"test_loss,omitempty"` // absent also if it is not finite
	// Measures take the place of these two for a policy.
	Measures []measure.Value `json:"measures,omitempty"`
	*Judged                  // nil unless clients evaluate the model
	*Apart                   // nil with a server
}

// Measured are the figures of the model, first what it is judged by; none if it was not evaluated.
func (r *Round) Measured() []measure.Value {
	return (&Status{Measures: r.Measures, Accuracy: r.Accuracy}).Measured()
}

// Judged is what clients make of the model after a round, on examples of their own and
// weighed by them.
type Judged struct {
	Judges         int     `json:"judges"` // how many clients
	ClientAccuracy float64 `json:"client_accuracy"`
	ClientLoss     float64 `json:"client_loss,omitempty"` // absent if it is not finite
}

// Apart says how far nodes without a server are apart. The other figures of the [Round]
// are then those of their mean model.
type Apart struct {
	Distance float64 `json:"consensus_distance"`
	Worst    float64 `json:"worst_accuracy,omitempty"` // of all nodes
}

// Drawn is a client that a round asked.
type Drawn struct {
	Client   int     `json:"client"`
	Asked    uint64  `json:"asked,omitempty"` // the round that asked it, if that was an earlier one
	Took     float64 `json:"took,omitempty"`  // seconds, once it is done
	Examples int     `json:"examples"`
	Loss     float64 `json:"loss"` // 0 unless it counted
	Outcome  string  `json:"outcome"`
}

// The outcomes of a client.
const (
	Counted   = "counted"
	NotFinite = "not finite"
	TooLarge  = "too large" // beyond federated.max_delta
	Failed    = "failed"    // nothing came of it
	TooLate   = "too late"  // the round had closed
	Expected  = "expected"  // the round had closed, and it may count in a later one
	LeftOut   = "left out"  // by decisions that were replayed, which don't say why
)
