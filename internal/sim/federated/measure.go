package federated

import (
	"context"
	"math"

	"tributary/internal/core/watch"
	"tributary/measure"
	"tributary/worker"
)

// judge evaluates the parameters w on the data of the clients that are chosen to evaluate round r, and records the
// results.
func (s *simulation) judge(w []float32, r *watch.Round) {
	clients := s.task.Evaluators(r.Round)
	of := make([]worker.ClientEval, len(clients))
	s.spread(context.Background(), len(clients), func(c *worker.Clients, i int) { of[i] = c.EvalClient(w, clients[i]) }) // This cannot fail, because its context never ends.
	s.task.SetClientEvals(r, of)
	for i, client := range clients {
		own, _ := measure.Average([]measure.Answer{of[i].Answer()}) // This turns the sums of a regression into its RMSE and R².
		r.AddClientEvaluation(client, "", own)
	}
}

// evalPart is the number of test examples that a core evaluates at a time.
const evalPart = 1000

// measure evaluates the parameters w on the test set, on all cores. It sums the losses in the order of the examples, so
// the result does not depend on the number of cores.
func (s *simulation) measure(w []float32) (accuracy, loss float64) {
	n := s.task.Test.N
	losses, correct := make([]float64, (n+evalPart-1)/evalPart), make([]int, (n+evalPart-1)/evalPart)
	s.spread(context.Background(), len(losses), func(c *worker.Clients, i int) { // This cannot fail, because its context never ends.
		losses[i], correct[i] = c.Eval(w, i*evalPart, min(n, (i+1)*evalPart))
	})
	right := 0
	for i := range losses {
		loss += losses[i]
		right += correct[i]
	}
	if math.IsNaN(loss) || math.IsInf(loss, 0) { // JSON cannot hold these values.
		loss = 0
	}
	return float64(right) / float64(n), loss / float64(n)
}
