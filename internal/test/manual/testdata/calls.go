// Package calls uses the names that the released manual shows outside of its complete programs.
package calls

import (
	"context"

	"tributary/client"
	"tributary/job"
)

func embeddings(ctx context.Context, w *client.Worker, work client.Work, ids []int64, grads []float32) error {
	rows := []client.Lookup{{Table: "user", IDs: ids}}
	err := w.Lookup(ctx, &work, rows)
	c := client.Contribution{Embeddings: []client.EmbeddingGrad{{Table: "user", IDs: ids, Grads: grads}}}
	_ = []any{rows[0].Rows, work.Gained, work.Roles, c.Rates, c.StateBody, c.Extra}
	return err
}

var _ = []any{
	(*client.Worker).SaveState, (*client.Worker).LoadState, (*client.Worker).LoadStateBody, (*client.Worker).EvalParams,
	(*client.Worker).Reference, client.Follow, (*client.Worker).LookupEval, (*client.Worker).Flush,
	(*client.Worker).RunRounds, client.Reader.Subscribe, client.Rows{}, client.Fetch, client.ErrNotMine, &client.Rewound{},
	job.Spec{Aggregate: job.Aggregate{}},
}
