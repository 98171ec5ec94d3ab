package job

import (
	"reflect"
	"strings"
	"testing"
)

func TestKind(t *testing.T) {
	federated := func(s *Spec) { s.Federated.Clients = 4 }
	search := func(s *Spec) { s.Search.By = "random" }
	custom := func(s *Spec) { s.Model.Kind = "tensors" }
	world := func(s *Spec) { s.World.Name = "cartpole" }
	for _, c := range []struct {
		sections   []func(*Spec)
		kind       string
		stepsField string
	}{
		{nil, "supervised", "steps"},
		{[]func(*Spec){world}, "rollout", "steps"},
		{[]func(*Spec){custom}, "custom", "steps"},
		{[]func(*Spec){search, world}, "search", "search.trials"},
		{[]func(*Spec){federated, world}, "federated", "federated.rounds"},
		{[]func(*Spec){federated, custom}, "federated", "federated.rounds"},
		{[]func(*Spec){func(s *Spec) { s.Decentralized.Rule = "dpsgd" }}, "decentralized", "decentralized.rounds"},
	} {
		s := Default()
		for _, add := range c.sections {
			add(s)
		}
		if s.Kind().String() != c.kind || s.StepsField() != c.stepsField {
			t.Errorf("got a %v job with %s, want a %s job with %s", s.Kind(), s.StepsField(), c.kind, c.stepsField)
		}
	}
}

// Every entry of the table names a field of a job file, so that its message can point to a line.
func TestSectionsAreFields(t *testing.T) {
	for _, section := range sections {
		typ := reflect.TypeFor[Spec]()
	path:
		for name := range strings.SplitSeq(section.path, ".") {
			for i := range typ.NumField() {
				if tag, _, _ := strings.Cut(typ.Field(i).Tag.Get("yaml"), ","); tag == name {
					typ = typ.Field(i).Type
					continue path
				}
			}
			t.Fatalf("%s: there is no field %s", section.path, name)
		}
	}
}
