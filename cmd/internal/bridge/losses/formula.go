package losses

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

// settings select an objective. Every request repeats them, so the server keeps no state that a restart could lose.
type settings struct {
	Rule       string         `json:"rule"`
	Hyper      map[string]any `json:"hyper"`
	Classes    int            `json:"classes"` // number of classes, or of discrete actions
	Inputs     int            `json:"inputs"`  // width of the features, or of an observation
	Continuous bool           `json:"continuous"`
}

// maxSize bounds Classes and Inputs, so that the sizes of tensors cannot overflow.
const maxSize = 1 << 20

// unsupported lists the values of hyperparameters that work only in the built-in Go worker, not from Python.
var unsupported = []struct{ hyper, value, advice string }{
	{"normalize", "all", `it pools the advantages of all ranks; use "rank" or "none"`},
	{"baseline", "critic", `it needs the built-in critic; use "shared", "exponential" or "rollout"`},
}

// formula is an objective with validated settings.
type formula struct {
	*objective.Loss
	signature Signature
	settings  settings
	tensors   []layout.Tensor // the objective's trainable parameters and buffers, which the Python client stores
	memory    int64           // bytes that an evaluation may take; 0 means no limit
}

func newFormula(s settings) (*formula, error) {
	if d, ok := objective.Lookup(s.Rule); ok {
		if reason := SignatureOf(&d).Refused; reason != "" {
			return nil, fmt.Errorf("%s does not work from Python: %s", s.Rule, reason)
		}
	}
	if name, ok := s.Hyper["loss_type"].(string); ok {
		return nil, fmt.Errorf("%s has no loss_type, because each type is a loss or a setting of its own; for %q: %s", s.Rule, name, objective.Suggest(name))
	}
	l, err := objective.New(objective.Config{Rule: s.Rule, Hyper: s.Hyper})
	if err != nil {
		return nil, err
	}
	for _, u := range unsupported {
		if l.Hyper()[u.hyper] == u.value {
			return nil, fmt.Errorf("%s with %s=%q does not work from Python: %s", s.Rule, u.hyper, u.value, u.advice)
		}
	}
	if min(s.Classes, s.Inputs) < 0 || max(s.Classes, s.Inputs) > maxSize {
		return nil, fmt.Errorf("%s: classes=%d, inputs=%d: want numbers from 1 to %d", s.Rule, s.Classes, s.Inputs, maxSize)
	}
	f := &formula{Loss: l, signature: SignatureOf(&l.Def), settings: s}
	classes, inputs := cmp.Or(s.Classes, l.Classes, 2), cmp.Or(s.Inputs, 1)
	f.tensors = f.own(classes, inputs)
	heads := l.Policy != nil && l.Policy.Outputs != nil
	switch {
	case s.Classes == 0 && l.Classes == 0 && (heads || !reflect.DeepEqual(f.tensors, f.own(classes+1, inputs))):
		return nil, fmt.Errorf("%s needs the number of classes or actions: pass classes=", s.Rule)
	case s.Inputs == 0 && !reflect.DeepEqual(f.tensors, f.own(classes, inputs+1)):
		return nil, fmt.Errorf("%s needs the width of its features or observations: pass inputs=", s.Rule)
	}
	// Skip Policy.Check for objectives on sequences or generated answers: it tests only the built-in environments.
	if p := l.Policy; p != nil && p.Check != nil && !p.Sequences && slices.Contains(l.Columns, "observations") {
		// Retry with continuous actions, so that an objective that accepts only those works without continuous=True.
		if err := p.Check(l.Hyper(), f.shape()); err != nil && p.Check(l.Hyper(), objective.Shape{Continuous: true}) != nil {
			return nil, fmt.Errorf("%s: %w", s.Rule, err)
		}
	}
	return f, nil
}

func (f *formula) shape() objective.Shape {
	return objective.Shape{Inputs: f.settings.Inputs, Outputs: f.settings.Classes, Continuous: f.settings.Continuous}
}

// own returns the objective's own parameters and buffers, which the client stores and sends with each batch. It omits
// critics and encoders: the client runs those networks itself, and sends their outputs as columns.
func (f *formula) own(classes, inputs int) []layout.Tensor {
	v := maps.Clone(f.Hyper())
	if f.Problem.Features {
		v[objective.Features] = inputs
	}
	switch {
	case f.Own != nil && !f.Views():
		return f.Own(v, classes)
	case f.Policy != nil && f.Policy.Own != nil:
		all := f.Policy.Own(v, objective.Shape{Inputs: inputs, Outputs: classes})
		return slices.DeleteFunc(all, func(t layout.Tensor) bool { return !t.Buffer && !f.signature.networks })
	}
	return nil
}

// description is the reply to an opDescribe request. It tells the client which columns and tensors a loss needs.
type description struct {
	Signature
	Accepted []string          `json:"accepted"` // all column names that a batch may have
	Hyper    optim.Values      `json:"hyper"`
	Tensors  []layout.Tensor   `json:"tensors"`
	Shadow   *optim.ShadowSpec `json:"shadow"` // how a built-in job would update the loss's reference model
}

func (f *formula) describe() *description {
	d := &description{Signature: f.signature, Accepted: f.accepted(), Hyper: f.Hyper(), Tensors: f.tensors}
	if f.Shadow != nil {
		if shadow := f.Shadow(f.Hyper()); shadow != (optim.ShadowSpec{}) {
			d.Shadow = &shadow
		}
	}
	return d
}

func (f *formula) accepted() []string {
	names := slices.Concat(f.signature.Columns, f.signature.Optional, f.signature.shared)
	for _, t := range f.tensors {
		names = append(names, t.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
