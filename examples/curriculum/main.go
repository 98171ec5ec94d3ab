// Command curriculum trains the policies of several related tasks with CAMRL (huanghanchi/CAMRL), and compares them with
// policies that are trained separately.
//
//	go run ./examples/curriculum
//
// The tasks are small Markov decision processes, and policy gradients are exact.
package main

import (
	"fmt"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat"

	"tributary/internal/builtin/dataset"
	"tributary/tape"
	"tributary/world/mdp"
)

const (
	states, actions = 6, 3
	gamma           = 0.7
	episodes        = 30
)

func main() {
	together, apart := newCurriculum(relatedTasks(4)), relatedTasks(4)
	k := dataset.NewRandom(1, "curriculum")
	for episode := range episodes {
		order := together.episode(episode, k.Float64(uint64(episode)))
		for _, t := range apart {
			t.train(1, nil)
		}
		if episode%5 == 4 {
			mode := "each task alone"
			if order != nil {
				mode = fmt.Sprint("curriculum ", order)
			}
			fmt.Printf("episode %2d, %s: mean regret %.3f; trained separately %.3f\n", episode+1, mode, meanRegret(together.tasks), meanRegret(apart))
		}
	}
	fmt.Printf("transfer from each task to the others: %.3f\n", together.transfer)
}

// task is a decision process with its policy.
type task struct {
	process mdp.Process
	best    float64   // sum of the optimal state values
	logits  []float64 // of the policy, state by state
}

// relatedTasks returns n tasks with the same transitions. The rewards of each differ more from those of the first.
func relatedTasks(n int) []*task {
	base, tasks := mdp.Random(states, actions, 1), make([]*task, n)
	for i := range tasks {
		own := mdp.Random(states, actions, uint64(2+i))
		p := mdp.Process{Transition: base.Transition, Reward: mdp.Table(states, actions, func(s, a, next int) float64 {
			return base.Reward[s][a][next] + 0.5*float64(i)*own.Reward[s][a][next]
		})}
		tasks[i] = &task{process: p, best: floats.Sum(p.Optimal(gamma)), logits: make([]float64, states*actions)}
	}
	return tasks
}

func (t *task) policy() [][]float64 {
	return slices.Collect(slices.Chunk(new(tape.Tape).Matrix(states, actions, t.logits).Softmax().Data(), actions))
}

// regret returns how much less the policy earns than the best one, as the mean over the states. It is the task's loss.
func (t *task) regret() float64 {
	return (t.best - floats.Sum(t.process.Values(t.policy(), gamma))) / states
}

// train takes a few steps along weight times the policy gradient, in which all states count equally. penalty, unless it is
// nil, returns the gradient of a further loss at the present logits.
func (t *task) train(weight float64, penalty func() []float64) {
	const steps, rate = 3, 1.0
	for range steps {
		policy := t.policy()
		values := t.process.Values(policy, gamma)
		if penalty != nil {
			floats.AddScaled(t.logits, -rate, penalty())
		}
		for s := range states {
			for a, q := range t.process.Q(s, values, gamma) {
				t.logits[s*actions+a] += rate * weight * policy[s][a] * (q - values[s])
			}
		}
	}
}

func regrets(tasks []*task) (all []float64) {
	for _, t := range tasks {
		all = append(all, t.regret())
	}
	return all
}

func meanRegret(tasks []*task) float64 { return stat.Mean(regrets(tasks), nil) }
