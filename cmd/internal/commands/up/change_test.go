package up

import (
	"path/filepath"
	"testing"

	"tributary/cmd/internal/local/rundir"
	"tributary/measure"
)

// A run resumes from its checkpoint with other settings. Settings that only concern its operation leave the result
// bitwise identical, and the others take effect.
func TestResumeWithOtherSettings(t *testing.T) {
	federated := []string{"federated={clients: 4, rounds: 2}", "strategy=FedAdam", "model={kind: softmax}"}
	withState := []string{federated[0], "strategy=SCAFFOLD", federated[2], "closing.deadline=2h"}
	for _, c := range []struct {
		name       string
		base, sets []string
		differs    bool
	}{
		{"operation", nil, []string{"on_bad=null", "on_loss=wait", "recompute=false", "level=durable", "window=1", "memory_budget=1GiB", "timeouts.start=5m"}, false},
		{"workers without ranks", []string{"ranks=0", "workers=2"}, []string{"workers=3"}, false},
		{"quorum", []string{"ranks=2"}, []string{"closing.quorum=2", "closing.deadline=1h", "closing.late=count"}, false},
		{"learning rate", nil, []string{"optimizer.hyper.lr=0.3"}, true},
		{"clipping", nil, []string{"optimizer.clip.norm=0.001", "aggregate.clip=0.01", "optimizer.hyper.weight_decay=0.2"}, true},
		{"encoding", nil, []string{"encoding={push: int8, pull: bf16}"}, true},
		{"deadline of rounds", federated, []string{"closing.deadline=1h", "federated.min_available_nodes=3"}, false},
		{"quorum of rounds", withState, []string{"closing.quorum=4", "closing.deadline=1h", "federated.fraction_evaluate=0.5"}, false},
		{"local steps", federated, []string{"federated.local.lr=0.01", "federated.local.epochs=2", "federated.max_delta=1e6"}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			longer, begin := "steps=10", brief
			if len(c.base) > 0 && c.base[0] == federated[0] {
				longer, begin = "federated.rounds=4", func(dir string, sets ...string) *Cmd {
					c := brief(dir)
					c.Set = append([]string{"servers=1", "workers=1", "optimizer.schedule={kind: constant, warmup: 0}"}, sets...)
					return c
				}
			}
			dir, whole := filepath.Join(t.TempDir(), "run"), filepath.Join(t.TempDir(), "whole")
			resumed := &Cmd{Resume: dir, RunFlags: RunFlags{Plain: true}}
			resumed.Set = append([]string{longer}, c.sets...)
			for _, cmd := range []*Cmd{begin(dir, c.base...), resumed, begin(whole, append(c.base[:len(c.base):len(c.base)], longer)...)} {
				if err := cmd.Run(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			got, unchanged := rundir.ReadSummary(dir), rundir.ReadSummary(whole)
			if got.Step != unchanged.Step || (got.Value(measure.TestLoss) != unchanged.Value(measure.TestLoss)) != c.differs {
				t.Errorf("step %d with a loss of %v, and unchanged step %d with %v; want a difference: %v", got.Step, got.Value(measure.TestLoss), unchanged.Step, unchanged.Value(measure.TestLoss), c.differs)
			}
		})
	}
}
