package rl

import (
	"tributary/objective"
	"tributary/optim"
)

func init() {
	objective.Register(objective.Def{
		Name:  "ta_lpg",
		Doc:   "learned policy gradient: a recurrent network with given weights says what policy and critic should become",
		Paper: "arXiv:2402.05828; EmptyJackson/groove models/lpg.py",
		Formula: `A GRU reads (r, done, π, e(y), e(y′)) backwards in time, with the column time also the agent's age and lifetime, and gives π̂ and ŷ:

    ln π·π̂ + target_coeff·KL(y‖ŷ)`,
		Notes:   []string{"Only the formula is here: no trained weights come with it. They are the columns lpg.*; rl.AntitheticGradient is the step that trains them."},
		Hypers:  []optim.Hyper{number("target_coeff", 0.5, 0, inf, "weight of the critic's loss")},
		Columns: []string{"rewards", "done", "pi", "y", "y_next"}, Library: true, Estimate: true,
		Loss: learnedGradient,
	})
}

func learnedGradient(b *batch) value {
	times := func(x value, name string) value { return x.Dot(b.Get("lpg." + name)) }
	layer := func(x value, name string) value { return times(x, name).Add(b.Get("lpg." + name + "b")) }
	embed := func(y value) value { return layer(layer(y, "e1").Above(0), "e2") }
	pi, y, alive := b.Get("pi"), b.Get("y"), not(b.Get("done"))
	inputs := b.Get("rewards").ConcatCols(b.Get("done")).ConcatCols(pi.Detach()).ConcatCols(embed(y.Detach())).ConcatCols(embed(b.Get("y_next").Detach()).Mul(alive))
	if b.Has("time") {
		inputs = inputs.ConcatCols(b.Get("time").Spread(pi.Rows(), 2))
	}
	steps := b.Shape.Steps
	h, loss := b.Tape().Full(pi.Rows()/steps, b.Get("lpg.hr").Rows(), 0), b.Tape().Number(0)
	for t := steps - 1; t >= 0; t-- {
		now := func(x value) value { return Rows(x, t, steps, h.Rows()) }
		x := now(inputs)
		h = h.Mul(now(alive))
		reset, keep := layer(x, "ir").Add(times(h, "hr")).Sigmoid(), layer(x, "iz").Add(times(h, "hz")).Sigmoid()
		h = not(keep).Mul(layer(x, "in").Add(reset.Mul(layer(h, "hn"))).Tanh()).Add(keep.Mul(h))
		kl := now(y).Mul(now(y).Plus(1e-8).Log().Sub(layer(h.Above(0), "y").Softmax().Plus(1e-8).Log())).SumRows()
		loss = loss.Add(now(pi).Log().Mul(layer(h.Above(0), "p")).Add(kl.Scale(b.Float("target_coeff"))).Mean())
	}
	return loss.Scale(1 / float64(steps))
}

// AntitheticGradient returns the evolution-strategies gradient estimate for antithetic pairs, using only which member
// of each pair is fitter. Subtracting it raises the fitness. fitness holds two values per noise vector, measured at
// +sigma and at −sigma; the second wins a tie.
func AntitheticGradient(noise [][]float64, fitness []float64, sigma float64) []float64 {
	g := make([]float64, len(noise[0]))
	for pair, direction := range noise {
		weight := 1 / (float64(len(fitness)) * sigma)
		if fitness[2*pair] > fitness[2*pair+1] {
			weight = -weight
		}
		addScaled(g, weight, direction)
	}
	return g
}
