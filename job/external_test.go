package job

import (
	"errors"
	"slices"
	"testing"

	"tributary/layout"
	"tributary/optim"
)

func externalJob() *Spec {
	s := Default()
	s.Name, s.Ranks = "own", 2
	s.Model = Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{4}}}}
	s.Data = Data{Name: "none"}
	s.Optimizer = Optimizer{Rule: optim.External}
	return s
}

// Each setting that would corrupt the second phase is refused at its own path.
func TestExternalRefuses(t *testing.T) {
	for _, c := range []struct {
		path   string
		change func(*Spec)
	}{
		{"optimizer.rule", func(s *Spec) { s.Model, s.Data = Default().Model, Default().Data }},
		{"encoding", func(s *Spec) { s.Encoding.Push = Int8 }},
		{"encoding", func(s *Spec) { s.Encoding.Pull = BF16 }},
		{"aggregate.rule", func(s *Spec) { s.Aggregate.Rule = "median" }},
		{"aggregate.clip", func(s *Spec) { s.Aggregate.Clip = 1 }},
		{"optimizer.clip", func(s *Spec) { s.Optimizer.Clip.Value = 1 }},
		{"optimizer.project", func(s *Spec) { s.Optimizer.Project = "box 0 1" }},
		{"optimizer.no_decay", func(s *Spec) { s.Optimizer.NoDecay = []string{"w"} }},
		{"optimizer.groups", func(s *Spec) { s.Optimizer.Groups = []Group{{Match: []string{"w"}}} }},
		{"staleness", func(s *Spec) { s.Staleness = 1 }},
		{"closing", func(s *Spec) { s.Closing.Quorum = 1 }},
		{"on_loss", func(s *Spec) { s.OnLoss = Shrink }},
		{"on_bad", func(s *Spec) { s.OnBad = "null" }},
	} {
		s := externalJob()
		c.change(s)
		var problems Problems
		if err := s.Validate(); !errors.As(err, &problems) || !slices.ContainsFunc(problems, func(p Problem) bool { return p.Path == c.path }) {
			t.Errorf("%s: got %v", c.path, err)
		}
	}
}

func TestExternalAccepts(t *testing.T) {
	s := externalJob()
	s.Replicas, s.Bundle, s.OnLoss = 2, 2, Wait
	s.Optimizer.Shadow.Rate = 0.5
	if err := s.Validate(); err != nil {
		t.Error(err)
	}
}
