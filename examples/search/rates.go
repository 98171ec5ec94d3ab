package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"tributary/internal/research/decide"
	"tributary/internal/sim/trial"
)

const stages, stageSteps = 4, 15

var factors = []float64{1, 0.3, 0.1, 0.03}

// rates learns a rate for each stage of a short job over many of them, and prints that job's file.
func rates(r *run) error {
	type state struct{ stage, before int }
	q, random := &decide.QTable[state]{Actions: len(factors), Rate: 0.15, Discount: 1, Explore: 1}, seeded(1, 1)
	choose := func() (actions []int) {
		for s := (state{}); s.stage < stages; s = (state{s.stage + 1, actions[s.stage]}) {
			actions = append(actions, q.Act(s, random.Float64(), random.IntN(len(factors))))
		}
		return actions
	}
	for episode, all := 0, r.times(400); episode < all; episode++ {
		actions := choose()
		loss, err := r.staged(actions, 100+episode)
		if err != nil {
			return err
		}
		for stage, reward := stages-1, -math.Log(loss); stage >= 0; stage, reward = stage-1, 0 {
			q.Learn(state{stage, append([]int{0}, actions...)[stage]}, actions[stage], reward, state{stage + 1, actions[stage]})
		}
		q.Explore = 1 - float64(episode+1)/float64(all)
	}
	learned := choose()
	for i, actions := 0, learned; i <= len(factors); i, actions = i+1, slices.Repeat([]int{i}, stages) {
		mean := 0.0
		for seed := range r.times(5) {
			loss, err := r.staged(actions, 1+seed)
			if err != nil {
				return err
			}
			mean += loss / float64(r.times(5))
		}
		if i == 0 {
			r.say("# test loss on new seeds: %.3f", mean)
		} else {
			r.say("# with the constant factor %v: %.3f", factors[i-1], mean)
		}
	}
	r.say("%s", strings.ReplaceAll(strings.Join(stagedJob(learned), "\n"), "=", ": "))
	return nil
}

func stagedJob(actions []int) []string {
	var all []string
	for _, a := range actions {
		all = append(all, fmt.Sprintf("{kind: constant, factor: %v, length: %d}", factors[a], stageSteps))
	}
	return []string{"model={kind: mlp, hidden: [32]}", fmt.Sprint("steps=", stages*stageSteps), "ranks=1",
		"optimizer={rule: adamw, hyper: {lr: 0.1}, schedule: {kind: stages, stages: [" + strings.Join(all, ", ") + "]}}"}
}

// staged is the test loss of such a job.
func (r *run) staged(actions []int, seed int) (loss float64, err error) {
	task, err := taskOf(append(stagedJob(actions), fmt.Sprint("seed=", seed))...)
	if err == nil {
		_, err = trial.Run(r.ctx, task, func(m trial.Measured) error { loss = m.Loss; return nil })
	}
	return loss, err
}
