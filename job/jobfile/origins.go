package jobfile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"tributary/fedopt"
	"tributary/internal/core/aggregate"
	"tributary/job"
	"tributary/optim"
)

// Origin is the value of the field at Path together with its source, By.
type Origin struct{ Path, Value, By string }

// Origins returns the value and the source of each field that defines how a federated job trains, including
// hyper-parameters left at their defaults. A source is the file, an assignment, the strategy or a default. name is the
// file's name.
func Origins(name string, file []byte, assignments []string) ([]Origin, error) {
	s, err := Parse(file)
	if err != nil {
		return nil, err
	}
	c, err := Combine(s, file, assignments)
	if err != nil {
		return nil, err
	}
	s = c.Spec
	by := map[string]string{}
	for _, x := range c.given {
		if by[x.path()] = name; x.assignment != "" {
			by[x.path()] = "--set"
		}
	}
	now, err := fields(s)
	var out []Origin
	for path, value := range now {
		o := Origin{path, value, cmp.Or(by[path], "default")}
		if by[path] == "" && ofStrategy(s.Strategy, path) {
			o.By = "strategy " + cmp.Or(s.Strategy, "FedAvg")
		}
		out = append(out, o)
	}
	def, _ := optim.Lookup(s.Optimizer.Rule)
	out = unsaid(out, "optimizer.hyper.", def.Name, def.Hypers, nil)
	agg, _ := aggregate.Lookup(s.Aggregate.Name())
	out = unsaid(out, "aggregate.hyper.", agg.Name, agg.Hypers, s.Aggregation().Hyper)
	slices.SortFunc(out, func(a, b Origin) int { return strings.Compare(a.Path, b.Path) })
	return out, err
}

// unsaid appends to out the hyper-parameters of a rule that the job does not set: those in known, which follow from the
// clients' settings, and the defaults.
func unsaid(out []Origin, path, rule string, hypers []optim.Hyper, known map[string]any) []Origin {
	for _, h := range hypers {
		if slices.ContainsFunc(out, func(o Origin) bool { return o.Path == path+h.Name }) {
			continue
		}
		o := Origin{path + h.Name, fmt.Sprint(h.Default), "default of " + rule}
		if x, ok := known[h.Name]; ok {
			o.Value, o.By = fmt.Sprint(x), "federated.local"
		}
		out = append(out, o)
	}
	return out
}

// ofStrategy reports whether the federated strategy called name sets the job field at the dotted path.
func ofStrategy(name, path string) bool {
	if path == "federated.invite" || path == "closing.late" {
		st, err := fedopt.Find(name)
		return err == nil && st.Invite > 0
	}
	return strings.HasPrefix(path, "optimizer.hyper.") || strings.HasPrefix(path, "aggregate.") ||
		slices.Contains([]string{"optimizer.rule", "optimizer.schedule.kind", "federated.local.mu", "federated.local.momentum", "federated.local.adapt", "federated.local.second_order", "federated.local.loss"}, path)
}

// fields returns the values of the fields that define how the job trains, by path.
func fields(s *job.Spec) (map[string]string, error) {
	b, err := Marshal(s)
	if err != nil {
		return nil, err
	}
	root, err := parseNode(b)
	if err != nil {
		return nil, err
	}
	all := leaves(root, "", map[string]string{})
	for path := range all {
		section, _, _ := strings.Cut(path, ".")
		if !slices.Contains([]string{"strategy", "optimizer", "aggregate", "federated", "closing"}, section) || all[path] == "0" && (strings.HasPrefix(path, "optimizer.clip.") || strings.HasPrefix(path, "optimizer.schedule.")) {
			delete(all, path)
		}
	}
	return all, nil
}

// leaves adds the scalar values below n to out by path, and returns out. A list counts as one value.
func leaves(n *yaml.Node, path string, out map[string]string) map[string]string {
	switch {
	case n == nil:
	case n.Kind == yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			sub := n.Content[i].Value
			if path != "" {
				sub = path + "." + sub
			}
			leaves(n.Content[i+1], sub, out)
		}
	case n.Kind == yaml.SequenceNode:
		var list []string
		for _, x := range n.Content {
			if x.Kind != yaml.ScalarNode {
				list = append(list, "…")
				continue
			}
			list = append(list, x.Value)
		}
		out[path] = "[" + strings.Join(list, " ") + "]"
	default:
		out[path] = n.Value
	}
	return out
}
