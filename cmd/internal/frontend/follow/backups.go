package follow

import (
	"fmt"

	"tributary/internal/core/watch"
)

// backupLog remembers what has been printed about the backup replicas of a job's shards.
type backupLog struct {
	known                bool // the first status has set the counters below; earlier events are not printed
	failovers, rollbacks uint64
	exposedIn            uint64 // the last recovery generation (timeline) in which a shard had no backup, or 0
	why                  string // the last printed reason why shards have no backup
}

// lines returns a message for each failover, rollback and repair (every shard has a backup again) since the previous
// call. It adds a message if shards lack a backup for a reason that has not been printed yet.
func (b *backupLog) lines(s *watch.Status) (lines []string) {
	if s.Replicas < 2 || s.Decisions == 0 { // A new coordinator has no counters until it has read the job's decisions.
		return nil
	}
	if !b.known {
		b.known, b.failovers, b.rollbacks = true, s.Failovers, s.Rollbacks
	}
	v, exposed := s.BackupsVerdict()
	if f := s.LastFailover; f != nil && s.Failovers > b.failovers {
		line := fmt.Sprintf("failover at step %d: %s; no step is repeated", f.Step, f.Text)
		if exposed {
			line += ". " + v.Text
		}
		// Backups may have been replaced since the last poll. Setting exposedIn to the previous timeline makes the
		// switch below report that repair.
		lines, b.failovers, b.why, b.exposedIn = append(lines, line), s.Failovers, s.NoBackup, max(1, s.Timeline-1)
	}
	if s.Rollbacks > b.rollbacks {
		lines, b.rollbacks = append(lines, fmt.Sprintf("rollback to the checkpoint at step %d: no backup could take over", s.Checkpoint)), s.Rollbacks
		b.exposedIn = 0
	}
	switch {
	case exposed:
		if b.exposedIn = s.Timeline; s.NoBackup != b.why && s.NoBackup != watch.Repairing {
			lines, b.why = append(lines, v.Text), s.NoBackup
		}
	case b.exposedIn > 0 && (s.Timeline > b.exposedIn || s.Handovers > 0) && s.State == watch.Running:
		step := s.Checkpoint // of the move
		if s.Timeline == b.exposedIn {
			step = s.Step
		}
		lines, b.exposedIn, b.why = append(lines, fmt.Sprintf("repair at step %d: every shard has a backup again", step)), 0, ""
	}
	return lines
}

// aboutBackups reports whether the warning v is about missing backups or their repair; [backupLog.lines] prints those.
func aboutBackups(s *watch.Status, v watch.Verdict) bool {
	noBackup, exposed := s.BackupsVerdict()
	return exposed && v == noBackup || v.Level == watch.Late && s.Moving == watch.Repairing && s.Trouble == ""
}
