package model

import (
	"fmt"
	"strings"

	"tributary/internal/core/snapshot"
)

// A chunk may be ahead of its checkpoint's version v, if a job stopped in the middle of an update. Its sections then start
// with [snapshot.Ahead]. The section "params" still has version v, "params+1" and so on have the later ones, and the
// optimizer state and the rows are those of the newest.

func laterSection(ahead uint64) string { return fmt.Sprintf("params+%d", ahead) }

// AppendAhead appends the sections that precede those of [Model.AppendChunk] in a checkpoint of version v, if the newest
// version of chunk ci is a later one.
func (m *Model) AppendAhead(parts []snapshot.Section, ci int, v, newest uint64) []snapshot.Section {
	r := m.chunk(ci)
	if newest > v {
		parts = append(parts, snapshot.Section{Name: snapshot.Ahead, Range: r, F64: append([]float64{float64(newest - v)}, m.stateAt(newest)...)})
	}
	for u := v + 1; u <= newest; u++ {
		parts = append(parts, snapshot.Section{Name: laterSection(u - v), Range: r, F32: append(snapshot.Floats(r.Len())[:0], m.vers.part(u, r)...)})
	}
	return parts
}

// stateAt returns the model-wide optimizer state at version v, which some chunk must have.
func (m *Model) stateAt(v uint64) []float64 {
	if sc := m.Scalars(v - 1); sc != nil {
		return sc.K.Next
	}
	return m.restoredState(v)
}

// restoredState is like [Model.stateAt] for a version that the model has not computed itself.
func (m *Model) restoredState(v uint64) []float64 {
	if x, ok := m.ahead[v]; ok {
		return x
	}
	return m.model
}

// ChunkOf returns the index of the shard's chunk that section p belongs to, and reports whether there is one.
func (m *Model) ChunkOf(p snapshot.Section) (ci int, ok bool) {
	ci = p.Lo/m.lay.ChunkLen - m.first
	return ci, ci >= 0 && ci < m.cfg.Chunks.Len() && p.Range == m.chunk(ci)
}

// addAhead loads a section that [Model.AppendAhead] wrote. It ignores a malformed one, which leaves the chunk incomplete.
func (r *Restorer) addAhead(p snapshot.Section) {
	m := r.m
	ci, ok := m.ChunkOf(p)
	switch {
	case !ok:
	case p.Name != snapshot.Ahead:
		for u := r.v + 1; u <= r.newest[ci]; u++ {
			if p.Name == laterSection(u-r.v) {
				r.need[laterSection(1)] -= m.fill(m.vers.of(u), p)
			}
		}
	case len(p.F64) == 1+len(m.model) && p.F64[0] >= 1 && p.F64[0] < float64(m.cfg.Versions):
		r.newest[ci] = r.v + uint64(p.F64[0])
		m.ahead[r.newest[ci]] = p.F64[1:]
		r.need[laterSection(1)] += int(p.F64[0]) * p.Len()
	}
}

// Versions returns the newest version of each chunk, as far as the sections so far say.
func (r *Restorer) Versions() []uint64 { return r.newest }

// outrun reports whether no chunk needs the named section, because all are ahead of the checkpoint.
func (r *Restorer) outrun(name string) bool {
	for _, u := range r.newest {
		if u == r.v {
			return false
		}
	}
	return strings.HasPrefix(name, "model/")
}
