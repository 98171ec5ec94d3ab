package client

import (
	"context"

	"tributary/comm"
	impl "tributary/internal/client"
	"tributary/internal/core/privacy"
	"tributary/job"
	"tributary/job/plan"
)

// Snapshot is a complete model at one version, with the parameters to evaluate and serve.
type Snapshot struct {
	Params     []float32
	Step       uint64 // number of updates applied
	Timeline   uint64
	Submission job.SubmissionID // 0 if the plan was compiled from a record that was not submitted
	Privacy    *privacy.Report  // nil unless the job is private
}

// Fetch reads the model of a finished or stopped job without joining it. It retries lost messages until ctx ends, and
// waits for a job that is writing its last checkpoint. For a running job it returns ErrRunning, unless the job has
// fragments: then it reads each chunk at its latest commit. If the job was deleted and submitted again since p was
// compiled, the error wraps [ErrResubmitted].
func Fetch(ctx context.Context, data, control comm.Conn, p *plan.Pipeline) (*Snapshot, error) {
	return Reader{Data: data, Control: control}.Fetch(ctx, p)
}

// Follow reads the latest shadow model of a job (optimizer.shadow), running or not, without joining or delaying it. The
// snapshot is of a single version, and its Step is the number of updates at the shadow's last change. have is the
// result of an earlier call, or nil; if it is still current, Follow returns it after reading one chunk. final reports
// whether the job has ended, so that no newer shadow will follow.
func Follow(ctx context.Context, data, control comm.Conn, p *plan.Pipeline, have *Snapshot) (newest *Snapshot, final bool, err error) {
	return Reader{Data: data, Control: control}.Follow(ctx, p, have)
}

// Reader reads a job's record and models without joining the job. It uses only the subjects of a worker, so it works
// with a worker's credentials if Name is a name that they allow.
type Reader struct {
	Data, Control comm.Conn
	Name          string // the worker name to use; "" means the name in the credentials file, or else a random one
}

// Record asks the job's coordinator for the job's record, without the coordination store. It repeats the request until
// ctx ends, because a job that does not exist yet sends no answer.
func (r Reader) Record(ctx context.Context, name string) (*job.Record, error) {
	return impl.Reader(r).Record(ctx, name)
}

// Fetch is the function [Fetch] under the reader's name.
func (r Reader) Fetch(ctx context.Context, p *plan.Pipeline) (*Snapshot, error) {
	model, err := impl.Reader(r).Fetch(ctx, p)
	return (*Snapshot)(model), err
}

// Follow is the function [Follow] under the reader's name.
func (r Reader) Follow(ctx context.Context, p *plan.Pipeline, have *Snapshot) (newest *Snapshot, final bool, err error) {
	model, final, err := impl.Reader(r).Follow(ctx, p, (*impl.Snapshot)(have))
	return (*Snapshot)(model), final, err
}

// Lookup reads the newest rows of a running or ended job for evaluation, like [Worker.LookupEval]. It retries lost
// messages until ctx ends.
func (r Reader) Lookup(ctx context.Context, p *plan.Pipeline, lookups []Lookup) error {
	return impl.Reader(r).Lookup(ctx, p, lookups)
}

// ExportTable reads all rows of one table of a finished or stopped job. It calls begin with their number, and then
// each with batches of them, in ascending order of their ids. The slices are valid only during the call. About 1 MiB
// per shard is in memory at a time. For a running job it returns ErrRunning.
func (r Reader) ExportTable(ctx context.Context, p *plan.Pipeline, name string, begin func(rows int64) error, each func(ids []int64, rows []float32) error) error {
	return impl.Reader(r).ExportTable(ctx, p, name, begin, each)
}
