package bench

import (
	"slices"

	"golang.org/x/sync/errgroup"

	"tributary/internal/builtin/train"
	"tributary/worker"
)

// bareRounds is the baseline for the simulator's speed: federated averaging as a plain loop, with the settings of
// smallFederated hard-coded. It returns the number of test examples that its last evaluation classifies correctly.
func bareRounds(task *worker.Task, cores int) (right int, err error) {
	const rounds, cohort, batch, every, lr = 100, 10, 10, 10, float32(0.03)
	data, test := task.Train, task.Test
	type learner struct {
		train.Model
		x []float32
		y []int32
		g []float32
	}
	models := make([]learner, cores)
	p := 0
	for i := range models {
		m, err := task.NewModel()
		if err != nil {
			return 0, err
		}
		if i == 0 {
			for _, t := range m.Tensors() {
				p += t.Len
			}
		}
		models[i] = learner{m, make([]float32, batch*data.Dim), make([]int32, batch), make([]float32, p)}
	}
	x, locals, corrects := make([]float32, p), make([][]float32, cohort), make([]int, cores)
	for i := range locals {
		locals[i] = make([]float32, p)
	}
	for round := range rounds {
		var g errgroup.Group
		for core := range cores {
			g.Go(func() error {
				m := &models[core]
				for i := core; i < cohort; i += cores {
					w, part := locals[i], task.Parts[(round*cohort+i)%len(task.Parts)]
					copy(w, x)
					for examples := range slices.Chunk(part, batch) {
						n := len(examples)
						data.Gather(examples, m.x[:n*data.Dim], m.y[:n])
						m.Grad(w, m.x[:n*data.Dim], m.y[:n], n, m.g)
						for j, d := range m.g {
							w[j] -= lr * d
						}
					}
				}
				if (round+1)%every == 0 { // This evaluates the previous round's model, which takes the same time.
					lo, hi := core*test.N/cores, (core+1)*test.N/cores
					_, corrects[core] = m.Eval(x, test.X[lo*test.Dim:hi*test.Dim], test.Y[lo:hi], hi-lo)
				}
				return nil
			})
		}
		if err := g.Wait(); err != nil {
			return 0, err
		}
		clear(x)
		for _, w := range locals { // The mean needs no weights, because all clients have equally many examples.
			for j, v := range w {
				x[j] += v / cohort
			}
		}
	}
	for _, n := range corrects {
		right += n
	}
	return right, nil
}
