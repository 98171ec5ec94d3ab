package attach

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"tributary/cluster/admin"
	"tributary/comm"
	"tributary/watch"
)

// finish asks the joined job to finish after q.Step updates. It replies with the step at which the job will end, or
// with 0 if the parent has to pull first, as after a rollback.
func (s *server) finish(ctx context.Context, q *request) (reply, error) {
	for !s.Journal.folder().IsLeaving() {
		limited, cancel := context.WithTimeout(ctx, s.Patience)
		err := admin.Command(limited, comm.Raw(s.Control), s.record, "finish", strconv.FormatUint(q.Step, 10), nil)
		cancel()
		limited, cancel = context.WithTimeout(ctx, time.Second) // On timeout, resend: the coordinator may be new.
		at, waitErr := s.steps.AwaitEnd(limited)
		cancel()
		if waitErr == nil {
			return reply{work: &work{Step: at}}, nil
		}
		if err != nil || ctx.Err() != nil || !errors.Is(waitErr, context.DeadlineExceeded) {
			return reply{}, cmp.Or(err, waitErr)
		}
	}
	return s.finishWhileLeaving(ctx)
}

// finishWhileLeaving answers a script that asks to finish while its launcher leaves. Scripts do so when they handle
// SIGTERM, and that is no early stopping. So the script only leaves, unless the job ends anyway.
func (s *server) finishWhileLeaving(ctx context.Context) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	if at, err := s.steps.AwaitEnd(ctx); err == nil {
		return reply{work: &work{Step: at}}, nil
	}
	return reply{}, errLeaving.errorf("job %q is not finished: this process only leaves it, because its launcher is ending", s.record.Name)
}

// awaitedReply names a job's live workers, and the ones whose gradients the oldest uncommitted step still lacks.
type awaitedReply struct {
	Workers []string `json:"workers,omitempty"`
	Awaited []string `json:"awaited,omitempty"`
}

// awaited tells the parent which workers the job q.Name waits for, so that it can detect a deadlock between two jobs.
func (s *server) awaited(ctx context.Context, q *request) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	rec, err := s.readRecord(ctx, q.Name)
	if err != nil {
		return reply{}, err
	}
	status, err := admin.StatusOf(ctx, comm.Raw(s.Control), rec)
	if err != nil || status.State != watch.Running || len(status.Shards) == 0 {
		return reply{}, err
	}
	oldest := slices.MinFunc(status.Shards, func(a, b watch.Shard) int { return cmp.Compare(a.Lo, b.Lo) })
	r := reply{work: &work{Step: oldest.Lo}}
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
