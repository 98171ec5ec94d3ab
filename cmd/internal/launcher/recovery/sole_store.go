package recovery

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/server/cluster"
)

// SoleStore restores the jobs of a run without a list whose store is lost, damaged, or older than the checkpoints.
type SoleStore struct {
	Store  authority.Authority
	Folder *localrun.Run
	Server string // the folder of the run's server, which must not be running
	Say    func(format string, args ...any)
}

// Restore restores all jobs that need it. It returns an error if the scripts would start one over beside its checkpoints.
func (s SoleStore) Restore(ctx context.Context) error {
	for _, name := range s.Folder.Jobs() {
		if err := s.restore(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (s SoleStore) restore(ctx context.Context, name string) error {
	r, err := cluster.RestoreOutdated(ctx, s.Store, name, map[string]string{filepath.Base(s.Server): s.Server})
	if r == nil && err == nil {
		err = s.checkUnrecorded(ctx, name)
	}
	switch {
	case r != nil && err != nil:
		return fmt.Errorf("job %q is not restored: %w", name, err)
	case err != nil:
		return fmt.Errorf("the store in %s lacks job %q, which cannot be restored: %w; put its files back, or start over with --fresh",
			s.Folder.Dir, name, err)
	case r != nil:
		s.Say("the run's store was lost, damaged or older than its checkpoints, so job %q is restored at %s %d", name, jobflags.StepUnit(r.Job.Spec), r.Step)
	}
	return nil
}

// checkUnrecorded returns an error if a job's folder has checkpoints, although no record says whose they are.
func (s SoleStore) checkUnrecorded(ctx context.Context, name string) error {
	for _, key := range []string{admin.JobKey(name), admin.DeletedPrefix + name} {
		if _, err := s.Store.Get(ctx, key); !errors.Is(err, authority.ErrNotFound) {
			return err
		}
	}
	dir := filepath.Join(s.Server, name)
	files, _ := checkpoint.Find(dir) // The server reports a folder that cannot be read.
	if slices.ContainsFunc(files, func(f checkpoint.File) bool { return f.Cut.Step > 0 && !f.Left }) {
		return fmt.Errorf("%s has checkpoints, but no record of the job", dir)
	}
	return nil
}
