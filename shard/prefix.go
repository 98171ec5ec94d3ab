package shard

import (
	"tributary/comm/wire"
	"tributary/layout"
	"tributary/shard/internal/model"
)

// A worker may send the first chunks of a gradient while it computes the others. It knows the loss and the unused
// tensors only at the end, so the headers of early chunks lack them. An early chunk has no unused tensor, and the last
// chunk of shard 0 is never early.

// takesPrefixes reports whether workers may send chunks early, which they do only if a step waits for all ranks.
func (c *core) takesPrefixes() bool { return c.traits.Lockstep && !c.traits.Named }

// hasLoss reports whether the chunks lo to hi−1 include the one from whose headers the shard reports the step's loss.
func (c *core) hasLoss(lo, hi int) bool {
	if c.takesPrefixes() {
		return hi == c.cfg.Chunks.Len()
	}
	return lo == 0
}

// completeScalars replaces the losses and unused tensors in sc with those from the headers of the last of the chunks.
func (l *Log) completeScalars(sc *model.Step, chunks layout.Range) {
	said := l.said
	said.Reset()
	for i := range sc.Agg.Rows {
		row := &sc.Agg.Rows[i]
		e := l.in.head(chunks.Hi-1, sc.T, row.Rank)
		if e.msg == nil || e.step != sc.T || e.msg.Encoding == wire.Null {
			return // the ranks have changed since the scalars were computed
		}
		row.Loss = e.msg.Loss
		addDirectives(&said, directivesOf(&e.msg.Header), i == 0)
	}
	l.said = said
	sc.SetUnused(said.Unused)
}
