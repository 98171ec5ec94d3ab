package plan

import (
	"tributary/internal/core/aggregate"
	"tributary/internal/core/protocol"
	"tributary/layout"
	"tributary/optim"
)

// listBytes returns an upper bound on the bytes that any one shard needs for the partial sums and totals of the job's
// reductions.
func listBytes(l *layout.Layout, shards int, rule *optim.Spec, agg *aggregate.Spec, ranks int) int64 {
	ranges := l.Shards(shards)
	blocks, most := 0, int64(0)
	protocol.EachBlock(l, layout.Range{Hi: l.Chunks()}, func(layout.Block, *layout.Tensor) { blocks++ })
	for _, p := range agg.Passes { // the solving shard keeps all lists of one step, and its own of two
		most = max(most, 8*2*int64(blocks)*int64(p.Len(ranks+agg.SummedVectors(ranks))))
	}
	for _, ph := range rule.Phases {
		own, need, totals := make([]int64, len(ranges)), make([]int64, len(ranges)), make([]int64, len(ranges))
		for pi := range ph.Passes {
			for k, n := range listLens(l, ranges, &ph.Passes[pi]) {
				own[k] += n.own
				need[k] = max(need[k], n.counted)
				totals[k] += n.totals
			}
		}
		for k := range ranges {
			// A shard keeps its own lists for two steps, because others may request them. It also keeps all lists of
			// the current stage, and of the next stage from shards that are ahead.
			most = max(most, 8*(2*own[k]+2*need[k]+totals[k]))
		}
	}
	return most
}

type listLen struct{ own, counted, totals int64 }

// listLens returns three sizes for each shard in a pass: the number of partial sums that it produces, the number that
// it needs from all shards, and the number of totals that it keeps.
func listLens(l *layout.Layout, shards []layout.Range, pass *optim.Pass) []listLen {
	out := make([]listLen, len(shards))
	if len(pass.Reduce) == 0 {
		return out
	}
	tensors, model := make([]int64, len(l.Tensors)), int64(0) // values by tensor, and over the model
	for k := range shards {
		protocol.EachBlock(l, shards[k], func(b layout.Block, t *layout.Tensor) {
			for i := range pass.Reduce {
				n := int64(pass.Reduce[i].PartialLen(t, b))
				out[k].own += n
				if pass.Reduce[i].Over == optim.Model {
					model += n
				} else {
					tensors[b.Tensor] += n
				}
			}
		})
	}
	for k := range shards {
		out[k].counted = model
		last := -1
		protocol.EachBlock(l, shards[k], func(b layout.Block, t *layout.Tensor) {
			if b.Tensor == last {
				return
			}
			last = b.Tensor
			out[k].counted += tensors[last]
			for i := range pass.Reduce {
				if pass.Reduce[i].Over != optim.Model {
					out[k].totals += int64(pass.Reduce[i].TotalLen(t))
				}
			}
		})
	}
	return out
}
