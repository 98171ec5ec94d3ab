package job

import (
	"strings"
	"testing"

	"tributary/layout"
)

func TestBundle(t *testing.T) {
	for why, change := range map[string]func(*Spec){
		"":                      func(s *Spec) { s.Staleness, s.Pinned, s.Encoding.Pull = 1, true, BF16 },
		"does not divide":       func(s *Spec) { s.Ranks = 6 },
		"want 1 to":             func(s *Spec) { s.Bundle = -1 },
		"aggregate.rule median": func(s *Spec) { s.Aggregate.Rule = "median" },
		"aggregate.clip":        func(s *Spec) { s.Aggregate.Clip = 1 },
		"encoding.push f16":     func(s *Spec) { s.Encoding.Push = F16 },
		"model.kind sparse":     func(s *Spec) { s.Model.Kind = "sparse" },
		"embeddings":            func(s *Spec) { s.Embeddings = map[string]Embedding{"user": {Dim: 2}} },
		"diloco":                func(s *Spec) { s.DiLoCo.Fragments = 2 },
		"federated":             func(s *Spec) { s.Federated.Clients = 8 },
		"closing.quorum":        func(s *Spec) { s.Closing.Quorum = 2 },
		"on_loss":               func(s *Spec) { s.OnLoss = Shrink },
		"staleness -1":          func(s *Spec) { s.Staleness = -1 },
		"not pinned":            func(s *Spec) { s.Staleness = 1 },
		"recompute false":       func(s *Spec) { s.Recompute = false },
	} {
		s := Default()
		s.Model = Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{64}}}}
		s.Data, s.Ranks, s.Bundle = Data{Name: "none"}, 8, 4
		change(s)
		problems, _ := s.Validate().(Problems)
		refused := len(problems) > 0 && problems[0].Path == "bundle" && strings.Contains(problems[0].Text, why)
		if why == "" && len(problems) > 0 || why != "" && !refused {
			t.Errorf("got %v, want %q", problems, why)
		}
	}
}
