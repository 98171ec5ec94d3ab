package model

import (
	"math"
	"slices"
	"strings"

	"tributary/comm/wire"
	"tributary/internal/core/snapshot"
	"tributary/optim"
)

// AppendChunk appends to parts, as checkpoint sections, copies of chunk ci's parameters at version v and at the earlier
// versions that the job keeps, and of its optimizer and aggregation state.
func (m *Model) AppendChunk(parts []snapshot.Section, ci int, v uint64) []snapshot.Section {
	n := len(parts)
	parts = m.ViewChunk(parts, ci, v)
	for i := n; i < len(parts); i++ {
		if x := parts[i].F32; x != nil {
			parts[i].F32 = append(snapshot.Floats(len(x))[:0], x...)
		}
	}
	return parts
}

// ViewChunk is like [Model.AppendChunk] without the copies. The sections are valid until the chunk's next update.
func (m *Model) ViewChunk(parts []snapshot.Section, ci int, v uint64) []snapshot.Section {
	r := m.chunk(ci)
	parts = append(parts, snapshot.Section{Name: "params", Range: r, F32: m.vers.part(v, r)})
	// A job with staleness also needs older versions to resume, as does a rule that takes gradients at the previous
	// parameters.
	for back := 1; back <= m.cfg.Older && uint64(back) <= v; back++ {
		parts = append(parts, snapshot.Section{Name: olderSection(back), Range: r, F32: m.vers.part(v-uint64(back), r)})
	}
	if m.cfg.Shared {
		parts = append(parts, snapshot.Section{Name: sharedSection, Range: r, F32: m.Shared(ci)})
	}
	parts = m.appendMissed(m.viewSlots(parts, ci), ci)
	for i, of := range m.agg.slots {
		for rank, x := range of {
			parts = append(parts, snapshot.Section{Name: m.agg.section(i, rank), Range: r, F32: x[r.Lo-m.lo : r.Hi-m.lo]})
		}
	}
	return parts
}

// AppendWhole appends the per-model and per-tensor state of the optimizer and the aggregation rule to parts, as
// sections of a checkpoint at version v.
func (m *Model) AppendWhole(parts []snapshot.Section, v uint64) []snapshot.Section {
	model, mi := m.stateAt(v), 0
	for _, sl := range m.spec.Slots {
		if sl.Class == optim.Model {
			parts = append(parts, snapshot.Section{Name: "model/" + sl.Name, F64: []float64{model[mi]}})
			mi++
		}
	}
	for i := range m.tens {
		for j, x := range m.tens[i].Slots {
			if x != nil {
				parts = append(parts, snapshot.Section{Name: m.tensorSection(i, j), F64: slices.Clone(x)})
			}
		}
	}
	if len(m.agg.state) > 0 {
		parts = append(parts, snapshot.Section{Name: aggState, F64: slices.Clone(m.agg.state)})
	}
	return parts
}

// NonFinite returns the name of the first section that contains a NaN or an infinity, and the value's index; at is −1
// if there is none. It skips the parameters, which are checked during each update.
func NonFinite(parts []snapshot.Section) (name string, at int) {
	for i := range parts {
		p := &parts[i]
		if strings.HasPrefix(p.Name, "params") {
			continue
		}
		at := wire.FirstNonFinite(p.F32)
		if at < 0 {
			at = slices.IndexFunc(p.F64, func(x float64) bool { return math.IsInf(x, 0) || math.IsNaN(x) })
		}
		if at >= 0 {
			return p.Name, p.Lo + at
		}
	}
	return "", -1
}

// needs returns, by section name, the number of values that a checkpoint must provide for this shard.
func (m *Model) needs() map[string]int {
	need := map[string]int{"params": m.n}
	for i, sl := range m.spec.Slots {
		if n := len(m.slots[i].data); n > 0 {
			need["slot/"+sl.Name] = n
		}
		if sl.Class == optim.Model {
			need["model/"+sl.Name] = 1
		}
	}
	for i := range m.tens {
		for j, x := range m.tens[i].Slots {
			if x != nil {
				need[m.tensorSection(i, j)] = len(x)
			}
		}
	}
	for i, of := range m.agg.slots {
		for rank := range of {
			need[m.agg.section(i, rank)] = m.n
		}
	}
	if n := len(m.agg.state); n > 0 {
		need[aggState] = n
	}
	return need
}

func (m *Model) restoreSlots(need map[string]int, p snapshot.Section) {
	mi := 0
	for i, sl := range m.spec.Slots {
		switch {
		case p.Name == "slot/"+sl.Name && m.slots[i].data != nil:
			need[p.Name] -= m.fillSlot(i, p)
		case sl.Class == optim.Model:
			if p.Name == "model/"+sl.Name && len(p.F64) == 1 {
				m.model[mi] = p.F64[0]
				need[p.Name] = 0
			}
			mi++
		}
	}
	for i := range m.tens {
		for j, x := range m.tens[i].Slots {
			if x != nil && p.Name == m.tensorSection(i, j) && len(p.F64) == len(x) {
				copy(x, p.F64)
				need[p.Name] = 0
			}
		}
	}
}

// Fill copies the values of section p that lie in this shard into dst, which has one element per parameter of the
// shard. It returns the number of values copied.
func (m *Model) Fill(dst []float32, p snapshot.Section) int { return m.fill(dst, p) }
