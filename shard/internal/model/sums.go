package model

import (
	"slices"

	"tributary/internal/core/aggregate"
	"tributary/internal/core/protocol"
	"tributary/layout"
	"tributary/optim"
)

// sums builds the list of per-block partial sums for the reductions of one pass.
type sums struct {
	all    []float64
	block  [][]float64 // the current block's values, by reduction
	gather [][]float32
}

// PassSums runs pass n of the update rule over the shard, and returns each block's partial sums for the pass's
// reductions, in block order.
func (m *Model) PassSums(in Staged, sc *Step, n int) []float64 {
	pass := &m.passes(sc.T)[n]
	m.list.all = make([]float64, 0, len(m.list.all)) // often as long as the last one
	m.prepareTensors(n, sc)
	for ci := range m.cfg.Chunks.Len() {
		if m.rests(ci, sc.T) { // its blocks add nothing
			protocol.EachBlock(m.lay, layout.Range{Lo: m.first + ci, Hi: m.first + ci + 1}, func(b layout.Block, t *layout.Tensor) { m.list.open(pass, t, b) })
			continue
		}
		last := -1
		m.eachSpan(m.next(ci, sc.T), in, ci, sc, false, func(bi int, b layout.Block, sp *optim.Span[float32]) {
			t := &m.lay.Tensors[b.Tensor]
			if bi != last {
				last = bi
				m.list.open(pass, t, b)
			}
			if sc.unused(b.Tensor) { // its blocks add nothing
				return
			}
			sp.Sums = m.list.block
			sp.Gathered = m.list.sliceGather(len(sp.W))
			sp.Scratch = m.spanScratch(sp.At+t.Offset, len(sp.W))
			m.cfg.Rule.Apply(n, m.scalarsOf(sc, n, b.Lo), sp)
			m.list.keepGathered(pass, sp.At+t.Offset-b.Lo, len(sp.W))
		})
	}
	return m.list.all
}

// RowSums returns each block's partial sums for pass n of the aggregation rule, whose reductions pass describes. Unlike
// [Model.PassSums], it reads each rank's contribution separately, in the role that determines the weights.
func (m *Model) RowSums(in Staged, sc *Step, n int, pass *optim.Pass) []float64 {
	l, c := &m.list, &m.agg
	l.all = []float64{}
	protocol.EachBlock(m.lay, m.cfg.Chunks, func(b layout.Block, t *layout.Tensor) {
		l.open(pass, t, b)
		if m.rests(b.Chunk-m.first, sc.T) {
			return
		}
		for lo := b.Lo; lo < b.Hi && len(l.block) > 0 && sc.Agg.Complete(c.spec); lo += optim.SpanLen {
			hi := min(lo+optim.SpanLen, b.Hi)
			c.span.At, c.span.Rows, c.span.Out, c.span.Next = lo, m.rows(in, b.Lo/m.lay.ChunkLen-m.first, sc.lead, lo, hi, sc), nil, nil
			c.span.Slots = c.slice(c.old, lo-m.lo, hi-m.lo)
			aggregate.AddSums(m.cfg.Agg, n, &sc.Agg, &c.span, l.block[0])
		}
	})
	return l.all
}

// BeginSums allocates the per-tensor storage for the results of step t's reductions.
func (m *Model) BeginSums(t uint64) {
	for i := range m.tens {
		m.tens[i].Reduced = make([][][]float64, len(m.passes(t)))
	}
}

// Holds reports whether the shard holds any of a tensor's parameters.
func (m *Model) Holds(tensor int) bool { return m.tens[tensor].Info != nil }

// Reduce stores the totals of pass n over all shards: the model-wide totals in sc, and the per-tensor totals in m. It
// then prepares the scalars of the next pass.
func (m *Model) Reduce(sc *Step, n int, totals *optim.Totals) {
	sc.K.Reduced[n] = totals.Model()
	for i := range m.tens {
		if m.Holds(i) {
			m.tens[i].Reduced[n] = totals.Tensor(i)
		}
	}
	sc.K.Coef = sc.K.Coef[:0]
	m.prepare(n+1, sc)
}

// prepareTensors lets the update rule compute its per-tensor values for a pass, for each trainable tensor that the step
// uses.
func (m *Model) prepareTensors(pass int, sc *Step) {
	m.counts.beginPass()
	for i := range m.tens {
		if ts := &m.tens[i]; ts.Info != nil && !ts.Info.Buffer && !sc.unused(i) {
			optim.PrepareTensor(m.cfg.Rule, pass, m.scalarsOf(sc, pass, max(ts.Info.Offset, m.lo)), ts)
		}
	}
}

// spanScratch returns the update rule's scratch vectors for n parameters from index global on. Their contents persist
// between the passes of a step.
func (m *Model) spanScratch(global, n int) [][]float32 {
	w := &m.work
	if w.scratch == nil {
		w.scratch = make([][]float32, m.scratchCount())
		for i := range w.scratch {
			w.scratch[i] = m.cfg.AllocState(m.n)
		}
	}
	out := make([][]float32, len(w.scratch))
	for i, x := range w.scratch {
		out[i] = x[global-m.lo : global-m.lo+n]
	}
	return out
}

func (m *Model) scratchCount() int {
	most := 0
	for _, ph := range m.spec.Phases {
		n := 0
		for _, p := range ph.Passes {
			n += p.Scratch
		}
		most = max(most, n)
	}
	return most
}

// sliceGather sets the length of each buffer for gathered values to n, and returns the buffers.
func (l *sums) sliceGather(n int) [][]float32 {
	for i, g := range l.gather {
		if g != nil {
			l.gather[i] = g[:n]
		}
	}
	return l.gather
}

// open appends and initializes the partial sums of block b, and points l.block at them.
func (l *sums) open(pass *optim.Pass, t *layout.Tensor, b layout.Block) {
	l.block, l.gather = l.block[:0], l.gather[:0]
	at, total := len(l.all), 0
	for i := range pass.Reduce {
		total += pass.Reduce[i].PartialLen(t, b)
	}
	// The list grows once per block, and l.block aliases its end until the next block is opened.
	l.all = slices.Grow(l.all, total)[:at+total]
	for i := range pass.Reduce {
		rd := &pass.Reduce[i]
		n := rd.PartialLen(t, b)
		x := l.all[at : at+n : at+n]
		rd.Start(x)
		l.block = append(l.block, x)
		var g []float32
		if rd.Op == optim.Gather {
			g = make([]float32, optim.SpanLen)
		}
		l.gather = append(l.gather, g)
		at += n
	}
}

// keepGathered copies n values from the gather buffers into the current block's part of the list, starting at element
// at.
func (l *sums) keepGathered(pass *optim.Pass, at, n int) {
	for i := range pass.Reduce {
		if pass.Reduce[i].Op == optim.Gather && len(l.block[i]) > 0 {
			to := l.block[i][at:][:n]
			for j, v := range l.gather[i][:n] {
				to[j] = float64(v)
			}
		}
	}
}
