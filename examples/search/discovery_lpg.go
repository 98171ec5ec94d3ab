package main

import (
	"math"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/research/net"
	"tributary/objective"
	"tributary/tape"
)

// lpg is the learned policy gradient, the objective ta_lpg. Its agents have a policy and a vector y for each cell.
type lpg struct{ fresh *objective.Loss }

const memory, lpgRate = 4, 3.0

func (lpg) settings() evolutionSettings { return evolutionSettings{sigma: 0.5, rate: 0.1, steps: 600} }

// lpgLayers are those of ta_lpg, each with a row of biases.
var lpgLayers = []struct {
	name    string
	in, out int
}{{"e1", 2, 2}, {"e2", 2, 1}, {"ir", 7, memory}, {"iz", 7, memory}, {"in", 7, memory}, {"hr", memory, memory}, {"hz", memory, memory}, {"hn", memory, memory}, {"p", memory, 1}, {"y", memory, 2}}

func newLPG() (lpg, error) {
	l, err := objective.New(objective.Config{Rule: "ta_lpg"})
	if err == nil {
		l.Batch().Shape.Steps = horizon
	}
	return lpg{l}, err
}

func (lpg) weights(n *net.Net) tape.Value {
	size := 0
	for _, l := range lpgLayers {
		size += (l.in + 1) * l.out
	}
	return n.Param("lpg", 1, size, net.Uniform(memory))
}

func (g lpg) newAgent(logits, weights []float64) agent {
	var t tape.Tape
	l, cells, yLogits := *g.fresh, len(logits)/2, make([]float64, len(logits))
	return func(r rollout, progress, lifetime float64) {
		t.Reset()
		actor, critic := t.Matrix(cells, 2, logits), t.Matrix(cells, 2, yLogits)
		pi, y := r.logp(actor).Exp(), critic.Softmax().Gather(r.cells)
		l.Begin(nil)
		for name, x := range map[string]tape.Value{"pi": pi, "y": y, "y_next": critic.Softmax().Gather(r.next),
			"rewards": t.Column(r.rewards), "done": t.Column(r.done), "time": t.Matrix(1, 2, []float64{progress, math.Log(lifetime)})} {
			l.Column(name, x.Rows(), x.Cols(), x.Data())
		}
		rest := weights
		for _, x := range lpgLayers {
			l.Column("lpg."+x.name, x.in, x.out, rest[:x.in*x.out])
			l.Column("lpg."+x.name+"b", 1, x.out, rest[x.in*x.out:][:x.out])
			rest = rest[(x.in+1)*x.out:]
		}
		_, by := l.Take("pi", "y")
		chained := pi.Mul(t.Column(by[0].Data())).Sum().Add(y.Mul(t.Matrix(y.Rows(), 2, by[1].Data())).Sum())
		gradients := tape.Grad(nil, chained, actor, critic)
		floats.AddScaled(logits, -lpgRate, gradients[0].Data())
		floats.AddScaled(yLogits, -lpgRate, gradients[1].Data())
	}
}
