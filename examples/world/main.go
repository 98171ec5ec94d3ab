// Command world trains a policy in a custom world: two agents on a grid have to meet.
package main

import (
	"context"
	"fmt"
	"os"

	"tributary/job/jobfile"
	"tributary/measure"
	"tributary/optim"
	"tributary/worker"
	"tributary/world"
)

const side = 5

func init() {
	d := world.Def{Name: "meet", Doc: "two agents on a grid move in turn until they meet", Games: 8, Steps: 32, Epochs: 4}
	world.RegisterGame(d, func(optim.Values) world.Game {
		// The state is the cell of the agent that moves next, then that of the other.
		return world.Game{State: 4, Inputs: 2, Actions: 4, Limit: 30,
			Start: func(s []float64, k world.Key, _ int) {
				for i := range s {
					s[i] = float64(k.IntN(uint64(i), side))
				}
			},
			Observe: func(s []float64, x []float32) { x[0], x[1] = float32(s[2]-s[0]), float32(s[3]-s[1]) },
			Move: func(s []float64, action float64, _ world.Key) (reward float64, terminated bool) {
				axis, direction := int(action)/2, float64(int(action)%2*2-1)
				s[axis] = min(max(s[axis]+direction, 0), side-1)
				s[0], s[1], s[2], s[3] = s[2], s[3], s[0], s[1]
				return -1, s[0] == s[2] && s[1] == s[3]
			},
		}
	})
}

const file = `
world: meet
objective: ppo
batch: 64
steps: 200
eval: {every: 20}
optimizer: {rule: adam, hyper: {lr: 0.02}}
`

func learn(each func(worker.Evaluated) error) error {
	spec, err := jobfile.Parse([]byte(file))
	if err != nil {
		return err
	}
	task, err := worker.NewTask(spec)
	if err != nil {
		return err
	}
	_, err = task.RunLocal(context.Background(), each)
	return err
}

func main() {
	err := learn(func(e worker.Evaluated) error {
		_, err := fmt.Printf("step %3d  %s\n", e.Step, measure.List(e.Measures))
		return err
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
