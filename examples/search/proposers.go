package main

import (
	"math"
	"math/rand/v2"
	"slices"

	"tributary/internal/research/decide"
	"tributary/internal/research/net"
	"tributary/internal/research/propose"
	"tributary/objective/rl"
	"tributary/tape"
)

// proposers trains three networks, each by a job, and asks them about new tasks.
func proposers(r *run) error {
	for _, p := range []struct {
		name, measure string
		steps         int
		loss          formula
		ask           func(n *net.Net, random *rand.Rand) float64
		chance        func(random *rand.Rand) float64
	}{
		{"b2opt", "best cost of 60 evaluations", 300, b2optLoss, b2optBest, drawnBest},
		{"nap", "regret after 4 evaluations", 400, nap.loss, nap.regret, drawnRegret},
		{"nap-ei", "regret after 4 evaluations", 400, napWithFormula.loss, napWithFormula.regret, drawnRegret},
	} {
		before, after, err := r.train(p.name, p.steps, 0.02, p.loss)
		if err != nil {
			return err
		}
		var trained, untrained, chance float64
		tasks := r.times(200)
		for i := range tasks {
			trained += p.ask(&net.Net{Weights: after}, seeded(0, i)) / float64(tasks)
			untrained += p.ask(&net.Net{Weights: before}, seeded(0, i)) / float64(tasks)
			chance += p.chance(seeded(0, i)) / float64(tasks)
		}
		r.say("%-7s %s: trained %.3f, untrained %.3f, at random %.3f", p.name, p.measure, trained, untrained, chance)
	}
	return nil
}

// Populations of 10 in [−5, 5]⁴ move 5 times. They are trained on spheres, and asked about Σ|z|.
const individuals, dimensions, moves = 10, 4, 5

func problem(n *net.Net, random *rand.Rand, name string, size int) (propose.Function, tape.Value) {
	return propose.Functions[name].Shifted(uniform(random, 1, dimensions, -3, 3)[0], -5, 5), n.Rows(uniform(random, size, dimensions, -5, 5)...)
}

func drawnBest(random *rand.Rand) float64 {
	f, x := problem(&net.Net{}, random, "abs", individuals*(1+moves))
	return slices.Min(f(x).Data())
}

var b2opt = propose.B2Opt{Modules: moves, Hidden: 4}

func b2optLoss(n *net.Net, random *rand.Rand) tape.Value {
	f, x := problem(n, random, "sphere", individuals)
	return b2opt.Loss(n, f, x)
}

func b2optBest(n *net.Net, random *rand.Rand) float64 {
	f, x := problem(n, random, "abs", individuals)
	return slices.Min(f(b2opt.Evolve(n, f, x)).Data())
}

// draw chooses by a row of logits, and adds the choice's log-probability to sum.
func draw(random *rand.Rand, logits tape.Value, sum *tape.Value) int {
	choice := decide.Hedge(logits.Softmax().Data()).Choose(random.Float64())
	*sum = sum.Add(logits.LogSoftmax().Columns(choice, choice+1))
	return choice
}

// NAP gets one point of a bump, and chooses three more.
const candidates, asks = 16, 3

// napModel is a NAP that is trained on bumps.
type napModel struct{ propose.NAP }

// nap learns its acquisition function, as in the paper. An untrained one ranks at random, so the policy chooses from all
// candidates. napWithFormula has expected improvement in its place.
var nap, napWithFormula = newNAP("mlp", candidates), newNAP("ei", 5)

func newNAP(acquisition string, top int) *napModel {
	return &napModel{propose.NAP{Width: 8, Hidden: 16, Layers: 1, Heads: 2, Buckets: 10, Low: -0.1, High: 1.1,
		Acquisition: acquisition, AcquisitionWidth: 16, Temperature: 0.1, Top: top}}
}

func bump(random *rand.Rand) (x [][]float64, y []float64) {
	x, top := uniform(random, candidates, 1, -2, 2), 4*random.Float64()-2
	for _, at := range x {
		y = append(y, math.Exp(-(at[0]-top)*(at[0]-top)/2))
	}
	return x, y
}

func drawnRegret(random *rand.Rand) float64 {
	_, y := bump(random)
	return slices.Max(y) - slices.Max(y[:1+asks])
}

// episode returns the sum of the three losses, and the last regret.
func (m *napModel) episode(n *net.Net, random *rand.Rand) (loss tape.Value, regret float64) {
	x, y := bump(random)
	seen, found, taken, values, loss := x[:1:1], y[:1:1], n.Full(1, 0, 0), n.Full(1, 0, 0), n.Number(0)
	trace := rl.Trace{Terminated: make([]float64, asks), Truncated: make([]float64, asks)}
	for step := range asks {
		p, logProbability := m.Propose(n, seen, found, x, [2]float64{slices.Max(found), float64(step) / asks}), n.Number(0)
		i := draw(random, p.LogPolicy.T(), &logProbability)
		seen, found, taken, values = append(seen, x[i]), append(found, y[i]), taken.ConcatCols(logProbability), values.ConcatCols(p.Value)
		regret, loss = slices.Max(y)-slices.Max(found), loss.Add(m.PredictionLoss(p.Prediction, y).Scale(1.0/asks))
		trace.Rewards = append(trace.Rewards, propose.Reward(1-slices.Max(found)))
	}
	trace.Values, trace.Next = values.Data(), append(values.Data()[1:], 0)
	advantages, returns := trace.GAE(0.98, 0.98, rl.Bootstrap)
	miss := values.Sub(n.Rows(returns))
	return loss.Add(miss.Mul(miss).Mean()).Add(propose.PolicyLoss(taken, taken.Detach(), advantages, 0.15)), regret
}

func (m *napModel) loss(n *net.Net, random *rand.Rand) tape.Value {
	loss, _ := m.episode(n, random)
	return loss
}

func (m *napModel) regret(n *net.Net, random *rand.Rand) float64 {
	_, regret := m.episode(n, random)
	return regret
}
