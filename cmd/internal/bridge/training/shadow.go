package training

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/bridge/attach"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/job"
	"tributary/job/plan"
)

// follower is the part of [Session] that keeps up with a job's shadow model or its published parameters.
type follower struct {
	*member
	followed *client.Snapshot     // the job's shadow model (such as an EMA) from [follower.updateFollowed]
	revision uint64               // the store's revision of the job record that [follower.follow] last read
	deltas   *client.Subscription // receives new parameters from a job that sets the field publish
}

// shadow returns the shadow model (the rule's second copy of the parameters) at the current step or at the job's end.
func (f *follower) shadow(ctx context.Context, _ *attach.None) (_ *work, err error) {
	rule := f.pipe.Rule.Spec()
	var x []float32
	switch {
	case rule.Shadow == nil:
		return nil, attach.ErrUsage.Errorf("job %q: %w", f.pipe.Spec.Name, client.ErrNoShadow)
	case len(f.now.Ranks) == 0: // the last pull said that the job has ended
		if _, err = f.updateFollowed(ctx); err == nil {
			x = f.followed.Params
		}
	case rule.Beside != "":
		x, err = f.steps.Reference(ctx, &f.now)
	default:
		x, err = f.steps.EvalParams(ctx, &f.now)
	}
	if err != nil {
		return nil, err
	}
	return f.valuesReply(f.now.Step, f.now.Version, x)
}

type followRequest struct {
	Name      string `json:"name"`      // of the job
	Published bool   `json:"published"` // The parent wants the parameters in bfloat16 if the job publishes them.
}

type followReply struct {
	Final     bool `json:"final,omitempty"`     // The job had ended before.
	Published bool `json:"published,omitempty"` // The values are the job's published parameters, in bfloat16.
	Bytes     int  `json:"bytes,omitempty"`     // the size of the download
	*Opened
	*work
}

// follow lets the parent track a job without joining it. It replies with the latest version number of the job's
// published parameters or shadow model. If that version is new to the parent, follow also shares its values.
func (f *follower) follow(ctx context.Context, q *followRequest) (r followReply, err error) {
	if f.pipe == nil {
		f.pipe, err = f.await(ctx, q.Name)
	}
	if err == nil && f.WorkerFile == nil {
		err = f.rereadRecord(ctx, q.Name)
	}
	if err != nil {
		return r, err
	}
	if q.Published && (f.pipe.Publish || f.deltas != nil || f.pipe.Rule.Spec().Shadow == nil) {
		r, err = f.followParams(ctx)
	} else {
		r, err = f.followShadow(ctx)
	}
	if errors.Is(err, client.ErrResubmitted) {
		f.revision = 0 // Force a reread: a store restored from a backup may reuse the old record's revision.
		if was := f.pipe.Submission; f.rereadRecord(ctx, q.Name) == nil && f.pipe.Submission != was {
			return f.follow(ctx, q)
		}
	}
	return r, err
}

func (f *follower) followShadow(ctx context.Context) (r followReply, err error) {
	had := f.followed
	if r.Final, err = f.updateFollowed(ctx); err != nil {
		return r, err
	}
	r.work = &work{Version: f.followed.Step}
	if f.followed != had {
		r.Opened, r.Bytes = &Opened{Tensors: f.pipe.Layout.Tensors}, 4*len(f.followed.Params)
		r.Params, err = f.share(f.followed.Params)
	}
	return r, err
}

// followParams copies the parameters that the job last published to shared memory. If the network is too slow to keep
// up with the job, the reply has a warning and no version.
func (f *follower) followParams(ctx context.Context) (r followReply, err error) {
	if f.deltas == nil {
		if f.deltas, err = f.Reader().Subscribe(f.pipe); err != nil {
			return r, f.whyNotPublished(err)
		}
		f.deltas.Patience, f.deltas.Waiting = max(f.Patience, time.Minute), f.Conn.Waiting // Servers may be restarting.
	}
	p, err := f.deltas.Update(ctx)
	if slow := (*client.SlowLinkError)(nil); errors.As(err, &slow) {
		f.Conn.Warn(fmt.Sprintf("following job %q: %v; the model keeps its last complete version", f.pipe.Job, err))
		return followReply{Published: true}, nil
	}
	r = followReply{Published: true, Final: p.Ended, Bytes: p.Bytes, work: &work{Version: p.Step}}
	if err == nil && p.Changed {
		r.Opened = &Opened{Tensors: f.pipe.Layout.Tensors}
		_, err = f.Conn.Memory.File.WriteAt(wire.BytesHalf(p.Params), 0)
	}
	return r, err
}

// whyNotPublished adds advice to [client.ErrNotPublished], which tells the user to set the job's field publish. If the
// job cannot have that field, it returns the reason instead. Other errors are returned unchanged.
func (f *follower) whyNotPublished(err error) error {
	spec := *f.pipe.Spec
	spec.Publish = true
	if !errors.Is(err, client.ErrNotPublished) {
		return err
	}
	if why := spec.Validate(); why != nil {
		return attach.ErrUsage.Errorf("job %q has no shadow, and cannot publish its parameters: %v", spec.Name, why)
	}
	return fmt.Errorf("%w; restart its workers afterward, or read a finished job with tributary.load", err)
}

func (f *follower) unsubscribe() {
	if f.deltas != nil {
		f.deltas.Close()
		f.deltas = nil
	}
}

// rereadRecord reads the record of the followed job again, to notice that the job was deleted or amended, or that another
// job has taken its name.
func (f *follower) rereadRecord(ctx context.Context, name string) error {
	rec, revision, err := f.changedRecord(ctx, name)
	if rec == nil {
		return err
	}
	pipe, err := plan.Compile(rec)
	if err != nil {
		return err
	}
	if pipe.Submission != f.pipe.Submission {
		f.unsubscribe()
	}
	f.pipe, f.revision, f.followed = pipe, revision, nil
	return nil
}

// changedRecord returns the record of the followed job, or nil if the store is unavailable or shows no change.
func (f *follower) changedRecord(ctx context.Context, name string) (rec *job.Record, revision uint64, err error) {
	if f.WorkerFile != nil {
		rec, err = f.askCoordinator(ctx, name, "")
		return rec, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, f.Patience)
	defer cancel()
	auth, err := f.Authority(ctx)
	if err != nil {
		return nil, 0, err
	}
	e, err := auth.Get(ctx, admin.JobKey(name))
	if errors.Is(err, authority.ErrNotFound) {
		return nil, 0, fmt.Errorf("job %q was deleted: there is nothing to follow until it is created again", name)
	}
	if err != nil || e.Revision == f.revision { // Ignore err: the broker may be restarting, and the download waits.
		return nil, 0, nil
	}
	rec, err = job.DecodeRecord(e.Value)
	return rec, e.Revision, err
}

// updateFollowed fetches the job's latest shadow model into f.followed, and reports whether the job has ended.
func (f *follower) updateFollowed(ctx context.Context) (final bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, max(f.Patience, time.Minute)) // Servers may be restarting.
	defer cancel()
	x, final, err := f.Reader().Follow(ctx, f.pipe, f.followed)
	if err == nil {
		f.followed = x
	}
	return final, err
}
