package attach

import (
	"context"
	"errors"

	"tributary/cluster/admin"
	"tributary/comm"
)

// describe returns the length and the ranks of a job without joining it, or nil if there is no such job.
func (s *server) describe(ctx context.Context, name string) (*opened, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	rec, err := s.readRecord(ctx, name)
	if errors.Is(err, admin.ErrNoJob) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	lr, err := rec.Spec.BaseLR()
	return &opened{Total: rec.Spec.Steps, Count: rec.Spec.RankCount(), Before: rec.Spec.Optimizer.Updates, tableReply: tableReply{BaseLR: lr}}, err
}

// stop asks a job to stop at a checkpoint.
func (s *server) stop(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	auth, err := s.Authority(ctx)
	if err != nil {
		return err
	}
	rec, err := admin.Job(ctx, auth, name)
	if err != nil {
		return err
	}
	return admin.Command(ctx, comm.Raw(s.Control), rec, "stop", "", nil)
}
