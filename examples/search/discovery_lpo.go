package main

import (
	"slices"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/research/net"
	"tributary/tape"
)

// lpo is learned policy optimisation, in which a network's penalty replaces the clip of PPO. Its formula is recalled.
// Its agents have a policy and a value for each cell.
type lpo struct{}

const lpoInputs, lpoHidden, lpoEpochs, lpoRate = 16, 4, 3, 10.0

func (lpo) settings() evolutionSettings { return evolutionSettings{sigma: 0.1, rate: 0.02, steps: 400} }

func (lpo) weights(n *net.Net) tape.Value {
	return n.Param("lpo", 1, (lpoInputs+1)*lpoHidden, net.Uniform(lpoInputs))
}

// penalty returns the cost of each move's probability ratio. All inputs vanish at the ratio 1, and the network has no
// biases, so the small offset makes the penalty flat there.
func (lpo) penalty(weights []float64, logRatio, advantages tape.Value, progress float64) tape.Value {
	t := logRatio.Tape()
	x := logRatio.Exp().Neg().Plus(1).ConcatCols(logRatio)
	x = x.ConcatCols(x.Mul(x))
	x = x.ConcatCols(x.Mul(advantages))
	x = x.ConcatCols(x.Scale(progress))
	hidden := x.Dot(t.Matrix(lpoInputs, lpoHidden, weights[lpoHidden:])).Tanh()
	return hidden.Dot(t.Column(weights[:lpoHidden])).Above(1e-6)
}

func (o lpo) newAgent(logits, weights []float64) agent {
	var t tape.Tape
	values := make([]float64, len(logits)/2)
	return func(r rollout, progress, _ float64) {
		t.Reset()
		advantages := t.Column(r.advantages(values))
		old := r.logp(t.Matrix(len(values), 2, logits)).Detach()
		for range lpoEpochs {
			actor := t.Matrix(len(values), 2, logits)
			logRatio := r.logp(actor).Sub(old)
			gain := logRatio.Exp().Mul(advantages).Sub(o.penalty(weights, logRatio, advantages, progress))
			floats.AddScaled(logits, lpoRate, tape.Grad(nil, gain.Mean(), actor)[0].Data())
		}
		for i, cell := range r.cells {
			values[cell] += advantages.Data()[i] / (walks * horizon)
		}
	}
}

// advantages returns each move's return less the value of its cell. Where a walk ends before its episode does, the
// value of the next cell stands for the rest.
func (r rollout) advantages(values []float64) []float64 {
	advantages, rest := make([]float64, len(r.cells)), 0.0
	for i, cell := range slices.Backward(r.cells) {
		if i%horizon == horizon-1 {
			rest = values[r.next[i]]
		}
		rest = r.rewards[i] + (1-r.done[i])*rest
		advantages[i] = rest - values[cell]
	}
	return advantages
}
