package training

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/bridge/attach"
	"tributary/comm"
	"tributary/internal/core/watch"
	"tributary/job"
)

// leaveTime is how long [jobs.delete] waits for a job's workers to leave. It exceeds the default of timeouts.worker,
// after which a killed worker counts as lost.
const leaveTime = 3 * time.Second

type deleteRequest struct {
	Name  string `json:"name"`  // of the job
	Force bool   `json:"force"` // deletes the job even if it has workers
}

type deleteReply struct {
	Deleted bool `json:"deleted,omitempty"`
}

// delete deletes a job. The reply says whether it existed. Without q.Force it refuses a job that has workers.
func (j *jobs) delete(ctx context.Context, q *deleteRequest) (deleteReply, error) {
	name := q.Name
	ctx, cancel := context.WithTimeout(ctx, max(j.Patience, time.Minute))
	defer cancel()
	if err := comm.ValidToken(name); err != nil {
		return deleteReply{}, attach.ErrUsage.Errorf("name: %w", err)
	}
	auth, err := j.Authority(ctx)
	if err != nil {
		return deleteReply{}, err
	}
	rec, err := admin.Job(ctx, auth, name)
	if errors.Is(err, admin.ErrNoJob) {
		return deleteReply{}, nil
	} else if err != nil {
		return deleteReply{}, err
	}
	for end := time.Now().Add(leaveTime); !q.Force; {
		live := j.liveWorkers(ctx, rec)
		if len(live) == 0 {
			break
		}
		if time.Now().After(end) || !admin.Sleep(ctx, 100*time.Millisecond) {
			return deleteReply{}, fmt.Errorf("job %q was not deleted, since it is being trained by %s: end those processes first, or pass force=True",
				name, watch.List(live))
		}
	}
	return deleteReply{Deleted: true}, j.remove(ctx, auth, name)
}

// liveWorkers returns the names of the workers that train a job. A job whose servers do not answer has none.
func (j *jobs) liveWorkers(ctx context.Context, rec *job.Record) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	status, err := admin.StatusOf(ctx, comm.Raw(j.Control), rec)
	if err != nil || status.Ended() {
		return nil
	}
	for _, w := range status.Workers {
		if w.Alive && w.Silent < leaveTime.Seconds() { // Alive stays true for a minute after a learner is killed.
			names = append(names, w.Name)
		}
	}
	return names
}

// remove deletes a job in any state, and waits until the live servers have removed its files.
func (j *jobs) remove(ctx context.Context, auth authority.Authority, name string) error {
	deletion, err := admin.PlanDeletion(ctx, auth, name, true)
	if err != nil {
		return err
	}
	servers, err := admin.Nodes(ctx, auth)
	if err != nil {
		return err
	}
	return deletion.Do(ctx, auth, func() {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		if err := admin.Purge(ctx, comm.Raw(j.Control), servers, name); err != nil {
			j.Logger.Warn("a server removes the files of the deleted job later", "err", err)
		}
	})
}

// discard leaves and deletes the job that the parent has joined, unless a learner has begun to
// train it. The reply says whether it deleted the job.
func (s *Session) discard(ctx context.Context, _ *attach.None) (deleteReply, error) {
	ctx, cancel := context.WithTimeout(ctx, max(s.Patience, time.Minute))
	defer cancel()
	auth, err := s.Authority(ctx)
	if err != nil {
		return deleteReply{}, err
	}
	if _, err := auth.Get(ctx, admin.DataKey(s.record)); !errors.Is(err, authority.ErrNotFound) {
		return deleteReply{}, err
	}
	if status, err := admin.StatusOf(ctx, comm.Raw(s.Control), s.record); err != nil || status.Step > 0 {
		return deleteReply{}, err
	}
	s.close()
	return deleteReply{Deleted: true}, s.jobs.remove(ctx, auth, s.record.Name)
}
