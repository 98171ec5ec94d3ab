package jobfile

import (
	"errors"
	"testing"

	"tributary/internal/base/mistake"
	"tributary/job"
)

// The kind of a mistake survives all the layers between the package that finds it and the job file's problems.
func TestKindsOfProblems(t *testing.T) {
	for file, want := range map[string]mistake.Kind{
		"stepz: 1":                 mistake.UnknownField,
		"optimizer: {rule: adamx}": mistake.UnknownName,
		"optimizer: {groups: [{match: ['*'], rule: adamx}]}":       mistake.UnknownName,
		"aggregate: {rule: meen}":                                  mistake.UnknownName,
		"objective: {rule: fokal}":                                 mistake.UnknownName,
		"estimate: {rule: direktions}":                             mistake.UnknownName,
		"world: {name: cartpoll}":                                  mistake.UnknownName,
		"on_loss: shrunk":                                          mistake.UnknownChoice,
		"aggregate: {by: weight}":                                  mistake.UnknownChoice,
		"optimizer: {schedule: {kind: cos}}":                       mistake.UnknownChoice,
		"decentralized: {topology: rink}":                          mistake.UnknownChoice,
		"decentralized: {rule: gosip}":                             mistake.UnknownChoice,
		"optimizer: {hyper: {lrr: 1}}":                             mistake.UnknownHyper,
		"optimizer: {rule: sam, hyper: {base_hyper: {lrr: 1}}}":    mistake.UnknownHyper,
		"model: {kind: softmax, hidden: [8]}":                      mistake.Inapplicable,
		"encoding: {push: bf16, keep: 0.5}":                        mistake.Inapplicable,
		"optimizer: {schedule: {kind: constant, milestones: [1]}}": mistake.Inapplicable,
		"federated: {}\nobjective: {rule: focal, ranks: [0]}":      mistake.Inapplicable,
		"optimizer: {hyper: {lr: -1}}":                             mistake.Other,
	} {
		var problems job.Problems
		if _, err := Parse([]byte(file)); !errors.As(err, &problems) || problems[0].Kind != want || problems[0].Moot() != (want == mistake.Inapplicable) {
			t.Errorf("%s: got %#v, want kind %d", file, []job.Problem(problems), want)
		}
	}
}
