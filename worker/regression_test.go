package worker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/base/rng"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job/jobfile"
	"tributary/measure"
	"tributary/worker"
)

// awkwardTable has 60 correlated columns, a constant one and one that is almost always 0. Plain SGD diverges on it.
func awkwardTable(t *testing.T) string {
	var text strings.Builder
	for row := range uint64(600) {
		k := rng.New(row, "table")
		size := k.Normal(100)
		for column := range uint64(60) {
			fmt.Fprintf(&text, "%.3f,", size+0.3*k.Normal(column))
		}
		fmt.Fprintf(&text, "7,%d,%.2f\n", row%300/299, 2e5+5e4*(size+0.1*k.Normal(101)))
	}
	path := filepath.Join(t.TempDir(), "prices.csv")
	must(0, os.WriteFile(path, []byte(text.String()), 0o644))
	return path
}

// The bound tells learning from divergence. FedAdam still swings on this table after its 30 rounds.
func TestOptimizersLearnAnAwkwardRegression(t *testing.T) {
	t.Parallel()
	path := awkwardTable(t)
	for _, method := range []string{"strategy: FedAdam\nfederated: {}", "strategy: FedYogi\nfederated: {}", "decentralized: {rule: dsgd}",
		"optimizer: {rule: adamw}", "federated: {partition: {kind: dirichlet_inner}}"} {
		for _, model := range []string{"{kind: softmax}", "{kind: mlp, hidden: [8]}"} {
			task := must(worker.NewTask(must(jobfile.Parse(fmt.Appendf(nil, "data: {path: %q}\nmodel: %s\n%s", path, model, method)))))
			var last []measure.Value
			var err error
			if task.Spec.Kind().HasRounds() {
				_, _, err = federated.Run(t.Context(), task, federated.Options{Cores: 1}, func(r *watch.Round) error { last = r.Measured(); return nil })
			} else {
				_, err = task.RunLocal(t.Context(), func(e worker.Evaluated) error { last = e.Measures; return nil })
			}
			if r2, _ := measure.Find(last, "r2"); err != nil || !(r2 > 0.7) {
				t.Errorf("%s with %q: %s, %v", model, method, measure.List(last), err)
			}
		}
	}
}
