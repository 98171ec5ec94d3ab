package shard

import (
	"tributary/aggregate"
	"tributary/comm/wire"
	"tributary/internal/vec"
	"tributary/ledger"
	"tributary/optim"
)

// Where the contributions of a round do not fit into memory together, each is added to sums
// as soon as it is decided that it counts, and forgotten. Sums are exact, so that nothing
// depends on when that is. Few ranks have a ticket to push: those that come first in order
// among the ones that are not counted. All shards find the same, so that each contribution
// comes to be whole everywhere.

// folds are the sums of the open round.
type folds struct {
	step uint64
	sums [][]int64 // by number of the role, for all parameters of the shard
	of   []*added  // by rank; nil: not added yet
}

// added is what stays of a contribution.
type added struct {
	meta     aggregate.Meta
	null     bool
	member   ledger.Member
	timeline uint64
	crcs     []uint32 // by chunk and number of the role
}

// Sum returns the sums of the open round, where contributions are added as they count.
func (p *pushed) Sum(ro, lo, hi int) []int64 {
	if p.cfg.Tickets == 0 {
		return nil
	}
	return p.folds.sums[ro][lo:hi]
}

// summed reports whether rank's contribution to step t has been added.
func (g *staging) summed(rank int, t uint64) bool {
	return g.folds.of != nil && t == g.folds.step && g.folds.of[rank] != nil
}

// sum adds rank's contribution to step t to the sums, and drops it.
func (g *staging) sum(rank int, t uint64) error {
	f, head := &g.folds, g.head(0, t, rank)
	if f.of == nil {
		f.of = make([]*added, g.cfg.Ranks)
	}
	m := &head.msg.Header
	x := &added{meta: metaOf(rank, t, m), null: m.Encoding == wire.Null, member: head.member, timeline: m.Timeline, crcs: make([]uint32, len(g.table)*len(g.List))}
	factor, err := aggregate.Factor(g.cfg.Agg, x.meta)
	if err != nil {
		return err
	}
	for ci := range g.table {
		for ro := range g.List {
			e := g.at(ci, t, rank, ro)
			if e.msg == nil || e.step != t {
				continue
			}
			if x.crcs[ci*len(g.List)+ro] = e.msg.CRC; !x.null {
				g.add(ci, ro, e, factor)
			}
			e.drop()
		}
	}
	f.step, f.of[rank] = t, x
	return nil
}

// add adds the numbers of e, times factor, to the sums of chunk ci.
func (g *staging) add(ci, ro int, e *entry, factor float64) {
	f, r, first := &g.folds, g.cfg.Layout.Chunk(g.cfg.Chunks.Lo+ci), g.cfg.Layout.Chunk(g.cfg.Chunks.Lo).Lo
	for len(f.sums) <= ro {
		f.sums = append(f.sums, make([]int64, g.cfg.Layout.Chunk(g.cfg.Chunks.Hi-1).Hi-first))
	}
	for lo := r.Lo; lo < r.Hi; lo += optim.SpanLen {
		hi := min(lo+optim.SpanLen, r.Hi)
		vec.AddRounded(f.sums[ro][lo-first:hi-first], [][]float32{g.read(e, 0, lo-r.Lo, hi-r.Lo)}, 0, []float64{factor})
	}
}

// forgetSums begins anew: the step has been made, or will never be.
func (g *staging) forgetSums() {
	clear(g.folds.of)
	for _, x := range g.folds.sums {
		clear(x)
	}
}

// inputs appends those of chunk ci that were added, of one rank.
func (f *added) inputs(to []Input, chunk, ci, rank int, roles []optim.Role) []Input {
	for ro, role := range roles {
		to = append(to, Input{chunk, rank, role, f.member, f.timeline, f.crcs[ci*len(roles)+ro]})
	}
	return to
}

func metaOf(rank int, t uint64, h *wire.Header) aggregate.Meta {
	return aggregate.Meta{Rank: rank, Examples: h.Examples, Loss: h.Loss, Steps: h.LocalSteps, Staleness: t - min(t, h.Pulled)}
}
