package main

import (
	"math/rand/v2"
	"slices"

	"tributary/internal/research/net"
	"tributary/objective/rl"
	"tributary/tape"
)

// discovery evolves objectives for reinforcement learning, with and without knowledge of the agent's age and lifetime.
//
// Jackson et al., "Discovering Temporally-Aware Reinforcement Learning Algorithms", arXiv:2402.05828.
func discovery(r *run) error {
	gradient, err := newLPG()
	if err != nil {
		return err
	}
	for _, e := range []evolution{
		{"TA-LPG", gradient, true}, {"LPG without time", gradient, false},
		{"TA-LPO", lpo{}, true}, {"LPO without time", lpo{}, false},
	} {
		names := []string{"initial weights", "evolved", "evolved, 5 updates", "evolved, 40 updates"}
		if err := r.overSeeds(e.name+", return on unseen corridors in per cent", names, e.experiment); err != nil {
			return err
		}
	}
	return nil
}

// learnedObjective is a way to train agents that has weights of its own.
type learnedObjective interface {
	// weights declares the weights as one row.
	weights(n *net.Net) tape.Value
	// newAgent returns an untrained agent. Its first argument is the table of logits that the agent updates in place.
	newAgent(logits, weights []float64) agent
	settings() evolutionSettings
}

// evolutionSettings were chosen with the seed 100, together with the agents' learning rates.
type evolutionSettings struct {
	sigma, rate float64
	steps       int
}

// agent learns from one rollout. At update n of N, progress is n/N and lifetime is N.
type agent func(r rollout, progress, lifetime float64)

// evolution trains the weights of an objective by evolution strategies.
type evolution struct {
	name      string
	objective learnedObjective
	timed     bool // If it is false, the time inputs n/N and log N are zero.
}

const shortestLife, longestLife = 5, 40

func drawLifetime(random *rand.Rand) int {
	return shortestLife + random.IntN(longestLife-shortestLife+1)
}

// live trains a new agent in the corridor with the given number. It returns the corridor, and the policy before the
// first update and after each one.
func (e evolution) live(weights []float64, world, lifetime int) (c corridor, policies [][]float64) {
	random := seeded(world, 0)
	c = drawCorridor(random)
	logits := make([]float64, 2*len(c.forward))
	learn := e.objective.newAgent(logits, weights)
	var t tape.Tape
	policies = append(policies, slices.Repeat([]float64{0.5}, len(logits)))
	for n := range lifetime {
		if r := c.walk(policies[n], random); e.timed {
			learn(r, float64(n)/float64(lifetime), float64(lifetime))
		} else {
			learn(r, 0, 1)
		}
		policies = append(policies, t.Matrix(len(c.forward), 2, logits).Softmax().Data())
	}
	return c, policies
}

// fitness is an agent's return at the end of its life.
func (e evolution) fitness(weights []float64, world, lifetime int) float64 {
	c, policies := e.live(weights, world, lifetime)
	return c.expectedReturn(policies[lifetime])
}

// loss has the gradient of one antithetic pair. Both members get the same corridor, lifetime and random numbers, and
// only which of them won counts.
func (e evolution) loss(n *net.Net, random *rand.Rand) tape.Value {
	w, world, lifetime := e.objective.weights(n), random.Int(), drawLifetime(random)
	sigma := e.objective.settings().sigma
	noise := n.Full(1, w.Cols(), 0)
	for i := range noise.Data() {
		noise.Data()[i] = random.NormFloat64()
	}
	var fitness []float64
	for _, side := range []float64{sigma, -sigma} {
		fitness = append(fitness, e.fitness(w.Add(noise.Scale(side)).Data(), world, lifetime))
	}
	return w.Sub(w.Detach()).Dot(n.Column(rl.AntitheticGradient([][]float64{noise.Data()}, fitness, sigma))).Plus(1 - fitness[0])
}

// experiment returns the mean return in per cent before and after evolution, and then for the shortest and longest life.
func (e evolution) experiment(r *run) ([]float64, error) {
	settings := e.objective.settings()
	before, after, err := r.train("discovery", settings.steps, settings.rate, e.loss)
	if err != nil {
		return nil, err
	}
	initial := e.objective.weights(&net.Net{Weights: before}).Data()
	evolved := e.objective.weights(&net.Net{Weights: after}).Data()
	means, worlds := make([]float64, 4), r.times(200)
	for world := range worlds {
		lifetime := drawLifetime(seeded(world, 1))
		for i, x := range []float64{
			e.fitness(initial, world, lifetime), e.fitness(evolved, world, lifetime),
			e.fitness(evolved, world, shortestLife), e.fitness(evolved, world, longestLife),
		} {
			means[i] += 100 * x / float64(worlds)
		}
	}
	return means, nil
}
