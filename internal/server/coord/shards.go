package coord

import (
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

// shardReports is the part of a coordinator that keeps what the shards have reported.
type shardReports struct {
	*core

	all      []shardInfo
	lossNext uint64 // the first step whose loss is not recorded yet
	before   uint64 // cfg.Reached, until a rollback has been reported
}

// shardInfo is what the coordinator knows about one shard.
type shardInfo struct {
	shardTimeline
	epoch    uint64
	seen     time.Duration
	present  bool
	gone     bool            // it was present and then fell silent, and an event has reported that
	advanced time.Duration   // when lo last grew
	took     time.Duration   // duration of a step, measured when lo last grew
	late     map[int]float64 // by rank, the fraction of the last ten seconds in which only its worker was missing
	lateAt   time.Duration
	nanos    uint64
	resets   uint64        // error-feedback resets under this owner and earlier ones
	formerly uint64        // those under earlier owners only
	busy     time.Duration // how long it had been computing without a pause, at its last heartbeat
	excess   string        // how the states of ranks exceed its server's capacity
	same     string        // its finding of identical contributions, see [wire.Header]
}

// shardTimeline holds the reports of a shard that are valid only in the current timeline.
type shardTimeline struct {
	running   bool // it has loaded its part of the model
	lo, hi    uint64
	declined  uint64 // the highest step at which it has declined a timed checkpoint
	saved     map[ledger.CheckpointID]ledger.RankSteps
	missing   []int
	since     time.Duration // when it began to wait for the missing ranks
	staged    map[stagedAt]staged
	noise     uint64        // the step that it can commit with noise alone, plus 1
	disk      string        // the disk operation that the shard is blocked on
	diskAt    time.Duration // when that wait began
	full      string        // why its disk rejects checkpoints
	lag       backupLag
	promoted  bool  // it was a backup, and has not reported as the primary yet
	copyBytes int64 // the size of its copy in a handover; 0: unknown

	tables     protocol.TableSizes // as of the last report
	tablesFull uint64              // the step at which the job must halt because its embedding tables are full, plus 1
}

// reset clears what the shards reported in the previous timeline.
func (sr *shardReports) reset() {
	sr.all = resize(sr.all, sr.led.Shards(sr.cfg.Shards))
	for i := range sr.all {
		s := &sr.all[i]
		if i < len(sr.led.Epochs) && s.epoch != sr.led.Epochs[i] {
			s.epoch = sr.led.Epochs[i]
			s.formerly = s.resets
			s.busy = 0
		}
		s.shardTimeline = shardTimeline{
			lo:     sr.led.Slowest(sr.led.Base),
			hi:     sr.led.Base.Step,
			saved:  map[ledger.CheckpointID]ledger.RankSteps{},
			staged: map[stagedAt]staged{},
		}
	}
}

// delay extends the timeouts of the shards and their backups by the excused time.
func (sr *shardReports) delay(excused time.Duration) {
	for i := range sr.all {
		s := &sr.all[i]
		sr.postpone(&s.seen, excused)
		if s.lag.reported != 0 {
			sr.postpone(&s.lag.reported, excused)
			sr.postpone(&s.lag.since, excused)
		}
	}
}

// applyFailover adopts the epochs of a failover. Everything that the old primaries reported stays valid, because it
// followed from inputs that their backups hold.
func (sr *shardReports) applyFailover() {
	for k := range sr.all {
		s := &sr.all[k]
		if _, has := sr.led.Backup(k); !has {
			s.lag = backupLag{}
		}
		if s.epoch != sr.led.Epochs[k] {
			s.epoch = sr.led.Epochs[k]
			s.promoted = true
			s.busy = 0
			s.gone = false
			sr.markPresent(k, sr.awake)
		}
	}
}

// applyHandover adopts the epochs of a handover. Its new replicas do not run until they have loaded their copies.
func (sr *shardReports) applyHandover() {
	h := sr.led.LastHandover
	for _, k := range h.Shards {
		s := &sr.all[k]
		s.shardTimeline = shardTimeline{lo: h.Step, hi: h.Step, saved: s.saved, staged: s.staged, copyBytes: s.copyBytes}
		s.epoch = h.Decision
		s.busy = 0
		s.gone = false
		sr.markPresent(k, sr.awake)
	}
}

// restarting returns the shards that have not reported since a handover has restarted them.
func (sr *shardReports) restarting() (shards []int) {
	if h := sr.led.LastHandover; h != nil {
		for _, k := range h.Shards {
			if !sr.all[k].running {
				shards = append(shards, k)
			}
		}
	}
	return shards
}

// confirmPromotion records that a promoted backup has reported as the primary.
func (sr *shardReports) confirmPromotion(shard int) { sr.all[shard].promoted = false }

// markPresent records that a shard or its server was heard at the given time.
func (sr *shardReports) markPresent(shard int, at time.Duration) {
	sr.all[shard].seen = at
	sr.all[shard].present = true
}

// absent reports whether a shard has never reported, or has been silent for longer than the worker timeout.
func (sr *shardReports) absent(shard int, now time.Duration) bool {
	return !sr.all[shard].present || sr.silence(shard, now) > sr.cfg.WorkerTimeout
}

// silence returns the time since a shard's last message, counted at most from the coordinator's start or reconnection.
func (sr *shardReports) silence(shard int, now time.Duration) time.Duration {
	return now - max(sr.all[shard].seen, sr.started, sr.joined)
}

// quiet returns the shards whose heartbeats are overdue.
func (sr *shardReports) quiet(now time.Duration) (quiet []int) {
	for i := range sr.all {
		if sr.silence(i, now) > quietAfter {
			quiet = append(quiet, i)
		}
	}
	return quiet
}

// updateSilent returns the shards that have stopped responding, and those that respond again, since the last call.
func (sr *shardReports) updateSilent(now time.Duration) (silent, back []int) {
	for i := range sr.all {
		s := &sr.all[i]
		gone := s.present && sr.absent(i, now)
		if gone && !s.gone {
			silent = append(silent, i)
		} else if !gone && s.gone {
			back = append(back, i)
		}
		s.gone = gone
	}
	return silent, back
}

// forgetSilence keeps a shard that has moved from being reported as back.
func (sr *shardReports) forgetSilence(shard int) { sr.all[shard].gone = false }
