package worker

import (
	"math"

	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/measure"
)

// ClientEval is the result of evaluating a model on the examples of one client.
type ClientEval struct {
	loss       float64 // loss is the sum over the n examples.
	correct, n int
	residuals  measure.Residuals // It is zero unless the label is continuous.
}

// Answer returns the result as a site reports it.
func (e ClientEval) Answer() measure.Answer {
	if e.n == 0 {
		return measure.Answer{}
	}
	n := float64(e.n)
	metrics := map[string]float64{measure.Accuracy.Name: float64(e.correct) / n}
	if e.residuals.N > 0 {
		metrics = e.residuals.Metrics()
	}
	return measure.Answer{Examples: n, Loss: e.loss / n, Metrics: metrics}
}

// SetClientEvals records the combined results of clients in r.
func (t *Task) SetClientEvals(r *watch.Round, of []ClientEval) {
	if !t.Train.Continuous {
		r.Judged = SumClientEvals(of)
		return
	}
	answers := make([]measure.Answer, len(of))
	for i := range of {
		answers[i] = of[i].Answer()
	}
	r.SetEvaluation(answers)
}

// Evaluators returns the clients that evaluate the model after the given update. It returns none if the job does not
// evaluate on clients.
func (t *Task) Evaluators(update uint64) []int {
	return round.Evaluators(t.Spec.Seed, update, t.Spec.Federated.Clients, t.Spec.Evaluators())
}

// SumClientEvals combines the results of clients, in order, into the accuracy and mean loss over all their examples. It
// returns nil if there are no results.
func SumClientEvals(of []ClientEval) *watch.Judged {
	if len(of) == 0 {
		return nil
	}
	var all ClientEval
	for _, x := range of {
		all.loss, all.correct, all.n = all.loss+x.loss, all.correct+x.correct, all.n+x.n
	}
	out := &watch.Judged{Judges: len(of)}
	if all.n > 0 {
		out.ClientAccuracy, out.ClientLoss = new(float64(all.correct)/float64(all.n)), all.loss/float64(all.n)
	}
	if math.IsNaN(out.ClientLoss) || math.IsInf(out.ClientLoss, 0) { // JSON has no such numbers
		out.ClientLoss = 0
	}
	return out
}
