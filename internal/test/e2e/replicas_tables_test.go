package e2e

import (
	"errors"
	"slices"
	"testing"

	"tributary/internal/client"
	"tributary/internal/core/watch"
)

// TestTablesSurviveFailover kills a server between two steps of a job with a table and no checkpoint. Every row keeps
// each gradient exactly once, also through the repair, which loads the rows on both replicas, and a second kill.
func TestTablesSurviveFailover(t *testing.T) {
	const rows, dim = 500, 8
	spec := set(t, vectorJob("rows", 30_000), append([]string{"steps=100000", "ranks=1", "embeddings={user: {dim: 8, rule: sgd, hyper: {lr: 1}, init: {kind: zeros}}}", "checkpoint.every=0"}, withBackups...)...)
	r, restart := newBackedRig(t, spec, "shared")
	w := r.joinDirectly("w1", "shared")
	ids := make([]int64, rows)
	for i := range ids {
		ids[i] = int64(i) * 7919
	}
	// step checks that all rows hold the gradients of all earlier steps, and pushes the next ones.
	step := func() {
		work, err := w.Pull(t.Context())
		lookups := []client.Lookup{{Table: "user", IDs: ids}}
		if err == nil {
			err = w.Lookup(t.Context(), &work, lookups)
		}
		if err == nil {
			if got := lookups[0].Rows; slices.Min(got) != -float32(work.Step) || slices.Max(got) != -float32(work.Step) {
				t.Fatalf("the rows of step %d hold values from %v to %v", work.Step, slices.Min(got), slices.Max(got))
			}
			err = w.Push(t.Context(), client.Contribution{Step: work.Step, Version: work.Version, Grad: make([]float32, 30_000),
				Embeddings: []client.EmbeddingGrad{{Table: "user", IDs: ids, Grads: slices.Repeat([]float32{1}, rows*dim)}}})
		}
		if rewound := new(client.Rewound); !errors.As(err, &rewound) && !errors.Is(err, client.ErrNotMine) { // These come from the repair.
			closed(t, err)
		}
	}
	for i, victim := range []string{"ps-2", "ps-1"} {
		before := r.until("every shard has a backup", func(s *watch.Status) bool {
			step()
			return s.Step > s.Checkpoint && len(s.WithoutBackup) == 0 && s.Failovers == uint64(i)
		})
		r.procs[victim].kill()
		r.procs[victim].exits(patience)
		after := r.until("the job advances after the failover", func(s *watch.Status) bool {
			step()
			return s.Failovers > before.Failovers && s.Step > s.LastFailover.Step+2
		})
		r.noRollback(&after)
		restart(victim)
	}
}
