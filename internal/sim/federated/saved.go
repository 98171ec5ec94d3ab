package federated

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/internal/core/snapshot"
	"tributary/job"
	"tributary/job/plan"
	"tributary/optim"
)

// readState returns the sections of a run's state file, by name.
func readState(name string) (map[string]snapshot.Section, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	sections, err := checkpoint.Decode(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	state := map[string]snapshot.Section{}
	for _, s := range sections {
		state[s.Name] = s
	}
	return state, nil
}

// SavedModel returns the parameters to serve at the latest save of the run in dir, and the number of rounds before that
// save. It changes no file, so the run may be under way.
func SavedModel(dir string) (params []float32, round uint64, err error) {
	name := filepath.Join(dir, stateFile)
	state, err := readState(name)
	if err != nil {
		return nil, 0, err
	}
	var at place
	if err = json.Unmarshal(state[placeSection].Raw, &at); err == nil {
		params, err = modelOf(state)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("%s: %w", name, err)
	}
	return params, at.Round, nil
}

// modelOf restores the optimizer or the nodes of a saved state, and returns their model.
func modelOf(state map[string]snapshot.Section) ([]float32, error) {
	rec, err := job.DecodeRecord(state[jobSection].Raw)
	if err != nil {
		return nil, err
	}
	p, err := plan.CompileAlone(rec)
	if err != nil {
		return nil, err
	}
	s := &simulation{pipe: p, first: make([]float32, p.Layout.P), journal: &journal{state: state}}
	if p.Spec.IsDecentralized() {
		n, err := s.newNetwork(1)
		if err != nil {
			return nil, err
		}
		return n.mean, n.resume(nil)
	}
	f := &federation{simulation: s, run: optim.NewRunner(p.Rule, p.Layout, s.first, optim.RunnerOptions{Seed: p.Spec.Seed})}
	f.run.Carried(func(name string, x []float32) { copy(x, state[updatePrefix+name].F32) },
		func(name string, x []float64) { copy(x, state[updatePrefix+name].F64) })
	f.setParams(f.run.Params())
	return f.served, nil
}
