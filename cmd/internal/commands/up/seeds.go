package up

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/curves"
	"tributary/job"
)

// repeat runs the job once for each of --seeds, one after the other and each in its own folder, and plots all runs
// together. A signal ends the current run and summarizes the earlier ones.
func (c *Cmd) repeat(ctx context.Context, spec *job.Spec) error {
	if c.external() {
		return errors.New("--seeds runs jobs of one name, each with its own broker: leave out --nats and TRIBUTARY_NATS (or --creds)")
	}
	if c.Web {
		return errors.New("--web shows a single run: leave it out, and look at all of them with tributary web, also while they train")
	}
	dir := ""
	var all results.SeedStats
	var measured []curves.Measured
	var stopped error
	for i := range c.Seeds {
		s := *spec
		s.Seed += uint64(i)
		u, err := c.Prepare(&s)
		if err != nil {
			return err
		}
		if dir == "" { // The folder is created only after the job has been validated.
			if err := c.CheckComparison(c.Dir, spec); err != nil {
				return err
			}
			if dir, err = rundir.MakeDir(c.Dir, spec.Name); err != nil {
				return err
			}
		}
		u.show.Printf("seed %d (%d of %d)", s.Seed, i+1, c.Seeds)
		if stopped = u.Begin(ctx, filepath.Join(dir, fmt.Sprintf("seed-%d", s.Seed))); stopped != nil {
			break
		}
		m, err := u.result.Curves(filepath.Join(u.dir, rundir.MetricsFile))
		if err != nil {
			return err
		}
		m.Name = fmt.Sprintf("seed %d", s.Seed)
		measured = append(measured, m)
		all.Add(s.Seed, u.result.Measures)
	}
	if len(all.Seeds) < 2 {
		return stopped
	}
	return errors.Join(all.Save(dir, "updates", measured), stopped)
}
