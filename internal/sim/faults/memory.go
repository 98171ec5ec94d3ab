package faults

import (
	"errors"

	"tributary/checkpoint"
	"tributary/internal/core/snapshot"
	"tributary/shard"
)

// Memory holds the settings that reduce the memory use of a schedule's servers. The undisturbed run uses none of them.
type Memory struct {
	Batch        int     // bytes of a checkpoint that are written at a time (a batch); 0: all at once
	Buffer       int64   // bytes of a shard's checkpoint buffer, if Batch is set
	Fail         float64 // chance that the write of a batch fails
	Preaggregate bool    // aggregate a chunk's gradients without waiting for model-wide sums, if the job allows it
}

func (p *Plan) drawMemory(d *dice) {
	m := &p.Memory
	m.Preaggregate = d.chance(0.7)
	if d.chance(0.5) {
		m.Batch, m.Buffer = []int{1, 200, 600}[d.pick(0, 2)], []int64{0, 300, 1000, 1 << 20}[d.pick(0, 3)]
		m.Fail = []float64{0, 0, 0.03, 0.1}[d.pick(0, 3)]
	}
}

func (m Memory) configure(cfg *shard.Config) {
	if cfg.Batch = m.Batch; m.Batch > 0 {
		cfg.Buffer = func() int64 { return m.Buffer }
	}
}

var errFull = errors.New("the disk is full")

// saveBatch adds a batch to shard k's unfinished checkpoint file, and writes the file after the last batch.
func (s *server) saveBatch(k int, o *shard.Out) {
	w, sh, id := s.w, s.shards[k], o.Cut
	earlier := s.unfinished[sh]
	if delete(s.unfinished, sh); !o.Continues {
		earlier = nil
	} else if earlier == nil {
		w.fail("shard %d continues the checkpoint at step %d, whose file was discarded", k, id.Step)
	}
	fail := w.plan.Memory.Fail
	if o.Continues { // Later batches are rare, so fail them more often in order to cover that case.
		fail = 0.2
	}
	switch sections := append(earlier, o.Sections...); {
	case fail > 0 && w.bad(fail):
		if o.Continues {
			w.counts.LostBatches++
		}
		s.later(k, sh, w.between(0, w.plan.Faults.Disk), func() []shard.Out { return sh.CheckpointNotSaved(id, errFull, s.clock()) })
	case o.More:
		if s.unfinished == nil {
			s.unfinished = map[*driven][]snapshot.Section{}
		}
		s.unfinished[sh] = sections
		w.counts.Batches++
		s.host.BytesMoved(s.clock())
		s.later(k, sh, w.between(0, w.plan.Faults.Disk/4), func() []shard.Out { return sh.CheckpointSaved(id, 0, s.clock()) })
	default:
		s.save(k, id, checkpoint.Encode(sections))
	}
}
