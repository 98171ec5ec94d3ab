package model

import (
	"math"
	"slices"

	"tributary/internal/core/snapshot"
	"tributary/layout"
	"tributary/optim"
)

// state holds the parameter versions and the optimizer's per-element, per-tensor and per-model state (its slots). Only
// updates and restores write it.
type state struct {
	lay   *layout.Layout
	spec  *optim.Spec
	first int         // job-wide index of the shard's first chunk
	lo    int         // first global parameter
	n     int         // parameters held
	eval  int         // index of the slot with the evaluation parameters or the clients' reference values, or −1
	point optim.Point // which of the two that slot holds
	vers  versions
	slots []elements // of the rule, in Spec order
	tens  []tensorState
	model []float64 // per-model slots at the start; later values are in each step's scalars
	used  bool      // the slots have been initialized, so their memory no longer holds only zeros
}

// newState allocates the parameter versions and the optimizer state for the given chunks.
func newState(l *layout.Layout, chunks layout.Range, spec *optim.Spec, versions int, alloc func(n int) Memory, allocState func(n int) []float32) state {
	s := state{lay: l, spec: spec, first: chunks.Lo, lo: l.Chunk(chunks.Lo).Lo}
	s.n = l.Chunk(chunks.Hi-1).Hi - s.lo
	served := spec.Eval
	if s.point = optim.Eval; spec.Beside != "" {
		s.point, served = optim.Beside, spec.Beside
	}
	s.eval = slices.IndexFunc(spec.Slots, func(sl optim.Slot) bool { return served != "" && sl.Name == served })
	s.vers = newVersions(s.lo, s.n, versions, alloc)
	s.makeSlots(allocState)
	s.initTensors()
	return s
}

// elements is an optimizer slot with one value per parameter. If only some tensors have the slot, at[tensor] is the
// offset of the tensor's values in data, or −1. If at is nil, data covers every parameter of the shard in order. The
// zero value is a slot without elements.
type elements struct {
	data []float32
	at   []int
}

// makeSlots allocates the update rule's per-element state.
func (s *state) makeSlots(alloc func(n int) []float32) {
	s.slots = make([]elements, len(s.spec.Slots))
	for i := range s.slots {
		sl, e := &s.spec.Slots[i], &s.slots[i]
		switch {
		case !sl.Elements():
		case sl.By == nil:
			e.data = alloc(s.n)
		default:
			n := 0
			for ti := range s.lay.Tensors {
				t := &s.lay.Tensors[ti]
				lo, hi := s.part(t)
				e.at = append(e.at, -1)
				if in := sl.In(t); lo < hi && !t.Buffer && in != nil && in.Class == optim.Element {
					e.at[ti] = n
					n += hi - lo
				}
			}
			e.data = alloc(n)
		}
	}
}

// part returns the global range of t's parameters in this shard; lo is at least hi if there are none.
func (s *state) part(t *layout.Tensor) (lo, hi int) {
	return max(t.Offset, s.lo), min(t.Offset+t.Len, s.lo+s.n)
}

// span returns the values of optimizer slot i for the global parameters lo to hi−1 of a tensor, or nil if the tensor
// does not have that slot.
func (s *state) span(i, tensor, lo, hi int) []float32 {
	e := &s.slots[i]
	switch {
	case e.data == nil:
		return nil
	case e.at == nil:
		return e.data[lo-s.lo : hi-s.lo]
	case e.at[tensor] < 0:
		return nil
	}
	first, _ := s.part(&s.lay.Tensors[tensor])
	at := e.at[tensor] + lo - first
	return e.data[at : at+hi-lo]
}

// viewSlots appends chunk ci's per-element optimizer state to parts, as checkpoint sections, without copying it.
func (s *state) viewSlots(parts []snapshot.Section, ci int) []snapshot.Section {
	chunk := s.first + ci
	r := s.lay.Chunk(chunk)
	for i := range s.slots {
		e, name := &s.slots[i], "slot/"+s.spec.Slots[i].Name
		if e.at == nil && e.data != nil {
			parts = append(parts, snapshot.Section{Name: name, Range: r, F32: e.data[r.Lo-s.lo : r.Hi-s.lo]})
			continue
		}
		for _, b := range s.lay.Blocks(nil, chunk) {
			if x := s.span(i, b.Tensor, b.Lo, b.Hi); x != nil {
				parts = append(parts, snapshot.Section{Name: name, Range: b.Range, F32: x})
			}
		}
	}
	return parts
}

