package worker

import (
	"errors"
	"strings"
	"testing"

	"tributary/internal/client"
	"tributary/internal/research/estimate"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
)

// estimateJob is a small network, whose gradients an estimate gives.
func estimateJob(t *testing.T, name string, sets ...string) *job.Spec {
	t.Helper()
	return objectiveJob(t, "", append([]string{"name=by-" + name, "model={kind: mlp, hidden: [4]}", "chunk=30", "shards=3", "servers=3", "ranks=5", "workers=2", "batch=12", "steps=4", "eval.every=0",
		"estimate=" + name}, sets...)...)
}

// Every estimate trains: servers, shards and workers give, bit for bit, what one loop over the
// ranks gives.
func TestEveryEstimate(t *testing.T) {
	tier.Long(t)
	for _, c := range append(estimate.Names(), "directions {central: false, unit: true}", "coordinates {sparsity: 0.5, scores: true, probes: 3}", "ranking {line_points: 3}",
		"consensus {batch: 4, cooling: true}", "consensus {batch: 8, everybody: true, reduction: true}") {
		t.Run(c, func(t *testing.T) {
			t.Parallel()
			name, hyper, _ := strings.Cut(c, " ")
			of := func(sets ...string) *job.Spec {
				if hyper != "" {
					sets = append(sets, "estimate.hyper="+hyper, "batch=500") // some epochs
				}
				return estimateJob(t, name, sets...)
			}
			want := plain(t, of())
			for _, sets := range [][]string{{"workers=1", "servers=1"}, {"workers=5"}} {
				sameVector(t, inCluster(t, of(sets...)), want)
			}
		})
	}
}

// With seeds only weights travel, and the model has the bits of the dense push, however it is
// cut into shards.
func TestSeeds(t *testing.T) {
	for _, sets := range [][]string{{"optimizer.rule=sgd"}, {"estimate.hyper.draw=normal"}, {"optimizer.rule=sam", "aggregate.rule=median"}} {
		want := plain(t, estimateJob(t, "directions", sets...))
		for _, shards := range []string{"shards=1", "shards=3", "shards=5"} {
			sameVector(t, inCluster(t, estimateJob(t, "directions", append([]string{"encoding=seeds", shards}, sets...)...)), want)
		}
	}
}

// All ranks of an estimate see the same examples, and look in other directions.
func TestEstimatesSeeOneBatch(t *testing.T) {
	_, plan, c := supervisedOf(t, estimateJob(t, "directions"))
	for update := range uint64(3) {
		first, keys := []int(nil), map[any]bool{}
		for rank := range plan.Ranks {
			work := workAt(plan, update, make([]float32, plan.Layout.P))
			c.contribution(&work, rank)
			if first == nil {
				first = append(first, c.indices...)
			}
			for i, x := range c.indices {
				if x != first[i] {
					t.Fatalf("update %d: rank %d sees example %d, rank 0 %d", update+1, rank, x, first[i])
				}
			}
			keys[c.estimate.Own] = true
		}
		if len(keys) != plan.Ranks {
			t.Errorf("update %d: %d ranks have %d keys", update+1, plan.Ranks, len(keys))
		}
	}
}

func TestRefusedEstimates(t *testing.T) {
	for _, c := range []struct {
		path, text string
		sets       []string
	}{
		{"estimate.rule", "directions", []string{"estimate=direction"}},
		{"estimate.hyper", "mu", []string{"estimate={rule: directions, hyper: {mue: 1}}"}},
		{"estimate", "adamw", []string{"estimate=directions", "optimizer.rule=adahessian"}},
		{"data.partition", "same examples", []string{"estimate=directions", "data.partition.kind=iid"}},
		{"encoding.push", "estimate: directions", []string{"encoding=seeds"}},
		{"encoding.push", "encoding: f32", []string{"encoding=seeds", "estimate={rule: directions, hyper: {unit: true}}"}},
	} {
		s := job.Default()
		for _, set := range c.sets {
			if err := jobfile.Set(s, set); err != nil {
				t.Fatal(err)
			}
		}
		wantProblem(t, s.Validate(), c.path, c.text)
	}
}

// workAt is what a rank of a rule with one phase is asked for.
func workAt(p *plan.Worker, update uint64, params []float32) client.Work {
	return client.Work{Step: update, Version: update, Update: update + 1, Params: params, Roles: p.Roles(update)}
}

func wantProblem(t *testing.T, err error, path, text string) {
	t.Helper()
	var ps job.Problems
	errors.As(err, &ps)
	for _, p := range ps {
		if strings.HasPrefix(p.Path, path) && strings.Contains(p.Text, text) {
			return
		}
	}
	t.Errorf("%v, want a problem of %s with %q", err, path, text)
}
