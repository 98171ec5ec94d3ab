package recovery

import (
	"cmp"
	"context"
	"fmt"

	"tributary/cluster/admin"
	"tributary/job"
)

// Charge tells a private job that was restored how many rounds it has run in all, so that it can resume. It changes
// nothing in another private job.
func (c Cluster) Charge(ctx context.Context, rec *job.Record, rounds uint64) error {
	for {
		var done bool
		s, err := c.Servers.Status(ctx, rec)
		if err == nil {
			err = c.Servers.Ask(ctx, s.Coordinator, "charge", fmt.Appendf(nil, "%s %d", rec.Name, rounds), &done)
			if err != nil && !admin.Unreached(err) {
				return fmt.Errorf("--spent-rounds: %w", err)
			}
		}
		if done {
			return nil
		}
		if !admin.Sleep(ctx, retryEvery) {
			return fmt.Errorf("job %q has not stored its spent rounds yet: %w", rec.Name, cmp.Or(err, ctx.Err()))
		}
	}
}
