package shard

import (
	"tributary/comm/wire"
	"tributary/internal/base/vec"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/optim"
)

// If a round's contributions do not fit into memory together, each is added to running sums and dropped as soon as a
// decision counts it. The sums are exact, so the order of additions does not matter. Only the lowest ranks that are not
// yet counted are admitted to push. All shards admit the same ranks, so each contribution becomes complete everywhere.

// accumulator holds the running sums of the open round's counted contributions.
type accumulator struct {
	step   uint64
	sums   [][]int64 // by role index, for all parameters of the shard
	of     []*added  // by rank; nil if not added yet
	checks []int64   // by chunk, the sum of the check words of masked pushes
}

// added is the metadata that remains of a contribution after its values have been accumulated.
type added struct {
	meta     aggregate.Meta
	said     pushedDirectives
	null     bool
	member   ledger.Member
	timeline uint64
	crcs     []uint32 // by chunk and role index
}

// Sum returns the open round's running sums in role index ro for the shard's parameters lo to hi−1. It returns nil if
// the job keeps contributions individually.
func (p *pushed) Sum(ro, lo, hi int) []int64 {
	if !p.cfg.Accumulates() {
		return nil
	}
	return p.acc.sums[ro][lo:hi]
}

// summed reports whether rank's contribution to step t has been added to the running sums.
func (g *staging) summed(rank int, t uint64) bool {
	return g.acc.of != nil && t == g.acc.step && g.acc.of[rank] != nil
}

// sum adds rank's staged contribution to step t to the running sums, and releases its messages.
func (g *staging) sum(rank int, t uint64) error {
	f, head := &g.acc, g.head(0, t, rank)
	if f.of == nil {
		f.of = make([]*added, g.cfg.Ranks)
	}
	m := &head.msg.Header
	x := &added{meta: metaOf(rank, t, m), said: directivesOf(m), null: m.Encoding == wire.Null, member: head.member, timeline: m.Timeline,
		crcs: make([]uint32, len(g.table)*len(g.List))}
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

// add adds the values of e, multiplied by factor, to the running sums of chunk ci and role index ro.
func (g *staging) add(ci, ro int, e *entry, factor float64) {
	f, r, first := &g.acc, g.cfg.Layout.Chunk(g.cfg.Chunks.Lo+ci), g.cfg.Layout.Chunk(g.cfg.Chunks.Lo).Lo
	for len(f.sums) <= ro {
		f.sums = append(f.sums, make([]int64, g.cfg.Layout.Chunk(g.cfg.Chunks.Hi-1).Hi-first))
	}
	if e.msg.Encoding == wire.Masked { // The site has applied the factor.
		g.addMasked(ci, f.sums[ro][r.Lo-first:r.Hi-first], e.msg.Tail)
		return
	}
	for lo := r.Lo; lo < r.Hi; lo += optim.SpanLen {
		hi := min(lo+optim.SpanLen, r.Hi)
		vec.AddRounded(f.sums[ro][lo-first:hi-first], [][]float32{g.read(e, 0, lo-r.Lo, hi-r.Lo)}, 0, []float64{factor})
	}
}

// forgetSums resets the running sums, after their step has been applied or aborted.
func (g *staging) forgetSums() {
	clear(g.acc.of)
	clear(g.acc.checks)
	for _, x := range g.acc.sums {
		clear(x)
	}
}

// inputs appends the log inputs, one per role, that describe this accumulated contribution to a chunk. chunk is the
// chunk's index in the job, and ci its index in the shard.
func (f *added) inputs(to []Input, chunk, ci, rank int, roles []optim.Role) []Input {
	for ro, role := range roles {
		to = append(to, Input{chunk, rank, role, f.member, f.timeline, f.crcs[ci*len(roles)+ro]})
	}
	return to
}

func metaOf(rank int, t uint64, h *wire.Header) aggregate.Meta {
	return aggregate.Meta{Rank: rank, Examples: h.Examples, Loss: h.Loss, Steps: h.LocalSteps, Staleness: t - min(t, h.Pulled)}
}
