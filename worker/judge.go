package worker

import (
	"math"

	"tributary/round"
	"tributary/watch"
)

// Judgement is what a client finds of a model on examples of its own.
type Judgement struct {
	loss       float64 // sum over the examples
	correct, n int
}

// Judges are the clients that evaluate the model after an update; none if the job wants
// none.
func (t *Task) Judges(update uint64) []int {
	f := &t.Spec.Federated
	return round.Evaluators(t.Spec.Seed, update, f.Clients, f.Evaluated())
}

// Judged sums up what clients found, in their order; nil if there are none.
func Judged(of []Judgement) *watch.Judged {
	if len(of) == 0 {
		return nil
	}
	var all Judgement
	for _, x := range of {
		all.loss, all.correct, all.n = all.loss+x.loss, all.correct+x.correct, all.n+x.n
	}
	out := &watch.Judged{Judges: len(of)}
	if all.n > 0 {
		out.ClientAccuracy, out.ClientLoss = float64(all.correct)/float64(all.n), all.loss/float64(all.n)
	}
	if math.IsNaN(out.ClientLoss) || math.IsInf(out.ClientLoss, 0) { // JSON has no such numbers
		out.ClientLoss = 0
	}
	return out
}
