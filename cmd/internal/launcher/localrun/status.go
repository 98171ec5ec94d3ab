package localrun

import (
	"cmp"
	"context"
	"encoding/json"

	"tributary/cluster/admin"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
)

// Status describes a job of a run that has ended. Unlike [Run.Open] it also works in the local folder of one of several
// machines, which has only some parts of the checkpoint, if that machine saw the job end.
func (r *Run) Status(ctx context.Context, name string) (watch.Status, error) {
	j, err := r.Open(ctx, name)
	if err != nil || j.inBackup {
		j = cmp.Or(r.openRecordOfEnd(ctx, name), j)
	}
	if j == nil {
		return watch.Status{}, err
	}
	return j.Status(), nil
}

// openRecordOfEnd returns the job without its checkpoint, or nil unless the latest decision in the folder ends the job.
func (r *Run) openRecordOfEnd(ctx context.Context, name string) *SavedJob {
	j := r.newSavedJob()
	for _, dir := range r.serverFolders() {
		if j.addServer(ctx, dir) != nil {
			return nil
		}
	}
	request, _ := json.Marshal(admin.OrphanRequest{Jobs: []string{name}}) // Strings cannot fail to encode.
	var latest admin.Orphan
	for server := range j.servers {
		var jobs map[string]admin.Orphan
		if j.ask(ctx, server, "orphans", request, &jobs) == nil && jobs[name].Decided.N > latest.Decided.N {
			latest = jobs[name]
		}
	}
	j.state = &latest.Decided
	if ended := j.state.Finished || j.state.Halted || j.state.AtStop() && !j.state.Moving; !ended {
		return nil
	}
	var err error
	if j.Record, err = job.DecodeRecord(latest.Record); err != nil {
		return nil
	}
	if j.plan, err = plan.Compile(j.Record); err != nil {
		return nil
	}
	return j
}
