package training

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/comm"
	"tributary/internal/core/watch"
)

// jobs answers the requests about a job that the parent names, and need not have joined.
type jobs struct{ *Core }

type describeRequest struct {
	Name string `json:"name"` // of the job
}

type describeReply struct {
	*Opened
	LaunchRanks  int      `json:"launch_ranks,omitempty"`  // see [job.Record.LaunchRanks]
	LedBy        []string `json:"led_by,omitempty"`        // see [jobs.lastLeader]
	FirstWorkers int      `json:"first_workers,omitempty"` // the job's field workers

	FrozenDigests map[string]string `json:"frozen_digests,omitempty"` // see [job.Record.FrozenDigests]
}

// describe returns a job's numbers of steps and ranks without joining it, or an empty reply if there is no such job.
func (j *jobs) describe(ctx context.Context, q *describeRequest) (describeReply, error) {
	ctx, cancel := context.WithTimeout(ctx, j.Patience)
	defer cancel()
	rec, err := j.readRecord(ctx, q.Name)
	if errors.Is(err, admin.ErrNoJob) {
		return describeReply{}, nil
	}
	if err != nil {
		return describeReply{}, err
	}
	lr, err := rec.Spec.BaseLR()
	r := describeReply{LaunchRanks: rec.LaunchRanks, FirstWorkers: rec.Spec.Workers, LedBy: j.lastLeader(ctx, rec), FrozenDigests: rec.FrozenDigests}
	r.Opened = &Opened{Total: rec.Spec.Steps, Count: rec.Spec.RankCount(), Before: rec.Spec.Optimizer.Updates,
		ScriptFolder: rec.Folder, Seed: rec.Seeds.Loop,
		tableReply: tableReply{BaseLR: lr, Submission: SubmissionText(uint64(rec.SubmissionID()))}}
	return r, err
}

type stopRequest struct {
	Name string `json:"name"` // of the job
}

// stop asks a job to stop at a checkpoint.
func (j *jobs) stop(ctx context.Context, q *stopRequest) error {
	ctx, cancel := context.WithTimeout(ctx, j.Patience)
	defer cancel()
	auth, err := j.Authority(ctx)
	if err != nil {
		return err
	}
	rec, err := admin.Job(ctx, auth, q.Name)
	if err != nil {
		return err
	}
	return admin.Command(ctx, comm.Raw(j.Control), rec, "stop", "", nil)
}

// awaitedReply names a job's live workers, and the ones whose gradients the oldest uncommitted step still lacks.
type awaitedReply struct {
	*work
	Workers []string `json:"workers,omitempty"`
	Awaited []string `json:"awaited,omitempty"`
}

type awaitedRequest struct {
	Name string `json:"name"` // of the job
}

// awaited tells the parent which workers the job q.Name waits for, so that it can detect a deadlock between two jobs.
func (j *jobs) awaited(ctx context.Context, q *awaitedRequest) (awaitedReply, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	rec, err := j.readRecord(ctx, q.Name)
	if err != nil {
		return awaitedReply{}, err
	}
	status, err := admin.StatusOf(ctx, comm.Raw(j.Control), rec)
	if err != nil || status.State != watch.Running || len(status.Shards) == 0 {
		return awaitedReply{}, err
	}
	oldest := slices.MinFunc(status.Shards, func(a, b watch.Shard) int { return cmp.Compare(a.Lo, b.Lo) })
	r := awaitedReply{work: &work{Step: oldest.Lo}}
	for _, w := range status.Workers {
		if !w.Alive {
			continue
		}
		missing := slices.ContainsFunc(w.Ranks, func(rank int) bool { return slices.Contains(oldest.Missing, rank) })
		processes := w.Processes
		if processes == nil { // The worker is not shared.
			processes = []watch.Process{{Name: w.Name, Awaited: true}}
		}
		for _, p := range processes {
			r.Workers = append(r.Workers, p.Name)
			if missing && p.Awaited {
				r.Awaited = append(r.Awaited, p.Name)
			}
		}
	}
	return r, nil
}
