package main

import (
	"context"
	"fmt"
	"path/filepath"

	"tributary/curves"
	"tributary/measure"
	"tributary/search/landscape"
	"tributary/worker"
)

// curvatureCmd measures how the loss bends at finished models.
type curvatureCmd struct{ finishedFlags }

// Run measures one model after the other, each on all cores.
func (c *curvatureCmd) Run(ctx context.Context) error {
	all, err := c.open()
	if err != nil {
		return err
	}
	for _, m := range all {
		forks := make([]*worker.Around, c.cores(m.around.Batches())-1)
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
stable rate         %.4g  = 2/eigenvalue: gradient descent diverges above it; adaptive rules have their own scale
gradient            %.4g  its norm; the loss bends by %.4g along it
`, m.name, x.Largest, m.around.Examples(), landscape.StableRate(x.Largest), x.Gradient, x.Along)
		if rate, err := s.BaseLR(); err == nil && !s.IsFederated() && !s.IsDecentralized() {
			fmt.Printf("2/rate              %.4g  at the job's base rate, %v (%s)\n", 2/rate, rate, s.Optimizer.Rule)
		}
	}
	return nil
}

// curvatures draws the largest eigenvalue of a run with eval.curvature beside 2/rate.
func (u *up) curvatures(o *outcome) error {
	if !u.spec.Eval.Curvature {
		return nil
	}
	var panels []curves.Panel
	for _, m := range []measure.Measure{measure.Sharpness, measure.GradientNorm} {
		byStep, err := u.reported(m)
		if err != nil {
			return err
		}
		byStep[o.Step], _ = measure.Find(o.Measures, m.Name)
		x, y := o.series(byStep)
		panels = append(panels, curves.Panel{Label: m.Title, Log: true, Lines: []curves.Line{{X: x, Y: y}}})
	}
	limit := curves.Line{Name: "2/rate", X: panels[0].Lines[0].X}
	for _, step := range limit.X {
		limit.Y = append(limit.Y, 2/u.pipe.LR(max(1, uint64(step))))
	}
	panels[0].Lines = append(panels[0].Lines, limit)
	path := filepath.Join(u.dir, "curvature.svg")
	u.show.say("curvature      %s", path)
	return curves.Chart(path, "updates", false, panels...)
}
