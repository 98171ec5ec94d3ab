package recovery

import (
	"context"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/core/ledger"
	"tributary/internal/server/metrics"
)

// setbackOf returns what a restore from the present machines costs a job whose latest checkpoint lacks parts. It returns
// the zero value if they cannot restore it.
func (m Machine) setbackOf(ctx context.Context, c Cluster, j *localrun.History) (machines.Setback, error) {
	backup := latestOf(j, m.view().LocalBackups(j.Record.Name))
	s := machines.Setback{Job: j.Record.Name, From: j.Step(), To: backup.Step}
	for _, id := range slices.Backward(j.State.Cuts) {
		step := j.Plan.Progress(j.State.Slowest(id))
		if step <= s.To {
			break
		}
		has, err := admin.HasParts(ctx, c.Servers.Ask, m.servers(), j.Record, id, j.Parts(id))
		if err != nil {
			return machines.Setback{}, err
		}
		if has {
			s.To = step
		}
	}
	if s.To == 0 {
		return machines.Setback{}, nil
	}
	if s.From > s.To {
		s.Took = (time.Duration(s.From-s.To) * m.stepTime(j, backup)).Round(time.Second)
	}
	return s, nil
}

// latestOf returns the latest of the local backups from which the job's history descends, or the zero value.
func latestOf(j *localrun.History, backups []machines.LocalBackup) (latest machines.LocalBackup) {
	for _, b := range backups {
		if b.Submission == j.Record.SubmissionID() && !j.State.Abandoned(b.Checkpoint) && b.Step > latest.Step {
			latest = b
		}
	}
	return latest
}

// stepTime returns the mean time of a job's steps since a local backup, which may be zero. It compares recent checkpoints
// of the same timeline, so that stops do not count. If this machine has seen none, it uses the backup's age.
func (m Machine) stepTime(j *localrun.History, backup machines.LocalBackup) time.Duration {
	decisions := slices.DeleteFunc(metrics.ReadRecentCheckpoints(m.Folder.Job(j.Record.Name)), func(d *ledger.Decision) bool {
		return d.Time == 0 || d.Step < backup.Checkpoint.Step
	})
	var seconds, steps int64
	for i := 1; i < len(decisions); i++ {
		if was, is := decisions[i-1], decisions[i]; was.Timeline == is.Timeline {
			seconds += is.Time - was.Time
			steps += int64(j.Plan.Progress(is.Step) - j.Plan.Progress(was.Step))
		}
	}
	if steps == 0 && backup.SavedAt != 0 {
		seconds = j.State.SavedAt - backup.SavedAt
		steps = int64(j.Step() - backup.Step)
	}
	return time.Duration(max(0, seconds)) * time.Second / time.Duration(max(1, steps))
}
