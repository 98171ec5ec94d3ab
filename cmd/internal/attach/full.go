package attach

import (
	"context"
	"encoding/json"
	"fmt"

	"tributary/cluster/admin"
	"tributary/comm"
	"tributary/job"
	"tributary/job/plan"
	"tributary/ledger"
	terms "tributary/protocol"
)

// continueFull resumes a job that has halted because its tables are full, if the parent describes the same job with a
// larger embedding_memory. It does what tributary resume --set does, for scripts whose cluster ends with them. Several
// processes may call it at once. It returns the job's current record.
func (s *server) continueFull(ctx context.Context, rec *job.Record, spec *job.Spec, named json.RawMessage) (*job.Record, error) {
	larger := spec.TableMemory() > rec.Spec.TableMemory()
	if !rec.Spec.HasTables() || !larger && rec.Began == nil || sameJob(rec.Spec, spec, named) != nil {
		return rec, nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	auth, err := s.Authority(ctx)
	if err != nil {
		return nil, err
	}
	decisions, err := admin.ReadDecided(ctx, auth, rec.Name, ledger.State{})
	if err != nil {
		return nil, err
	}
	decided := decisions.Sum()
	if !decided.Halted || !terms.Full(decided) {
		if rec, err = admin.Job(ctx, auth, rec.Name); err == nil && spec.TableMemory() > rec.Spec.TableMemory() { // another process may have been faster
			s.Logger.Warn(fmt.Sprintf("job %q keeps its embedding_memory of %v until its tables are full: start the script again then", rec.Name, rec.Spec.TableMemory()))
		}
		return rec, err
	}
	if larger {
		now, amended := *rec, *rec.Spec
		now.Spec, amended.EmbeddingMemory = &amended, spec.TableMemory()
		_, _, amendErr := admin.Amend(ctx, auth, &now)
		if rec, err = admin.Job(ctx, auth, rec.Name); err != nil {
			return nil, err
		}
		if rec.Spec.TableMemory() < spec.TableMemory() {
			return rec, amendErr
		}
	}
	pipe, err := plan.Compile(rec)
	if err != nil || !larger && pipe.IsFullReason(decided.Reason) { // It is full at its present limit.
		return rec, err
	}
	s.waiting(fmt.Sprintf("job %q was full, and continues with an embedding_memory of %v", rec.Name, rec.Spec.TableMemory()))
	return rec, admin.Continue(ctx, comm.Raw(s.Control), rec, "")
}
