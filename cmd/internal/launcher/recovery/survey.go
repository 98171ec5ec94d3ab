package recovery

import (
	"context"
	"slices"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/core/ledger"
	"tributary/job"
)

// survey asks the servers for their folders on behalf of a restore, and notes the latest decisions of each job.
//
// A restore considers only the retained checkpoints, and that of a local backup is usually older. Once one is unpacked, the
// survey adds it to those in the servers' answers. The job thus keeps its history, and the parts of later checkpoints.
type survey struct {
	servers  admin.Requester
	latest   map[string]surveyed
	unpacked map[string]machines.LocalBackup
}

type surveyed struct {
	submission job.SubmissionID
	state      ledger.State
}

func newSurvey(servers admin.Requester) *survey {
	return &survey{servers: servers, latest: map[string]surveyed{}, unpacked: map[string]machines.LocalBackup{}}
}

// ask is an [admin.Requester].
func (s *survey) ask(ctx context.Context, server, what string, req []byte, out any) error {
	err := s.servers(ctx, server, what, req, out)
	if page, isPage := out.(*map[string]admin.Orphan); isPage && err == nil {
		for name, o := range *page {
			(*page)[name] = s.note(name, o)
		}
	}
	return err
}

// note records a server's folder of a job, and returns it as the restore should see it.
func (s *survey) note(name string, o admin.Orphan) admin.Orphan {
	rec, err := job.DecodeRecord(o.Record)
	if err != nil {
		return o // The restore reports that.
	}
	id, known := rec.SubmissionID(), s.latest[name]
	if id > known.submission || id == known.submission && o.Decided.Progress().Compare(known.state.Progress()) > 0 {
		s.latest[name] = surveyed{id, o.Decided}
	}
	w, has := s.unpacked[name]
	if !has || w.Submission != id || slices.Contains(o.Decided.Cuts, w.Checkpoint) {
		return o
	}
	// An earlier restore may have left the checkpoint behind, because it lacked parts.
	o.Decided.Left = slices.DeleteFunc(slices.Clone(o.Decided.Left), func(id ledger.CheckpointID) bool { return id == w.Checkpoint })
	o.Decided.Cuts = append(slices.Clone(o.Decided.Cuts), w.Checkpoint)
	slices.SortFunc(o.Decided.Cuts, ledger.CheckpointID.Compare)
	o.Shardings = append(o.Shardings, ledger.Sharding{Timeline: w.Checkpoint.Timeline, Shards: w.Parts})
	if w.Uneven.Behind > 0 {
		o.Decided.Uneven = append(slices.Clone(o.Decided.Uneven), w.Uneven)
	}
	return o
}

// history returns the latest decisions that a server has of the named job.
func (s *survey) history(name string) *ledger.State {
	state := s.latest[name].state
	return &state
}

// descendsFrom reports whether the job's history includes a local backup.
func (s *survey) descendsFrom(w machines.LocalBackup) bool {
	return s.latest[w.Job].submission == w.Submission && !s.history(w.Job).Abandoned(w.Checkpoint)
}

// hasPassed reports whether the job's history includes a local backup, and has a later checkpoint too.
func (s *survey) hasPassed(w machines.LocalBackup) bool {
	return s.descendsFrom(w) && s.history(w.Job).Newest().Compare(w.Checkpoint) > 0
}

// add makes later answers include a local backup that was unpacked.
func (s *survey) add(w machines.LocalBackup) { s.unpacked[w.Job] = w }
