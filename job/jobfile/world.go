package jobfile

import (
	"go.yaml.in/yaml/v3"

	"tributary/job"
	"tributary/objective"
	"tributary/world"
)

// expandWorld is the part of expand for the section `world`: a name brings that world's
// defaults and takes the place of the data.
func expandWorld(s *job.Spec, root *yaml.Node) {
	name := valueAt(root, "world", "name")
	if name == "" || name == s.World.Name {
		return
	}
	d, _ := world.Find(name) // else Validate complains
	s.World, s.Data = world.Config{Games: d.Games, Steps: d.Steps, Epochs: d.Epochs}, job.Data{Name: "none"}
	if s.IsFederated() {
		s.World.Epochs = 0
	}
}

// policyJob is what the built-in jobs of all worlds begin with.
const policyJob = `
model: {kind: mlp, hidden: [32, 32]}
ranks: 2
batch: 128
steps: 4000
chunks: 1
optimizer: {rule: adam, hyper: {lr: 0.003}}
checkpoint: {every: 1000}
eval: {every: 200}
`

// ForWorld returns the built-in job of the world that the assignments name, with the settings
// that suit it and their objective; nil if they name none. The assignments are not applied.
func ForWorld(assignments []string) (*job.Spec, error) {
	asked := job.Default()
	for _, a := range assignments {
		_ = Set(asked, a) // the caller hears of it when it applies them
	}
	w, err := world.Find(asked.World.Name)
	if err != nil {
		return nil, nil
	}
	s, err := Parse([]byte(policyJob))
	set := func(all ...string) {
		for _, a := range all {
			if err == nil {
				err = Set(s, a)
			}
		}
	}
	set("name="+w.Name, "world="+w.Name, "objective=ppo")
	set(w.Settings...)
	if _, ok := objective.Lookup(asked.Loss.Rule); ok {
		set("objective=" + asked.Loss.Rule)
	}
	if err != nil {
		return nil, err
	}
	if d, _ := objective.Lookup(s.Loss.Rule); d.Policy != nil {
		set(d.Policy.Settings...)
	}
	return s, err
}
