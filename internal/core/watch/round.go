package watch

import (
	"tributary/internal/core/privacy"
	"tributary/measure"
)

// RoundsFile is the name of the file of rounds in the folder of a federated job.
const RoundsFile = "rounds.jsonl"

// Round is a round of a federated job: a line of [RoundsFile].
type Round struct {
	Round    uint64  `json:"round"`           // from 1; 0 for the evaluation in a study of zero rounds
	Voids    uint64  `json:"voids,omitempty"` // number of earlier attempts that were aborted
	Time     float64 `json:"time,omitempty"`  // when it closed, in seconds of client time
	Clients  []Drawn `json:"clients"`
	Loss     float64 `json:"loss"`                // weighted mean over the clients that counted
	Accuracy float64 `json:"accuracy,omitempty"`  // on the test examples; absent if not measured
	TestLoss float64 `json:"test_loss,omitempty"` // absent also if it is not finite
	// Measures replace Accuracy and TestLoss when the model is a policy. They stand beside them when the objective has a
	// metric of its own, which comes first.
	Measures []measure.Value `json:"measures,omitempty"`
	// FitMetrics and ClientMetrics are the means, weighted by examples, of the metrics that the clients' own code
	// reported for training and for evaluation.
	FitMetrics    map[string]float64 `json:"fit_metrics,omitempty"`
	ClientMetrics map[string]float64 `json:"client_metrics,omitempty"`
	// FitSums and ClientSums are the sums of those metrics that are lists.
	FitSums    map[string][]float64 `json:"fit_sums,omitempty"`
	ClientSums map[string][]float64 `json:"client_sums,omitempty"`
	// PartialSums describes those sums and means that lack some of the clients that were counted.
	PartialSums []PartialSum `json:"partial_sums,omitempty"`
	// EvaluatedBy names the sites of run_server whose evaluation has counted.
	EvaluatedBy []string `json:"evaluated_by,omitempty"`
	// ClientEvaluations has each client's own evaluation, in simulations and under run_server.
	ClientEvaluations []ClientEvaluation `json:"client_evaluations,omitempty"`
	// Amendments describes the changes of settings and sites that a resumed study has made before this round.
	Amendments []string `json:"amendments,omitempty"`
	// NodeDistances holds [Consensus.Nodes] in the rounds in which a decentralized job is evaluated.
	NodeDistances []float64 `json:"node_distances,omitempty"`
	// Unsummed names the metrics that have no sum, because the clients reported tables with different rows.
	Unsummed []string        `json:"unsummed,omitempty"`
	Privacy  *privacy.Report `json:"privacy,omitempty"` // nil unless the job is private; see [Round.SetPrivacy]
	*Judged                  // nil unless clients evaluate the model
	*Apart                   // nil unless the job is decentralized
}

// Measured returns the model's evaluation metrics after the round, the primary metric first. It returns none if the
// model was not evaluated.
func (r *Round) Measured() []measure.Value {
	return (&Status{Measures: r.Measures, Accuracy: r.Accuracy}).Measured()
}

// SetFit records the metrics that the counted clients reported about their training, and returns their mean loss.
func (r *Round) SetFit(answers []measure.Answer) (loss float64) {
	mean, n := measure.Average(answers)
	r.FitMetrics, r.FitSums = mean.Metrics, mean.Lists
	r.noteSums("fit", mean, answers, n)
	return mean.Loss
}

// SetEvaluation records the clients' answers to an evaluation of the model after the round. Answers without examples
// are skipped.
func (r *Round) SetEvaluation(answers []measure.Answer) {
	if mean, n := measure.Average(answers); n > 0 {
		r.Judged = &Judged{Judges: n, ClientLoss: mean.Loss}
		if accuracy, ok := mean.Metrics[measure.Accuracy.Name]; ok {
			r.ClientAccuracy = &accuracy
		}
		r.ClientMetrics, r.ClientSums = mean.Metrics, mean.Lists
		r.noteSums("evaluate", mean, answers, n)
	}
}

// ClientEvaluation is the result of evaluating the model on the examples of one client.
type ClientEvaluation struct {
	Client   int                `json:"client"`
	Site     string             `json:"site,omitempty"` // the name of a site of run_server
	Examples int                `json:"examples"`
	Loss     float64            `json:"loss"`
	Metrics  map[string]float64 `json:"metrics,omitempty"`
}

// AddClientEvaluation records the scalar metrics of a client's evaluation, unless the answer has no result or the round
// is private. site is the client's name, if it has one.
func (r *Round) AddClientEvaluation(client int, site string, a measure.Answer) {
	if r.Privacy != nil || a.Check() != nil {
		return
	}
	a.Trim()
	r.ClientEvaluations = append(r.ClientEvaluations, ClientEvaluation{client, site, int(a.Examples), a.Loss, a.Metrics})
}

// SetPrivacy adds the guarantee of a private job after the round, and clears everything that follows from the clients'
// data without noise. It does nothing if report is nil.
func (r *Round) SetPrivacy(report *privacy.Report) {
	if report == nil {
		return
	}
	r.Privacy, r.Loss, r.FitMetrics, r.ClientMetrics, r.Judged = report, 0, nil, nil, nil
	r.FitSums, r.ClientSums, r.PartialSums, r.Unsummed = nil, nil, nil, nil
	r.ClientEvaluations = nil
	for i := range r.Clients {
		c := &r.Clients[i]
		c.Took, c.Examples, c.Loss = 0, 0, 0
		c.Reason = ""
	}
}

// Judged is the result of evaluating the model on the clients' own examples after a round, weighted by their numbers of
// examples. It is also named [ClientEval].
type Judged struct {
	Judges         int      `json:"judges"`                    // number of clients that evaluated
	ClientAccuracy *float64 `json:"client_accuracy,omitempty"` // nil unless a client has reported an accuracy
	ClientLoss     float64  `json:"client_loss,omitempty"`     // absent if it is not finite
}

// ClientEval is the result of evaluating the model on the clients' own examples. It is an alias because [Round] embeds
// the struct under its released name, Judged.
type ClientEval = Judged

// Apart describes how much the nodes' models differ in decentralized training. The other metrics of the [Round] then
// refer to their mean model.
type Apart struct {
	Distance float64 `json:"consensus_distance"`
	Worst    float64 `json:"worst_accuracy,omitempty"` // the lowest accuracy of any node
}

// Drawn describes a client that was sampled for a round, and its outcome.
type Drawn struct {
	Client   int     `json:"client"`
	Site     string  `json:"site,omitempty"`  // the name of a site of run_server
	Asked    uint64  `json:"asked,omitempty"` // the round that sampled it, if that was an earlier one
	Took     float64 `json:"took,omitempty"`  // seconds, once it is done
	Examples int     `json:"examples"`
	Loss     float64 `json:"loss"` // 0 unless it counted
	Outcome  string  `json:"outcome"`
	Reason   string  `json:"reason,omitempty"` // why a client with its own code has [Failed]; it quotes no data
}

// The outcomes of a client.
const (
	Counted   = "counted"
	NotFinite = "not finite"
	TooLarge  = "too large" // beyond federated.max_delta
	Failed    = "failed"    // the client returned no update
	TooLate   = "too late"  // the round had closed
	Expected  = "expected"  // the round had closed, and it may count in a later one
	LeftOut   = "left out"  // excluded by replayed decisions, which record no reason
)
