package round

import (
	"tributary/internal/core/ledger"
	"tributary/layout"
)

// streaming is the [Closer] that closes a step as soon as every rank has pushed it, without involving the coordinator.
type streaming struct {
	lockstep
	atomic bool  // the update needs reductions over all chunks; otherwise each chunk closes separately
	lacked []int // by chunk: the rank that complete last found missing
}

func (c *streaming) Traits() Traits { return Traits{Atomic: c.atomic, Lockstep: true} }

func (c *streaming) Staged(chunk, _ int, _ uint64) { c.try(chunk) }
func (c *streaming) Continue(s Step)               { c.try(s.Chunks.Lo) }

// Decided does nothing. Contributions from a rank's former worker stay valid, because its successor computes identical
// ones.
func (c *streaming) Decided(*ledger.Decision) {}

func (c *streaming) Retry() {
	for chunk := 0; chunk < c.Chunks; {
		chunk = c.try(chunk).Hi
	}
}

// try closes every complete step of chunk, or of all chunks if they close together, and returns the chunks it covered.
func (c *streaming) try(chunk int) layout.Range {
	chunks, ahead := layout.Range{Lo: chunk, Hi: chunk + 1}, c.Depth
	if c.atomic { // reductions need the result of the previous step
		chunks, ahead = c.allChunks(), 1
	}
	for t := c.open[chunk]; t < min(c.Limit(), c.version[chunk]+ahead) && c.complete(chunks, t) && c.CanSave(t, All); t++ {
		c.close(Step{t, chunks, All})
	}
	return chunks
}

// complete reports whether every active rank has pushed step t to all the given chunks. It returns false if no rank is
// active.
func (c *streaming) complete(chunks layout.Range, t uint64) (some bool) {
	for chunk := chunks.Hi - 1; chunk >= chunks.Lo; chunk-- { // the last chunk is the most likely to be missing
		// The search goes on where it last ended, so all pushes to a step together visit each rank about twice.
		for i := range c.Ranks {
			rank := (c.lacked[chunk] + i) % c.Ranks
			in := c.Ledger.In(rank)
			if some = some || in; in && !c.Has(chunk, t, rank) {
				c.lacked[chunk] = rank
				return false
			}
		}
	}
	return some
}