// fillSlot copies the values of section p that lie in this shard into optimizer slot i, and returns their number.
func (s *state) fillSlot(i int, p snapshot.Section) (n int) {
	e := &s.slots[i]
	if e.at == nil {
		return s.fill(e.data, p)
	}
	for ti, at := range e.at {
		if lo, hi := s.part(&s.lay.Tensors[ti]); at >= 0 && len(p.F32) == p.Len() {
			if lo, hi = max(lo, p.Lo), min(hi, p.Hi); lo < hi {
				n += copy(s.span(i, ti, lo, hi), p.F32[lo-p.Lo:])
			}
		}
	}
	return n
}

type tensorState = optim.TensorState

func (s *state) initTensors() {
	s.tens = make([]tensorState, len(s.lay.Tensors))
	for i := range s.tens {
		t := &s.lay.Tensors[i]
		if t.Offset+t.Len <= s.lo || t.Offset >= s.lo+s.n {
			continue
		}
		st := tensorState{Info: t}
		for j := range s.spec.Slots {
			var x []float64
			if in := s.spec.Slots[j].In(t); in != nil && in.Class.Values(t) > 0 {
				x = make([]float64, in.Class.Values(t))
			}
			st.Slots = append(st.Slots, x)
			st.Next = append(st.Next, append([]float64(nil), x...))
		}
		s.tens[i] = st
	}
}

// initParams sets the initial parameters from initial or, if it is nil, from the seed.
func (s *state) initParams(seed uint64, initial []float32) {
	if initial == nil {
		s.lay.InitParams(seed, layout.Range{Lo: s.lo, Hi: s.lo + s.n}, s.vers.of(0))
	} else {
		copy(s.vers.of(0), initial)
	}
}

// initSlots sets all optimizer slots to their initial values. Some slots copy the parameters, so those must be set
// first. If lazy is true, new memory that is to hold zeros stays untouched, so the system need not allocate it yet.
func (s *state) initSlots(seed uint64, lazy bool) {
	zeroed := lazy && !s.used
	s.used = true
	s.model = s.model[:0]
	for i := range s.spec.Slots {
		sl := &s.spec.Slots[i]
		if sl.Class == optim.Model {
			s.model = append(s.model, sl.Init)
			continue
		}
		for ti := range s.tens {
			if t := s.tens[ti].Info; t != nil {
				s.initSlot(seed, i, ti, sl.In(t), zeroed)
			}
		}
	}
}

// initSlot sets optimizer slot i of a tensor to the initial values that sl specifies. sl is nil if the tensor does not
// have the slot. zeroed says that the slot's per-element values are zero already.
func (s *state) initSlot(seed uint64, i, tensor int, sl *optim.Slot, zeroed bool) {
	ts := &s.tens[tensor]
	lo, hi := s.part(ts.Info)
	if x := s.span(i, tensor, lo, hi); x != nil {
		switch {
		case sl.FromParams:
			copy(x, s.vers.part(0, layout.Range{Lo: lo, Hi: hi}))
		case sl.Noise != 0:
			layout.InitNoise(seed, ts.Info, sl.Name, lo-ts.Info.Offset, sl.Noise, x)
		case !zeroed || math.Float64bits(sl.Init) != 0:
			for k := range x {
				x[k] = float32(sl.Init)
			}
		}
	}
	for k := range ts.Slots[i] {
		ts.Slots[i][k] = sl.Init
	}
}

// fill copies the values of section p that lie in this shard into dst, and returns their number.
func (s *state) fill(dst []float32, p snapshot.Section) int {
	lo, hi := max(p.Lo, s.lo), min(p.Hi, s.lo+s.n)
	if lo >= hi || len(p.F32) != p.Len() {
		return 0
	}
	return copy(dst[lo-s.lo:hi-s.lo], p.F32[lo-p.Lo:hi-p.Lo])
}

// tensorSection returns the name of the checkpoint section for a per-tensor optimizer slot.
func (s *state) tensorSection(tensor, slot int) string {
	return "tensor/" + s.tens[tensor].Info.Name + "/" + s.spec.Slots[slot].Name
}
