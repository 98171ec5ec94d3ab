package worker

import (
	"context"
	"math"
	"sync"

	"tributary/measure"
	"tributary/search/landscape"
	"tributary/train"
)

// Curvature is how the loss bends at a point.
type Curvature struct {
	Largest  float64 // eigenvalue of the Hessian
	Gradient float64 // its length
	Along    float64 // curvature in the direction of the gradient
}

// lanczosSteps finds the largest eigenvalue to some three digits.
const lanczosSteps = 16

// Curvature measures the loss of the sample at params. Forks of a work beside it, each in a
// goroutine; the result does not depend on their number. It is void if ctx ends.
func (a *Around) Curvature(ctx context.Context, params []float32, forks ...*Around) Curvature {
	n := a.size()
	params = params[:n]
	team := sampleTeam{members: append([]*Around{a}, forks...)}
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

// Batches is how many goroutines [Around.Curvature] has work for.
func (a *Around) Batches() int { return (len(a.y) + sampleBatch - 1) / sampleBatch }

// sampleTeam shares out the batches of one sample.
type sampleTeam struct {
	members []*Around
	results [][]float32 // of each member's latest batch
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

// curvatureExamples bound the sample that the curvature is measured on while a job trains.
const curvatureExamples = 1000

// curvature are the measures of eval.curvature; none without it.
func (t *Task) curvature(params []float32) []measure.Value {
	if !t.Spec.Eval.Curvature {
		return nil
	}
	a, err := t.Around(curvatureExamples)
	if err != nil { // such a job is refused
		return nil
	}
	c := a.Curvature(context.Background(), params)
	return []measure.Value{measure.Sharpness.Of(c.Largest), measure.GradientNorm.Of(c.Gradient)}
}
