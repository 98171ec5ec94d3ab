package watch

import (
	"fmt"
	"slices"
	"time"
)

// Repairing is the value of [Status.Moving] while a job stops at a checkpoint to get new backups.
const Repairing = "new backups are starting"

// Failover describes how a job continued without a rollback after a server had failed.
type Failover struct {
	Node  string `json:"node"`  // the server that failed
	Cause string `json:"cause"` // "silent", "restarted", "unfit", or "stalled" for a backup that acknowledged nothing
	Text  string `json:"text"`  // the server and the cause in words, such as "ps-2 was silent for 1s"
	Step  uint64 `json:"step"`  // updates that had been made
	// Seconds is the time from the server's last message until all promoted backups had reported as primaries. If the
	// coordinator has changed since, it ends with the decision.
	Seconds  float64 `json:"seconds"`
	Promoted int     `json:"promoted"` // backups that became primaries
	Removed  int     `json:"removed"`  // backups that were lost with the server
}

// BackupsVerdict warns if a running job wants backups and has shards without one, and reports whether it does.
func (s *Status) BackupsVerdict() (v Verdict, warns bool) {
	if len(s.WithoutBackup) == 0 || s.State != Running {
		return Verdict{Level: Fine}, false
	}
	which := fmt.Sprintf("%d of %d shards have", len(s.WithoutBackup), len(s.Shards))
	if len(s.WithoutBackup) == 1 {
		which = fmt.Sprintf("Shard %d has", s.WithoutBackup[0])
	}
	return Verdict{Level: Late, Text: which + " no backup: " + s.NoBackup,
		Hint: "If the server of such a shard fails, the job rolls back to its latest checkpoint."}, true
}

// FailoverHint returns the advice for servers that do not answer, if each of their shards has a replica on another
// server. It returns "" otherwise. after is the job's failover timeout.
func (s *Status) FailoverHint(silent []string, after time.Duration) string {
	if s.Replicas < 2 || s.Timeline == 0 || len(s.Shards) == 0 || slices.ContainsFunc(s.Shards, func(x Shard) bool {
		return slices.Contains(silent, x.Node) && (x.Backup == "" || slices.Contains(silent, x.Backup))
	}) {
		return ""
	}
	return fmt.Sprintf("After %v of silence the job continues on the other replicas, without a rollback. That needs the brokers' store.", after)
}

// diskFailoverSeconds is the time within which replicas take over from a server whose disk fails.
const diskFailoverSeconds = 40

// ExpectsFailover reports whether the job waits for a disk, and its replicas may yet end that wait without a loss.
func (s *Status) ExpectsFailover() bool {
	w, replicated := s.WaitingFor, s.Replicas > 1 && len(s.WithoutBackup) == 0
	return replicated && w != nil && w.Kind == ForCheckpoint && w.Seconds < diskFailoverSeconds
}
