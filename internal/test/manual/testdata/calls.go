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
	client.Reader.ExportTable, client.NewRows, (*client.Rows).Add, (*client.Rows).Gradient, client.Contribution{}.Runs,
	(*client.Subscription).Update, (*client.Worker).Buffer, (*client.Worker).Learn, client.ErrStepTimeout,
	client.Work{}.Prev, client.Work{}.Phase, client.Streams{}, client.NodeStep{},
	job.Spec{Aggregate: job.Aggregate{}},
}
