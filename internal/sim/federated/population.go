package federated

import (
	"context"
	"math"
	"slices"

	"tributary/fedopt"
	"tributary/internal/core/watch"
	"tributary/measure"
	"tributary/objective"
	"tributary/worker"
)

// population is the code and the data of a job's clients or nodes.
type population interface {
	// cores returns how many clients may train at a time.
	cores() int
	// lends reports whether train returns the trained parameters, and needs no x.Delta.
	lends() bool
	// train runs the local training of client c in a round. It sets the result fields of x, c.Examples and c.Loss. In
	// place of x.Delta it may return the trained parameters, which belong to the caller until the core's next call.
	train(ctx context.Context, core int, round uint64, c *watch.Drawn, x *fedopt.Round[float32]) (trained []float32, err error)
	// summarize adds to r the training metrics of the clients whose updates were aggregated.
	summarize(r *watch.Round)
	// evaluate adds to r the metrics of params, which are the parameters after that round.
	evaluate(ctx context.Context, params []float32, r *watch.Round) error

	// gradients overwrites g[i] with the gradient of node i at x[i] in round r, and fills r.Clients.
	gradients(ctx context.Context, x, g [][]float32, r *watch.Round) error
	// evaluateNodes adds to r the metrics of the nodes' parameters x and of their mean.
	evaluateNodes(ctx context.Context, x [][]float32, mean []float32, r *watch.Round) error
}

// builtIn is the population of a job with a built-in model, whose clients hold parts of one data set.
type builtIn struct{ *simulation }

func (b builtIn) cores() int { return len(b.clients) }

func (builtIn) lends() bool { return false }

func (b builtIn) train(_ context.Context, core int, round uint64, c *watch.Drawn, x *fedopt.Round[float32]) ([]float32, error) {
	b.clients[core].Train(c.Client, round, x)
	c.Examples, c.Loss = len(b.task.Parts[c.Client]), x.Loss
	return nil, b.clients[core].Err()
}

// summarize does nothing, because built-in models report only their loss.
func (builtIn) summarize(*watch.Round) {}

func (b builtIn) evaluate(_ context.Context, params []float32, r *watch.Round) (err error) {
	if b.task.World != nil {
		r.Measures, err = b.task.Measure(params)
		return err
	}
	r.Accuracy, r.TestLoss = b.measure(params)
	b.judge(params, r)
	return b.addMetrics(params, r)
}

func (b builtIn) gradients(ctx context.Context, x, g [][]float32, r *watch.Round) error {
	return b.spread(ctx, len(x), func(c *worker.Clients, i int) {
		examples := min(b.pipe.Spec.Decentralized.Local.Batch, len(b.task.Parts[i]))
		r.Clients[i] = watch.Drawn{Client: i, Examples: examples, Loss: c.Gradient(x[i], i, r.Round, g[i]), Outcome: watch.Counted}
	})
}

func (b builtIn) evaluateNodes(ctx context.Context, x [][]float32, mean []float32, r *watch.Round) error {
	r.Accuracy, r.TestLoss = b.measure(mean)
	if err := b.addMetrics(mean, r); err != nil {
		return err
	}
	losses, right := make([]float64, len(x)), make([]int, len(x))
	if err := b.spread(ctx, len(x), func(c *worker.Clients, i int) { losses[i], right[i] = c.Eval(x[i], 0, b.task.Test.N) }); err != nil {
		return err
	}
	r.Worst = float64(slices.Min(right)) / float64(b.task.Test.N)
	if worst := slices.Max(losses) / float64(b.task.Test.N); b.task.Test.Continuous && worst < math.Inf(1) {
		r.Measures = append(r.Measures, measure.WorstRMSE.Of(b.task.RMSE(worst)))
	}
	return nil
}

// addMetrics sets r.Measures to all evaluation metrics of params, but only for a regression, or if the job's loss
// defines a metric of its own, such as NDCG. It leaves out values that are not finite, which JSON cannot hold.
func (s *simulation) addMetrics(params []float32, r *watch.Round) error {
	if d, _ := objective.Lookup(s.task.Spec.Loss.Rule); len(d.Metrics) == 0 && !s.task.Test.Continuous {
		return nil
	}
	all, err := s.task.Measure(params)
	r.Measures = slices.DeleteFunc(all, func(v measure.Value) bool { return math.IsNaN(v.Value) || math.IsInf(v.Value, 0) })
	return err
}
