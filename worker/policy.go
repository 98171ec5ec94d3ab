package worker

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"tributary/checkpoint"
	"tributary/job"
	"tributary/objective"
	"tributary/world"
)

// metaPolicy is the key of a policy's description in the metadata of its model file.
const metaPolicy = "policy"

// policyRecord is the description of a policy that is stored in the metadata of its model file.
type policyRecord struct {
	Model job.Model        `json:"model"`
	World world.Config     `json:"world"`
	Loss  objective.Config `json:"objective"`
	Seed  uint64           `json:"seed"`
}

func describePolicy(s *job.Spec, meta map[string]string) error {
	b, err := json.Marshal(policyRecord{s.Model, s.World, s.Loss, s.Seed})
	meta[metaPolicy] = string(b)
	return err
}

// policyJob returns a default job with the model, environment, objective and seed that meta, the metadata of the policy
// file at path, records.
func policyJob(path string, meta map[string]string) (*job.Spec, error) {
	if meta[metaPolicy] == "" {
		return nil, fmt.Errorf("%s is no policy: want the model of a job with a world; tributary predict applies models of data", path)
	}
	var d policyRecord
	if err := json.Unmarshal([]byte(meta[metaPolicy]), &d); err != nil {
		return nil, fmt.Errorf("%s: policy: %w", path, err)
	}
	s := job.Default()
	s.Model, s.World, s.Loss, s.Seed = d.Model, d.World, d.Loss, d.Seed
	return s, nil
}

// continuesPolicy returns an error if the policy in a model file does not fit the job's environment. It reports whether
// the job also has the policy's objective, and therefore reuses its critics.
func continuesPolicy(s *job.Spec, path string, meta map[string]string) (bool, error) {
	if !s.HasWorld() || meta[metaPolicy] == "" {
		return false, nil
	}
	before, err := policyJob(path, meta)
	if err != nil {
		return false, err
	}
	was, errBefore := before.NewSource()
	now, err := s.NewSource()
	if err := errors.Join(errBefore, err); err != nil {
		return false, err
	}
	if was.Outputs() != now.Outputs() || was.Spec().Inputs != now.Spec().Inputs {
		return false, fmt.Errorf("%s has %d inputs and %d outputs (%s with %s), and %s with %s needs %d and %d: want a policy of the same world",
			path, was.Spec().Inputs, was.Outputs(), before.World.Name, before.Loss.Rule, s.World.Name, s.Loss.Rule, now.Spec().Inputs, now.Outputs())
	}
	return before.Loss.Rule == s.Loss.Rule && reflect.DeepEqual(was.Own(), now.Own()), nil
}

// Policy is a trained policy together with its environment. It is used by one goroutine.
type Policy struct {
	Name     string // Name is the name of the environment.
	World    world.World
	Models   *world.Models
	rollouts *rollouts
}

// Err returns the error that occurred while the environment used the policy, if any. Its results are invalid then.
func (p *Policy) Err() error { return p.rollouts.err }

// OpenPolicy loads a policy from the model file of a job with an environment. It calls change first, which may alter
// the environment's settings. Only a policy that was trained on a log may be given another environment, of the same shape.
func OpenPolicy(path string, change func(*job.Spec) error) (*Policy, error) {
	meta, err := checkpoint.ReadMetadata(path)
	if err != nil {
		return nil, err
	}
	s, err := policyJob(path, meta)
	if err != nil {
		return nil, err
	}
	name := s.World.Name
	if err := change(s); err != nil {
		return nil, err
	}
	if s.World.Name != name && name != world.Logged {
		return nil, fmt.Errorf("%s was trained in %s and cannot play %s: leave out world.name", path, name, s.World.Name)
	}
	if _, err := continuesPolicy(s, path, meta); err != nil {
		return nil, err
	}
	t, l, err := shapeTask(s)
	if err != nil {
		return nil, err
	}
	params, err := checkpoint.ReadSafetensors(path, l)
	if err != nil {
		return nil, err
	}
	r, err := t.newRollouts()
	if err != nil {
		return nil, err
	}
	return &Policy{Name: s.World.Name, World: r.World, Models: r.at(params, nil), rollouts: r}, nil
}
