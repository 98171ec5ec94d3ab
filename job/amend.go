package job

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// free lists the fields that may change when a job is resumed, because no checkpoint and no computed result depends on
// them.
var free = map[string]bool{"steps": true, "workers": true, "checkpoint": true, "eval": true, "timeouts": true, "embedding_memory": true, "replicas": true}

// kept gives the reason why a field cannot change, for fields that have a more specific reason than that the results
// depend on them.
var kept = map[string]string{
	"name":    "its checkpoints and metrics are stored under it",
	"model":   "its checkpoints hold the parameters of this one",
	"servers": "it is fixed at submit; with servers: 0 a job takes all that join",
	"shards":  "only tributary resume --shards changes it, on a cluster",
	"chunk":   "its checkpoints are split into chunks by it",
	"chunks":  "its checkpoints are split into chunks by it",
}

// CheckAmendment returns a [Problems] error unless a run of s can be resumed with the specification to. Only the number
// of steps or rounds, a schedule's table, and the [free] fields may differ.
func (s *Spec) CheckAmendment(to *Spec) error {
	now := *to
	if o := &now.Optimizer.Schedule; o.Kind == "table" && s.Optimizer.Schedule.Kind == "table" {
		*o = s.Optimizer.Schedule // of as many updates as the run has
	}
	now.Federated.Rounds, now.Decentralized.Rounds = s.Federated.Rounds, s.Decentralized.Rounds
	a, b := s.fields(), now.fields()
	for name := range a {
		if _, ok := b[name]; !ok {
			b[name] = nil
		}
	}
	var ps Problems
	for _, name := range slices.Sorted(maps.Keys(b)) {
		if free[name] && (name != "steps" || !s.IsSearch()) || bytes.Equal(a[name], b[name]) {
			continue
		}
		why := kept[name]
		if why == "" {
			why = "what it has computed so far depends on it"
		}
		ps = append(ps, Problem{Path: name, Text: "cannot change in a run: " + why + "; begin a new one for that"})
	}
	if s.Data.Reading != 0 && to.Data.Reading != 0 && s.Data.Reading != to.Data.Reading {
		ps = append(ps, Problem{Path: "data.reading", Text: "cannot change in a run: its model fits the table as it was read; begin a new one for that"})
	}
	if s.IsPrivate() && s.Privacy.Noise == 0 && s.Federated.Rounds != to.Federated.Rounds {
		ps = append(ps, Problem{Path: "federated.rounds", Text: "cannot change in a run: its noise spreads the privacy budget over these rounds; begin a new one for that"})
	}
	if len(ps) > 0 {
		return ps
	}
	return nil
}

// fields returns the JSON of each top-level field of s by name, with the rules' defaults filled in.
func (s *Spec) fields() map[string]json.RawMessage {
	m := map[string]json.RawMessage{}
	b, err := json.Marshal(s.withDefaults())
	if err == nil {
		err = json.Unmarshal(b, &m)
	}
	if err != nil {
		panic(err) // a specification that was read can be written
	}
	return m
}

// StepsField returns the path of the job field that determines [Spec.StepCount].
func (s *Spec) StepsField() string { return kinds[s.Kind()].stepsField }

// Amend returns a copy of the record with the specification s, or an error if the job cannot be resumed with s.
func (r *Record) Amend(s *Spec) (*Record, error) {
	if err := r.Spec.CheckAmendment(s); err != nil {
		return nil, err
	}
	a := *r
	a.Spec = s
	if a.Began == nil {
		a.Began = r.Spec
	}
	return &a, nil
}

// Origin returns the encoded record as it was before any amendment. Checkpoints identify their job by it.
func (r *Record) Origin() ([]byte, error) {
	if r.Began == nil {
		return r.Encode()
	}
	o := *r
	o.Spec, o.Began = r.Began, nil
	b, err := o.Encode()
	if err != nil {
		return nil, fmt.Errorf("as it began: %w", err)
	}
	return b, nil
}
