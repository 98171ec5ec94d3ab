package attach

import (
	"context"
	"errors"

	"tributary/cluster/admin"
	"tributary/comm"
)

// describe returns a job's numbers of steps and ranks without joining it, or an empty reply if there is no such job.
func (s *server) describe(ctx context.Context, q *request) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	rec, err := s.readRecord(ctx, q.Name)
	if errors.Is(err, admin.ErrNoJob) {
		return reply{}, nil
	}
	if err != nil {
		return reply{}, err
	}
	lr, err := rec.Spec.BaseLR()
	launch := scriptArguments{LaunchRanks: rec.LaunchRanks, FirstWorkers: rec.Spec.Workers, LedBy: s.lastLeader(ctx, rec)}
	return reply{scriptArguments: launch, opened: &opened{Total: rec.Spec.Steps, Count: rec.Spec.RankCount(), Before: rec.Spec.Optimizer.Updates,
		ScriptFolder: rec.Folder, tableReply: tableReply{BaseLR: lr, Submission: submissionText(uint64(rec.SubmissionID()))}}}, err
}

// stop asks a job to stop at a checkpoint.
func (s *server) stop(ctx context.Context, q *request) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	auth, err := s.Authority(ctx)
	if err != nil {
		return reply{}, err
	}
	rec, err := admin.Job(ctx, auth, q.Name)
	if err != nil {
		return reply{}, err
	}
	return reply{}, admin.Command(ctx, comm.Raw(s.Control), rec, "stop", "", nil)
}
