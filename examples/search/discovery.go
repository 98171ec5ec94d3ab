package main

import (
	"math/rand/v2"

	"tributary/objective"
	"tributary/objective/rl"
	"tributary/search/decide"
	"tributary/tape"
	"tributary/tape/net"
)

// discovery finds a loss for reinforcement learning: the weights of the objective ta_lpg, by
// evolution strategies. Its agents live in bandits of which one arm pays.
type discovery struct{ fresh *objective.Loss }

const arms, pulls, lifetime, memory = 4, 8, 10, 4

// lpgLayers are those of ta_lpg, each with a row of biases.
var lpgLayers = []struct {
	name    string
	in, out int
}{{"e1", 2, 2}, {"e2", 2, 1}, {"ir", 7, memory}, {"iz", 7, memory}, {"in", 7, memory}, {"hr", memory, memory}, {"hz", memory, memory}, {"hn", memory, memory}, {"p", memory, 1}, {"y", memory, 2}}

func newDiscovery() (discovery, error) {
	l, err := objective.New(objective.Config{Rule: "ta_lpg"})
	if err == nil {
		l.Batch().Shape.Steps = 1
	}
	return discovery{l}, err
}

func (discovery) weights(n *net.Net) tape.Value {
	size := 0
	for _, l := range lpgLayers {
		size += (l.in + 1) * l.out
	}
	return n.Param("lpg", 1, size, net.Uniform(memory))
}

// live trains a new agent by the loss of the weights w, and returns how likely it finds the arm.
func (d discovery) live(w tape.Value, random *rand.Rand) float64 {
	t, l, pays := w.Tape(), *d.fresh, random.IntN(arms)
	logits, critic := t.Full(1, arms, 0), t.Full(pulls, 2, 0.5) // a bandit has one state
	for age := range lifetime {
		actions, policy := make([]int, pulls), logits.Softmax()
		for i := range actions {
			actions[i] = decide.Hedge(policy.Data()).Choose(random.Float64())
		}
		pi, rest := policy.T().Gather(actions), w.Data()
		l.Begin(nil)
		for name, x := range map[string]tape.Value{"pi": pi, "rewards": t.Number(1).Scatter([]int{pays}, arms).Gather(actions), "done": t.Full(pulls, 1, 1),
			"y": critic, "y_next": critic, "time": t.Matrix(1, 2, []float64{float64(age) / lifetime, 1})} {
			l.Column(name, x.Rows(), x.Cols(), x.Data())
		}
		for _, x := range lpgLayers {
			l.Column("lpg."+x.name, x.in, x.out, rest[:x.in*x.out])
			l.Column("lpg."+x.name+"b", 1, x.out, rest[x.in*x.out:][:x.out])
			rest = rest[(x.in+1)*x.out:]
		}
		_, by := l.Take("pi")
		logits = logits.Sub(tape.Grad(nil, pi.Mul(t.Column(by[0].Data())).Sum(), logits)[0]).Detach()
	}
	return logits.Softmax().Data()[pays]
}

// loss has the gradient that a pair of lives in one bandit gives.
func (d discovery) loss(n *net.Net, random *rand.Rand) tape.Value {
	const sigma = 0.1
	w, world := d.weights(n), random.Int()
	noise := n.Full(1, w.Cols(), 0)
	for i := range noise.Data() {
		noise.Data()[i] = random.NormFloat64()
	}
	fitness := []float64{d.live(w.Add(noise.Scale(sigma)), seeded(world, 0)), d.live(w.Sub(noise.Scale(sigma)), seeded(world, 0))}
	return w.Sub(w.Detach()).Dot(n.Column(rl.AntitheticGradient([][]float64{noise.Data()}, fitness, sigma))).Plus(1 - fitness[0])
}

func (d discovery) regret(n *net.Net, random *rand.Rand) float64 {
	return 1 - d.live(d.weights(n), random)
}
