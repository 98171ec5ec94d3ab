package round

import (
	"tributary/layout"
	"tributary/ledger"
)

// streaming closes a step as soon as every rank has pushed it, and asks nobody.
type streaming struct {
	lockstep
	atomic bool // sums over all chunks come before the update; else each chunk closes by itself
}

func (c *streaming) Traits() Traits { return Traits{Atomic: c.atomic, Lockstep: true} }

func (c *streaming) Staged(chunk, _ int, _ uint64) { c.try(chunk) }
func (c *streaming) Continue(s Step)               { c.try(s.Chunks.Lo) }

// Decided keeps what former holders of a rank staged: the next one computes the same bits.
func (c *streaming) Decided(*ledger.Decision) {}

func (c *streaming) Retry() {
	for chunk := 0; chunk < c.Chunks; {
		chunk = c.try(chunk).Hi
	}
}

// try closes the complete steps of the chunks that close together with the given one, and returns these.
func (c *streaming) try(chunk int) layout.Range {
	chunks, ahead := layout.Range{Lo: chunk, Hi: chunk + 1}, c.Depth
	if c.atomic { // sums need the parameters of the step before
		chunks, ahead = c.allChunks(), 1
	}
	for t := c.open[chunk]; t < min(c.Limit(), c.version[chunk]+ahead) && c.complete(chunks, t) && c.CanSave(t, All); t++ {
		c.close(Step{t, chunks, All})
	}
	return chunks
}

// complete reports whether all ranks of the set have pushed step t: a set of ranks, never a
// number of messages. An empty set makes no step.
func (c *streaming) complete(chunks layout.Range, t uint64) (some bool) {
	for chunk := chunks.Hi - 1; chunk >= chunks.Lo; chunk-- { // the last one comes last
		for rank := range c.Ranks {
			in := c.Ledger.In(rank)
			if some = some || in; in && !c.Has(chunk, t, rank) {
				return false
			}
		}
	}
	return some
}
