package worker

import (
	"slices"

	"tributary/fedopt"
	"tributary/world"
)

// roll samples a client's rollout for a round with params. Its episodes restart in every round, so it needs no stored
// state.
func (c *Clients) roll(client int, round uint64, params []float32) {
	c.rollout = c.rollouts().advance(nil, params, c.shadow, world.Moment{Rank: client, Number: round - 1, Version: round - 1})
}

// sampled loads n units of the client's rollout, from position lo of the current epoch. part selects a part of the
// objective's formula; empty means all of it.
func (c *Clients) sampled(lo, n int, part string) {
	units := c.task.World.Units
	at := c.moment(c.now.round-1, uint64(c.now.client), c.now.round, uint64(c.now.epoch), uint64(lo))
	seen := c.now.epoch*units + lo
	at.Reuse, at.Last, at.Part = seen/n, seen+n == c.local.Epochs*units, part
	at.Progress = float64(at.Epoch) / float64(c.task.Spec.StepCount())
	c.sample(c.rollout, c.now.client, n, at)
}

// addStep adds to r.Delta the parameter step that the objective computes itself, for objectives that define one.
func (c *Clients) addStep(r *fedopt.Round[float32]) {
	if l := c.lossAdapter.loss; l.Policy.Step != nil {
		for i, x := range l.Policy.Step(l.Hyper(), surface{c, r.X}) {
			r.Delta[i] += float32(x)
		}
	}
}

// surface provides gradients and Hessian-vector products of the objective over a client's whole rollout, near params.
type surface struct {
	clients *Clients
	params  []float32
}

// Grad returns the loss and its gradient on the named part of the data, at the parameters moved by step.
func (s surface) Grad(part string, step []float64) (loss float64, grad []float64) {
	w := slices.Clone(s.params)
	for i, x := range step {
		w[i] += float32(x)
	}
	grad = s.of(part, func(out []float32) { loss = s.clients.grad(w, out) })
	return loss, grad
}

// HVP returns the product of v with the Hessian of the loss on the named part of the data.
func (s surface) HVP(part string, v []float64) []float64 {
	along := make([]float32, len(v))
	narrow(along, v)
	return s.of(part, func(out []float32) { s.clients.hvp(s.params, along, out) })
}

// of loads the whole rollout for the named part of the formula, calls f, and returns the vector that f wrote as
// float64.
func (s surface) of(part string, f func(out []float32)) []float64 {
	s.clients.sampled(0, s.clients.task.World.Units, part)
	out, wide := make([]float32, len(s.params)), make([]float64, len(s.params))
	f(out)
	for i, x := range out {
		wide[i] = float64(x)
	}
	return wide
}
