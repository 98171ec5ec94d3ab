package worker

import (
	"context"
	"math"
	"sync"

	"tributary/internal/builtin/train"
	"tributary/internal/research/landscape"
	"tributary/measure"
)

// Curvature describes the first and second derivatives of the loss at a point.
type Curvature struct {
	Largest  float64 // Largest is the largest eigenvalue of the Hessian.
	Gradient float64 // Gradient is the norm of the gradient.
	Along    float64 // Along is the curvature in the direction of the gradient.
}

// lanczosSteps is the number of Lanczos iterations, which gives the largest eigenvalue to about three digits.
const lanczosSteps = 16

// Curvature measures the curvature of the sample's loss at params. Each of the forks of a shares the work in its own
// goroutine; the result does not depend on their number. The result is invalid if ctx ends.
func (a *LossSurface) Curvature(ctx context.Context, params []float32, forks ...*LossSurface) Curvature {
	n := a.size()
	params = params[:n]
	team := sampleTeam{members: append([]*LossSurface{a}, forks...)}
	for range team.members {
		team.results = append(team.results, make([]float32, n))
	}
	g, v32 := make([]float64, n), make([]float32, n)
	team.mean(ctx, g, func(m train.Model, x []float32, y []int32, out []float32) { m.Grad(params, x, y, len(y), out) })
	times := func(v, product []float64) {
		for i, x := range v {
			v32[i] = float32(x)
		}
		team.mean(ctx, product, func(m train.Model, x []float32, y []int32, out []float32) { m.HVP(params, v32, x, y, len(y), out) })
	}
	ritz, _, _ := landscape.Lanczos(times, landscape.Draw(a.seed, 0, n), lanczosSteps)
	c := Curvature{Largest: ritz[len(ritz)-1], Gradient: math.Sqrt(landscape.Squares(g))}
	if c.Gradient > 0 {
		c.Along = landscape.Rayleigh(times, g)
	}
	return c
}

// sampleBatch is the number of examples that one goroutine takes at a time.
const sampleBatch = 128

// Batches returns the number of batches in the sample, which is the most goroutines that [LossSurface.Curvature] can
// use.
func (a *LossSurface) Batches() int { return (len(a.y) + sampleBatch - 1) / sampleBatch }

// sampleTeam divides the batches of one sample among goroutines.
type sampleTeam struct {
	members []*LossSurface
	results [][]float32 // results holds each member's result for its latest batch.
}

// mean overwrites sum with the mean over the sample, given f for the mean over a batch. Batches
// are added in their order, whichever goroutine computed them.
func (t *sampleTeam) mean(ctx context.Context, sum []float64, f func(m train.Model, x []float32, y []int32, out []float32)) {
	clear(sum)
	x, y := t.members[0].x, t.members[0].y
	for lo, dim := 0, len(x)/len(y); lo < len(y) && ctx.Err() == nil; {
		var wg sync.WaitGroup
		var shares []float64
		for k := 0; k < len(t.members) && lo < len(y); k, lo = k+1, lo+sampleBatch {
			from, to := lo, min(lo+sampleBatch, len(y))
			shares = append(shares, float64(to-from)/float64(len(y)))
			wg.Go(func() { f(t.members[k].model, x[from*dim:to*dim], y[from:to], t.results[k]) })
		}
		wg.Wait()
		for k, share := range shares {
			for i, v := range t.results[k] {
				sum[i] += float64(share * float64(v))
			}
		}
	}
}

// curvatureExamples limits the sample on which the curvature is measured during training.
const curvatureExamples = 1000

// curvature returns the sharpness and gradient norm at params if the job sets eval.curvature, and nil otherwise.
func (t *Task) curvature(params []float32) []measure.Value {
	if !t.Spec.Eval.Curvature {
		return nil
	}
	a, err := t.LossSurface(curvatureExamples)
	if err != nil { // such a job is refused
		return nil
	}
	c := a.Curvature(context.Background(), params)
	return []measure.Value{measure.Sharpness.Of(c.Largest), measure.GradientNorm.Of(c.Gradient)}
}
