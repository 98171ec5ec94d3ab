package shard

import (
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// learners holds the components that a shard has only in a job with fragments (DiLoCo).
type learners struct {
	updates updates
	commits commits
}

// newLearners returns the shard's DiLoCo components, or nil if the job has no fragments.
func (s *Shard) newLearners() *learners {
	if s.cfg.Closing.Fragments == 0 {
		return nil
	}
	return &learners{
		updates{core: s.core, in: s.in, pending: make([][]*held, s.cfg.Closing.Fragments)},
		commits{s.core, s.model, make([]committed, s.cfg.Chunks.Len()), make([]float32, s.cfg.Layout.ChunkLen)},
	}
}

// handle processes m and takes ownership of it if it is a kind of message that learners send. It reports whether it
// did.
func (l *learners) handle(m *wire.Message) bool {
	switch m.Kind {
	case wire.Push, wire.Journal:
		l.updates.take(m)
		return true
	case wire.AskCommit:
		l.commits.asked(m)
	case wire.Echo:
		h := l.commits.header(wire.Echo)
		h.Seq = m.Seq
		l.commits.toWorker(m.Worker, h, nil)
	default:
		return false
	}
	m.Release()
	return true
}

// close releases the messages of all pending updates. l may be nil.
func (l *learners) close() {
	if l == nil {
		return
	}
	for q := range l.updates.pending {
		l.updates.drop(q)
	}
}

// learnerView implements [round.Shard] for a shard of a job with fragments.
type learnerView struct{ closerView }

func (s learnerView) Report(_ int, t uint64) { s.learners.updates.report(t) }

func (s learnerView) Select(t uint64, members []ledger.Member) { s.learners.updates.stage(t, members) }
