package lab

import (
	"context"
	"fmt"

	"tributary/internal/research/landscape"
	"tributary/worker"
)

// CurvatureCmd is the command `curvature`, which measures the curvature of the loss at trained models.
type CurvatureCmd struct{ finishedFlags }

// Run measures one model after the other, each on all cores.
func (c *CurvatureCmd) Run(ctx context.Context) error {
	all, err := c.open()
	if err != nil {
		return err
	}
	for _, m := range all {
		forks := make([]*worker.LossSurface, c.cores(m.around.Batches())-1)
		for i := range forks {
			if forks[i], err = m.around.Fork(m.task); err != nil {
				return err
			}
		}
		x, s := m.around.Curvature(ctx, m.params, forks...), m.task.Spec
		if ctx.Err() != nil {
			return ctx.Err()
		}
		fmt.Printf(`%s
largest eigenvalue  %.4g  of the Hessian of the training loss (%d examples)
stable rate         %.4g  = 2/eigenvalue: gradient descent diverges above it; adaptive optimizers have their own scale
gradient            %.4g  its norm; the loss bends by %.4g along it
`, m.name, x.Largest, m.around.Examples(), landscape.StableRate(x.Largest), x.Gradient, x.Along)
		if rate, err := s.BaseLR(); err == nil && !s.IsFederated() && !s.IsDecentralized() {
			fmt.Printf("2/rate              %.4g  at the job's base rate, %v (%s)\n", 2/rate, rate, s.Optimizer.Rule)
		}
	}
	return nil
}
