package coord

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

// observe records a shard's message that requires no other action.
func (sr *shardReports) observe(m *wire.Message, now time.Duration) {
	switch s := &sr.all[m.Shard]; m.Kind {
	case wire.Alive:
		s.busy = time.Duration(min(m.Nanos, math.MaxInt64))
	case wire.Unacked:
		s.lag.observe(m, now)
	case wire.Waiting:
		s.missing = s.missing[:0]
		for r := range min(sr.cfg.Ranks, 8*len(m.Tail)) {
			if m.Tail[r/8]&(1<<(r%8)) != 0 {
				s.missing = append(s.missing, r)
			}
		}
		if s.since == 0 {
			s.since = now
		}
	case wire.Awaited:
		s.observeLate(m, sr.cfg.Ranks, now)
	case wire.Saved:
		if len(m.Tail) > 8 && len(m.Tail)%8 == 0 && m.Timeline == sr.led.Timeline {
			sr.observeLosses(binary.LittleEndian.Uint64(m.Tail), m.Tail[8:])
		}
		if sr.led.Supersedes(m.Step) { // otherwise a newer checkpoint has superseded it
			id := ledger.CheckpointID{Timeline: m.Timeline, Step: m.Step}
			s.saved[id] = ledger.RankSteps(wire.RankStepsOf(&m.Header))
		}
	}
}

// observeLoading records that a shard has not read the timeline's checkpoint yet, which blocks the job.
func (sr *shardReports) observeLoading(m *wire.Message, now time.Duration) {
	if sr.led.LastHandover.Has(int(m.Shard)) { // It reads no disk; see [reporter.forHandover].
		return
	}
	s, step := &sr.all[m.Shard], sr.userStep(sr.led.Base)
	text := fmt.Sprintf("shard %d to read the checkpoint at step %d", m.Shard, step)
	if m.Text != "" {
		text = fmt.Sprintf("the disk of shard %d: the checkpoint at step %d cannot be read now: %s", m.Shard, step, m.Text)
	}
	if m.Text != "" && s.disk != text {
		sr.note("the job waits for %s", text)
	}
	s.setDiskWait(text, now)
}

// observeProgress records the progress p from a running shard's report m. p.Disk already names the disk.
func (sr *shardReports) observeProgress(m *wire.Message, p *wire.Progress, now time.Duration) {
	s := &sr.all[m.Shard]
	if p.TablesFull {
		s.observeFull(p.HaltAt)
	}
	waits, full := p.Disk, "" // what the job waits for, and why it has no newer checkpoint
	if p.RetryIn > 0 {
		full = waits
	}
	if p.Trains {
		waits = ""
	}
	if s.full == "" && full != "" {
		sr.note("%s", full)
	}
	s.full = full
	s.setDiskWait(waits, now)
	if p.Lo > s.lo {
		s.missing = nil
		s.since = 0
		s.took = (now - s.advanced) / time.Duration(p.Lo-s.lo)
		s.advanced = now
	}
	s.lo = max(s.lo, p.Lo)
	s.hi = max(s.hi, p.Hi)
	s.declined = max(s.declined, p.Declined)
	s.nanos = m.Nanos
	s.running = true
	s.resets = s.formerly + min(m.Resets, math.MaxUint32)
	if losses := sr.observeTables(s, m.Tail); p.Losses > 0 && len(losses) == 8*p.Losses {
		sr.observeLosses(p.FirstLoss, losses)
	}
}

// observeCopySize records how large a copy of the shard is, if its reply m to a hold says so.
func (sr *shardReports) observeCopySize(m *wire.Message) {
	if bytes := wire.StandstillOf(&m.Header).Bytes; bytes > 0 {
		sr.all[m.Shard].copyBytes = bytes
	}
}

// observeLosses passes on the losses of the steps from first on, except for those that are already recorded.
func (sr *shardReports) observeLosses(first uint64, encoded []byte) {
	losses := make([]float64, len(encoded)/8)
	wire.CopyFloat64s(losses, encoded)
	if end := first + uint64(len(losses)); end > sr.lossNext {
		skip := max(sr.lossNext, first) - first
		sr.output(Out{Kind: NoteLoss, Step: first + skip, Losses: losses[skip:]})
		sr.lossNext = end
	}
}

// observeTables stores the sizes of the shard's tables from the end of its report's payload, and returns the rest.
func (sr *shardReports) observeTables(s *shardInfo, payload []byte) []byte {
	if sizes, rest, ok := protocol.CutTableSizes(payload, len(sr.cfg.Tables())); ok {
		s.tables = sizes
		payload = rest
	}
	return payload
}

// observeSameData records a shard's report of which ranks send identical contributions, and reports whether that gives
// a new warning.
func (sr *shardReports) observeSameData(m *wire.Message) bool {
	s := &sr.all[m.Shard]
	if s.same == m.Same {
		return false
	}
	s.same = m.Same
	return sr.sameData() != ""
}

// observeExcess records whether a shard's server exceeds its capacity, and reports whether it has just begun to.
func (sr *shardReports) observeExcess(m *wire.Message) bool {
	s := &sr.all[m.Shard]
	began := s.excess == "" && m.Excess != ""
	s.excess = m.Excess
	return began
}

// excess returns how the states of ranks exceed the capacity of a server, or "" if they do so nowhere.
func (sr *shardReports) excess() string {
	for i := range sr.all {
		if text := sr.all[i].excess; text != "" {
			return text
		}
	}
	return ""
}

// setDiskWait records the disk operation that blocks the shard, and when the wait began. An empty string clears it.
func (s *shardInfo) setDiskWait(what string, now time.Duration) {
	if s.disk == "" {
		s.diskAt = now
	}
	s.disk = what
}

// observeFull notes the step at which a shard's report asks the job to halt.
func (s *shardInfo) observeFull(step uint64) {
	if s.tablesFull == 0 || step+1 < s.tablesFull {
		s.tablesFull = step + 1
	}
}

// observeLate records a shard's report of which ranks it waited for, and for what fraction of the time.
func (s *shardInfo) observeLate(m *wire.Message, ranks int, now time.Duration) {
	s.late = map[int]float64{}
	s.lateAt = now
	x := make([]float64, min(len(m.Tail)/8, 2*ranks, 64))
	wire.CopyFloat64s(x, m.Tail[:8*len(x)])
	for i := 0; i+1 < len(x); i += 2 {
		if rank, share := x[i], x[i+1]; rank >= 0 && rank < float64(ranks) && share > 0 && share <= 1 {
			s.late[int(rank)] = share
		}
	}
}

// backupLag holds what a primary has reported about a backup that is slow to acknowledge its inputs.
type backupLag struct {
	reported time.Duration // when the latest report arrived; 0: there was none
	acked    uint64        // the last input that the backup had acknowledged then
	since    time.Duration // when acked was first reported
	oldest   time.Duration // how long the oldest input had been waiting
}

// observe records a primary's [wire.Unacked]. The coordinator times a stall itself, because the primary cannot tell a
// silent backup from a silent broker.
func (l *backupLag) observe(m *wire.Message, now time.Duration) {
	if !l.current(now) || m.Seq > l.acked {
		l.acked = m.Seq
		l.since = now
	}
	l.reported = max(now, 1)
	l.oldest = time.Duration(min(m.Nanos, math.MaxInt64))
}

func (l *backupLag) current(now time.Duration) bool {
	return l.reported != 0 && now-l.reported <= lagFor
}

// stalled returns how long the backup is known to have acknowledged nothing.
func (l *backupLag) stalled(now time.Duration) time.Duration {
	if !l.current(now) {
		return 0
	}
	return l.reported - l.since
}
