package job

import (
	"strings"
	"testing"

	"tributary/layout"
	"tributary/optim"
)

func TestPublish(t *testing.T) {
	for why, change := range map[string]func(*Spec){
		"":                      func(s *Spec) { s.Optimizer.Shadow = optim.ShadowSpec{Rate: 0.1} },
		"-1 shards keep only":   func(s *Spec) { s.Staleness = -1 },
		"diloco shards keep":    func(s *Spec) { s.DiLoCo.Fragments = 2 },
		"embedding tables":      func(s *Spec) { s.Embeddings = map[string]Embedding{"user": {Dim: 2}} },
		"evaluates other param": func(s *Spec) { s.Optimizer.Rule = "schedule_free_adamw" },
	} {
		s := Default()
		s.Model, s.Data = Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{64}}}}, Data{Name: "none"}
		s.Publish = true
		change(s)
		if err := s.Validate(); (err == nil) != (why == "") || err != nil && !strings.Contains(err.Error(), why) {
			t.Errorf("got %v, want %q", err, why)
		}
	}
}
