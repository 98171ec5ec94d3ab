package jobfile

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"tributary/job"
)

// Set applies one assignment, such as "optimizer.hyper.lr=0.01", to s. The value is YAML. Set does not validate the
// job; call [job.Spec.Validate] after the last Set. A refused assignment changes nothing. Set treats all values of s as
// defaults, so changing optimizer.rule drops the old rule's hyper-parameters. [Combine] applies several assignments in
// any order, and keeps the values that a user gave.
func Set(s *job.Spec, assignment string) error {
	keys, root, err := parseAssignment(assignment)
	if err != nil {
		return err
	}
	return assign(s, keys, root, &decoder{})
}

// maxKeys bounds the keys in the path of a field.
const maxKeys = 16

// parseAssignment returns the keys of an assignment, and a mapping that has its value under them.
func parseAssignment(assignment string) ([]string, *yaml.Node, error) {
	path, value, ok := strings.Cut(assignment, "=")
	if !ok || path == "" {
		return nil, nil, job.Problems{{Text: fmt.Sprintf("%q: want key=value, such as optimizer.hyper.lr=0.01", assignment)}}
	}
	if len(assignment) > MaxSpecBytes {
		return nil, nil, job.Problems{{Text: "too long"}}
	}
	node, err := parseNode([]byte(value))
	if err != nil {
		return nil, nil, job.Problems{{Path: path, Text: fmt.Sprintf("%.60q is not YAML: %s", value, strings.TrimPrefix(err.Error(), "line 1: "))}}
	}
	if node == nil {
		node = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Value: strings.TrimSpace(value)}
		if node.Value == "" { // "data.path=" empties a word
			node = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str"}
		}
	}
	keys := strings.Split(path, ".")
	if len(keys) > maxKeys {
		return nil, nil, job.Problems{{Path: path, Text: "no such field"}}
	}
	return keys, nest(keys, node), nil
}

// assign decodes a parsed assignment into s with d, and sets the defaults that it implies for other fields.
func assign(s *job.Spec, keys []string, node *yaml.Node, d *decoder) error {
	c, path := clone(s), strings.Join(keys, ".")
	d.normalize(node)
	if path == "aggregate.rule" && valueAt(node, keys...) != c.Aggregate.Rule {
		c.Aggregate.Hyper = nil
	}
	expand(c, node)
	rule := c.Optimizer.Rule
	if path == "objective" {
		c.Loss.Hyper = nil // the value may have others
	}
	if path == "estimate" {
		c.Estimate.Hyper = nil
	}
	d.value(node, reflect.ValueOf(c).Elem(), "")
	if c.Optimizer.Rule != rule && path == "optimizer.rule" {
		c.Optimizer.Hyper = nil // they were another rule's
		c.Optimizer.Groups = slices.Clone(c.Optimizer.Groups)
		for i := range c.Optimizer.Groups {
			if g := &c.Optimizer.Groups[i]; g.Rule == "" {
				g.Hyper = nil
			}
		}
	}
	switch same := c.Loss.Rule == s.Loss.Rule; {
	case path == "objective" && same && c.Loss.Hyper == nil:
		c.Loss.Hyper = s.Loss.Hyper
	case path == "objective.rule" && !same:
		c.Loss.Hyper = nil
	}
	switch same := c.Estimate.Rule == s.Estimate.Rule; {
	case path == "estimate" && same && c.Estimate.Hyper == nil:
		c.Estimate.Hyper = s.Estimate.Hyper
	case path == "estimate.rule" && !same:
		c.Estimate.Hyper = nil
	}
	if len(d.problems) > 0 {
		return withoutLines(d.problems)
	}
	if sorts[keys[len(keys)-1]] {
		giveWay(c, strings.Join(keys[:len(keys)-1], "."))
	}
	*s = *c
	return nil
}

// withoutLines clears the line numbers, which mean nothing in an assignment.
func withoutLines(ps job.Problems) job.Problems {
	for i := range ps {
		ps[i].Line = 0
	}
	return ps
}

// sorts are the names of the fields that select a section's variant, which decides whether its other fields apply.
var sorts = map[string]bool{"kind": true, "name": true, "push": true}

// giveWay clears the fields of a section that no longer apply after its variant, such as model.kind, has changed.
func giveWay(s *job.Spec, section string) {
	var ps job.Problems
	if section == "" || !errors.As(s.Validate(), &ps) {
		return
	}
	for _, p := range ps {
		if strings.HasPrefix(p.Path, section+".") && p.Moot() {
			empty(reflect.ValueOf(s).Elem(), strings.Split(p.Path, "."))
		}
	}
}

// empty sets the field at path in the struct v to its zero value. It does nothing if path does not lead through structs
// to a field.
func empty(v reflect.Value, path []string) {
	for _, name := range path {
		if v.Kind() != reflect.Struct {
			return
		}
		i := 0
		for i < v.NumField() && fieldName(v.Type().Field(i)) != name {
			i++
		}
		if i == v.NumField() {
			return
		}
		v = v.Field(i)
	}
	v.SetZero()
}

// clone copies s and all it points to that Set may change.
func clone(s *job.Spec) *job.Spec {
	c := *s
	if s.Optimizer.Hyper != nil {
		c.Optimizer.Hyper = make(map[string]any, len(s.Optimizer.Hyper))
		for k, v := range s.Optimizer.Hyper {
			c.Optimizer.Hyper[k] = v
		}
	}
	c.Loss.Hyper, c.Estimate.Hyper, c.Data.Columns = maps.Clone(s.Loss.Hyper), maps.Clone(s.Estimate.Hyper), maps.Clone(s.Data.Columns)
	c.World.Hyper, c.Aggregate.Hyper, c.Federated.Config = maps.Clone(s.World.Hyper), maps.Clone(s.Aggregate.Hyper), maps.Clone(s.Federated.Config)
	c.Embeddings = cloneEmbeddings(s.Embeddings)
	return &c // slices are replaced whole, never written into
}
