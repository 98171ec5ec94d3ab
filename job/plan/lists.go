package plan

import (
	"tributary/aggregate"
	"tributary/layout"
	"tributary/optim"
	"tributary/protocol"
)

// listBytes bounds the memory that the lists and totals of a job's sums take on the
// shard that needs most.
func listBytes(l *layout.Layout, shards int, rule *optim.Spec, agg *aggregate.Spec, ranks int) int64 {
	ranges := l.Shards(shards)
	blocks, most := 0, int64(0)
	protocol.EachBlock(l, layout.Range{Hi: l.Chunks()}, func(layout.Block, *layout.Tensor) { blocks++ })
	for _, p := range agg.Passes { // the solver has all lists of a step and its own of two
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
			// Its own lists of two steps, since others may ask for them; all lists of
			// a stage and, of a shard that is ahead, of the next.
			most = max(most, 8*(2*own[k]+2*need[k]+totals[k]))
		}
	}
	return most
}

type listLen struct{ own, counted, totals int64 }

// listLens is, for each shard, how many values its list in a pass has, how many it
// counts of all lists, and what they add up to.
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
