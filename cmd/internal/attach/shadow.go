package attach

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/client"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm/wire"
	"tributary/job"
	"tributary/job/plan"
)

// shadow returns the shadow model (the rule's second copy of the parameters) at the current step or at the job's end.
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
		x, err = s.steps.Reference(ctx, &s.now)
	default:
		x, err = s.steps.EvalParams(ctx, &s.now)
	}
	if err != nil {
		return r, err
	}
	return s.valuesReply(s.now.Step, s.now.Version, x)
}

// follow lets the parent track a job without joining it. It replies with the latest version number of the job's
// published parameters or shadow model. If that version is new to the parent, follow also shares its values.
func (s *server) follow(ctx context.Context, q *request) (r reply, err error) {
	if s.pipe == nil {
		s.pipe, err = s.await(ctx, q.Name)
	}
	if err == nil && s.WorkerFile == nil {
		err = s.rereadRecord(ctx, q.Name)
	}
	if err != nil {
		return r, err
	}
	if q.Published && (s.pipe.Publish || s.deltas != nil || s.pipe.Rule.Spec().Shadow == nil) {
		r, err = s.followParams(ctx)
	} else {
		r, err = s.followShadow(ctx)
	}
	if errors.Is(err, client.ErrResubmitted) {
		s.revision = 0 // Force a reread: a store restored from a backup may reuse the old record's revision.
		if was := s.pipe.Submission; s.rereadRecord(ctx, q.Name) == nil && s.pipe.Submission != was {
			return s.follow(ctx, q)
		}
	}
	return r, err
}

func (s *server) followShadow(ctx context.Context) (r reply, err error) {
	had := s.followed
	if r.Final, err = s.updateFollowed(ctx); err != nil {
		return r, err
	}
	r.work = &work{Version: s.followed.Step}
	if s.followed != had {
		r.opened, r.Bytes = &opened{Tensors: s.pipe.Layout.Tensors}, 4*len(s.followed.Params)
		r.Params, err = s.share(s.followed.Params)
	}
	return r, err
}

// followParams copies the parameters that the job last published to shared memory. If the network is too slow to keep
// up with the job, the reply has a warning and no version.
func (s *server) followParams(ctx context.Context) (r reply, err error) {
	if s.deltas == nil {
		if s.deltas, err = s.reader().Subscribe(s.pipe); err != nil {
			return r, s.whyNotPublished(err)
		}
		s.deltas.Patience, s.deltas.Waiting = max(s.Patience, time.Minute), s.waiting // Servers may be restarting.
	}
	p, err := s.deltas.Update(ctx)
	if slow := (*client.SlowLinkError)(nil); errors.As(err, &slow) {
		return reply{Published: true, Warning: fmt.Sprintf("following job %q: %v; the model keeps its last complete version", s.pipe.Job, err)}, nil
	}
	r = reply{Published: true, Final: p.Ended, Bytes: p.Bytes, work: &work{Version: p.Step}}
	if err == nil && p.Changed {
		r.opened = &opened{Tensors: s.pipe.Layout.Tensors}
		_, err = s.Memory.WriteAt(wire.BytesHalf(p.Params), 0)
	}
	return r, err
}

// whyNotPublished adds advice to [client.ErrNotPublished], which tells the user to set the job's field publish. If the
// job cannot have that field, it returns the reason instead. Other errors are returned unchanged.
func (s *server) whyNotPublished(err error) error {
	spec := *s.pipe.Spec
	spec.Publish = true
	if !errors.Is(err, client.ErrNotPublished) {
		return err
	}
	if why := spec.Validate(); why != nil {
		return errUsage.errorf("job %q has no shadow, and cannot publish its parameters: %v", spec.Name, why)
	}
	return fmt.Errorf("%w; restart its workers afterward, or read a finished job with tributary.load", err)
}

func (s *server) unsubscribe() {
	if s.deltas != nil {
		s.deltas.Close()
		s.deltas = nil
	}
}

// rereadRecord reads the record of the followed job again, to notice that the job was deleted or amended, or that another
// job has taken its name.
func (s *server) rereadRecord(ctx context.Context, name string) error {
	rec, revision, err := s.changedRecord(ctx, name)
	if rec == nil {
		return err
	}
	pipe, err := plan.Compile(rec)
	if err != nil {
		return err
	}
	if pipe.Submission != s.pipe.Submission {
		s.unsubscribe()
	}
	s.pipe, s.revision, s.followed = pipe, revision, nil
	return nil
}

// changedRecord returns the record of the followed job, or nil if the store is unavailable or shows no change.
func (s *server) changedRecord(ctx context.Context, name string) (rec *job.Record, revision uint64, err error) {
	if s.WorkerFile != nil {
		rec, err = s.askCoordinator(ctx, name, "")
		return rec, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	auth, err := s.Authority(ctx)
	if err != nil {
		return nil, 0, err
	}
	e, err := auth.Get(ctx, admin.JobKey(name))
	if errors.Is(err, authority.ErrNotFound) {
		return nil, 0, fmt.Errorf("job %q was deleted: there is nothing to follow until it is created again", name)
	}
	if err != nil || e.Revision == s.revision { // Ignore err: the broker may be restarting, and the download waits.
		return nil, 0, nil
	}
	rec, err = job.DecodeRecord(e.Value)
	return rec, e.Revision, err
}

// updateFollowed fetches the job's latest shadow model into s.followed, and reports whether the job has ended.
func (s *server) updateFollowed(ctx context.Context) (final bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, max(s.Patience, time.Minute)) // Servers may be restarting.
	defer cancel()
	x, final, err := s.reader().Follow(ctx, s.pipe, s.followed)
	if err == nil {
		s.followed = x
	}
	return final, err
}

// await waits until another process has created the job, and returns the job's compiled pipeline.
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
