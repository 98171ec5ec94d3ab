package attach

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/client"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/job"
	"tributary/job/plan"
)

// shadow returns the shadow model of the current step, or the final one if the job has ended.
func (s *server) shadow(ctx context.Context, _ *request) (r reply, err error) {
	rule := s.pipe.Rule.Spec()
	var x []float32
	switch {
	case rule.Shadow == nil:
		return r, errUsage.errorf("job %q: %w", s.pipe.Spec.Name, client.ErrNoShadow)
	case len(s.now.Ranks) == 0: // the last pull said that the job has ended
		if _, err = s.updateFollowed(ctx); err == nil {
			x = s.followed.Params
		}
	case rule.Beside != "":
		x, err = s.worker.Reference(ctx, &s.now)
	default:
		x, err = s.worker.EvalParams(ctx, &s.now)
	}
	if err != nil {
		return r, err
	}
	return s.valuesReply(s.now.Step, s.now.Version, x)
}

// follow returns the version of a job's latest shadow model, and its values unless the parent already has them.
func (s *server) follow(ctx context.Context, q *request) (r reply, err error) {
	name := q.Name
	if s.pipe == nil {
		if s.pipe, err = s.await(ctx, name); err != nil {
			return r, err
		}
	}
	if err := s.rereadRecord(ctx, name); err != nil {
		return r, err
	}
	had := s.followed
	if r.Final, err = s.updateFollowed(ctx); errors.Is(err, client.ErrResubmitted) {
		s.revision = 0 // A store that was restored from a backup may repeat revisions.
		if was := s.pipe.Submission; s.rereadRecord(ctx, name) == nil && s.pipe.Submission != was {
			return s.follow(ctx, q)
		}
	}
	if err != nil {
		return r, err
	}
	r.work = &work{Version: s.followed.Step}
	if s.followed != had {
		r.opened = &opened{Tensors: s.pipe.Layout.Tensors}
		r.Params, err = s.share(s.followed.Params)
	}
	return r, err
}

// rereadRecord reads the record of the followed job again, to notice that the job was deleted or amended, or that another
// job has taken its name.
func (s *server) rereadRecord(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	auth, err := s.Authority(ctx)
	if err != nil {
		return err
	}
	e, err := auth.Get(ctx, admin.JobKey(name))
	if errors.Is(err, authority.ErrNotFound) {
		return fmt.Errorf("job %q was deleted: there is nothing to follow until it is created again", name)
	}
	if err != nil || e.Revision == s.revision { // The broker may be restarting, and the read of the model waits for it.
		return nil
	}
	rec, err := job.DecodeRecord(e.Value)
	if err != nil {
		return err
	}
	pipe, err := plan.Compile(rec)
	if err == nil {
		s.pipe, s.revision, s.followed = pipe, e.Revision, nil
	}
	return err
}

// updateFollowed brings s.followed up to date and reports whether the job has ended.
func (s *server) updateFollowed(ctx context.Context) (final bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, max(s.Patience, time.Minute)) // Servers may be restarting.
	defer cancel()
	x, final, err := s.reader().Follow(ctx, s.pipe, s.followed)
	if err == nil {
		s.followed = x
	}
	return final, err
}

// await waits until another process has created the job, and compiles it.
func (s *server) await(ctx context.Context, name string) (*plan.Pipeline, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	for told := false; ; told = true {
		rec, err := s.readRecord(ctx, name)
		if err == nil {
			return plan.Compile(rec)
		}
		if !errors.Is(err, admin.ErrNoJob) {
			return nil, err
		}
		if !told {
			s.waiting(fmt.Sprintf("waiting for job %q to be created", name))
		}
		if !admin.Sleep(ctx, 200*time.Millisecond) {
			return nil, err
		}
	}
}
