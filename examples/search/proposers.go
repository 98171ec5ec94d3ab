package main

import (
	"math"
	"math/rand/v2"
	"slices"

	"tributary/objective/rl"
	"tributary/search/decide"
	"tributary/search/propose"
	"tributary/tape"
	"tributary/tape/net"
)

// proposers trains two networks, each by a job, and asks them about new tasks.
func proposers(r *run) error {
	for _, p := range []struct {
		name, measure string
		steps         int
		loss          formula
		ask           func(n *net.Net, random *rand.Rand) float64
		chance        func(random *rand.Rand) float64
	}{
		{"b2opt", "best cost of 60 evaluations", 300, b2optLoss, b2optBest, drawnBest},
		{"nap", "regret after 4 evaluations", 400, napLoss, napRegret, drawnRegret},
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

var nap = &propose.NAP{Width: 8, Hidden: 16, Layers: 1, Heads: 2, Buckets: 10, Low: -0.1, High: 1.1, Acquisition: "ei", Temperature: 0.1, Top: 5}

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

// napEpisode returns the sum of the three losses, and the last regret.
func napEpisode(n *net.Net, random *rand.Rand) (loss tape.Value, regret float64) {
	x, y := bump(random)
	seen, found, taken, values, loss := x[:1:1], y[:1:1], n.Full(1, 0, 0), n.Full(1, 0, 0), n.Number(0)
	trace := rl.Trace{Terminated: make([]float64, asks), Truncated: make([]float64, asks)}
	for step := range asks {
		p, logProbability := nap.Propose(n, seen, found, x, [2]float64{slices.Max(found), float64(step) / asks}), n.Number(0)
		i := draw(random, p.LogPolicy.T(), &logProbability)
		seen, found, taken, values = append(seen, x[i]), append(found, y[i]), taken.ConcatCols(logProbability), values.ConcatCols(p.Value)
		regret, loss = slices.Max(y)-slices.Max(found), loss.Add(nap.PredictionLoss(p.Prediction, y).Scale(1.0/asks))
		trace.Rewards = append(trace.Rewards, propose.Reward(1-slices.Max(found)))
	}
	trace.Values, trace.Next = values.Data(), append(values.Data()[1:], 0)
	advantages, returns := trace.GAE(0.98, 0.98, rl.Bootstrap)
	miss := values.Sub(n.Rows(returns))
	return loss.Add(miss.Mul(miss).Mean()).Add(propose.PolicyLoss(taken, taken.Detach(), advantages, 0.15)), regret
}

func napLoss(n *net.Net, random *rand.Rand) tape.Value {
	loss, _ := napEpisode(n, random)
	return loss
}

func napRegret(n *net.Net, random *rand.Rand) float64 {
	_, regret := napEpisode(n, random)
	return regret
}
