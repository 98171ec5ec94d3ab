package up

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/local/proc"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
)

// A signal must save the first steps, even if the latest polled status is from before the job began.
func TestStopAfterOutdatedStatus(t *testing.T) {
	c := brief(filepath.Join(t.TempDir(), "run"))
	spec, err := c.Load()
	if err != nil {
		t.Fatal(err)
	}
	spec.Steps = 1_000_000
	u, err := c.Prepare(spec)
	if err != nil {
		t.Fatal(err)
	}
	if u.dir, err = (rundir.OutputFlags{}).Create(c.Dir, spec, "tributary up"); err != nil {
		t.Fatal(err)
	}
	u.log = slog.New(slog.DiscardHandler)
	ctx, kill := context.WithTimeout(t.Context(), 2*time.Minute)
	defer kill()
	parts := proc.NewSupervisor(ctx, u.log, len(u.servers())+spec.Workers)
	if err := u.start(ctx, parts); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		parts.Wait()
		u.link.Close()
		u.broker.Close()
	})
	poller := follow.NewPoller(u.link, u.rec)
	for range time.Tick(follow.PollInterval) {
		if poller.Status(ctx).Step > 0 || ctx.Err() != nil {
			break
		}
	}
	if err := u.stop(&watch.Status{}, time.Now()); !errors.Is(err, cli.ErrStopped) || u.result == nil {
		t.Errorf("got %v, want a stopped job with a saved model", err)
	}
}
