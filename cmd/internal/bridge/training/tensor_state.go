package training

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/comm/wire"
	"tributary/internal/core/snapshot"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

// stateEntry describes one array of the optimizer state that a new job begins with. The arrays follow the parameters in
// the parent's memory, in the order of the entries.
type stateEntry struct {
	Tensor string `json:"tensor"`
	Slot   string `json:"slot"` // the slot's name in the update rule of the tensor's parameter group
	Len    int    `json:"len"`
}

// addTensorState adds the optimizer state that entries describe to the argument first, a new job's initial values.
// first.Params must be the shared memory. State that has no entry starts at the update rule's initial value.
func addTensorState(first *admin.First, rec *job.Record, entries []stateEntry) error {
	rule, err := rec.Spec.NewRule()
	if err != nil {
		return err
	}
	tensors, err := rec.Spec.Optimizer.Assign(rec.Spec.Model.Tensors)
	if err != nil {
		return err
	}
	l, err := layout.New(tensors, 0)
	if err != nil {
		return err
	}
	spec, byName := rule.Spec(), map[string]*layout.Tensor{}
	for i := range l.Tensors {
		byName[l.Tensors[i].Name] = &l.Tensors[i]
	}
	given, small := map[int]map[*layout.Tensor]int{}, map[string]bool{} // given: offsets in shared memory
	at := l.P
	for _, e := range entries {
		t, slot, err := findSlot(spec, byName[e.Tensor], e)
		if err != nil {
			return attach.ErrUsage.Errorf("the optimizer state does not fit the job: %w", err)
		}
		name := "tensor/" + t.Name + "/" + spec.Slots[slot].Name
		switch spec.Slots[slot].In(t).Class {
		case optim.Element:
			if given[slot] == nil {
				given[slot] = map[*layout.Tensor]int{}
			}
			given[slot][t] = at
		case optim.Model:
			name = "model/" + spec.Slots[slot].Name
			fallthrough
		default:
			if !small[name] { // Entries repeat a model-wide slot for each tensor of a group. Add it only once.
				section, err := readSection(first.Params, name, at, e.Len)
				if err != nil {
					return err
				}
				small[name], first.Sections = true, append(first.Sections, section)
			}
		}
		at += e.Len
	}
	values := &assembled{memory: first.Params, pieces: []piece{{len: l.P}}}
	for slot := range spec.Slots {
		if given[slot] != nil {
			first.Slots = append(first.Slots, spec.Slots[slot].Name)
			values.addSlot(l, &spec.Slots[slot], given[slot], len(first.Slots)*l.P)
		}
	}
	first.Params = values
	return nil
}

// findSlot returns the tensor and the index of the slot that an entry is for, and checks the entry's length.
func findSlot(spec *optim.Spec, t *layout.Tensor, e stateEntry) (*layout.Tensor, int, error) {
	if t == nil || t.Buffer {
		return nil, 0, fmt.Errorf("the job trains no tensor %s", e.Tensor)
	}
	i := spec.SlotOf(t.Group, e.Slot)
	if i < 0 || spec.Slots[i].In(t) == nil {
		return nil, 0, fmt.Errorf("the optimizer of tensor %s has no state tensor %s", e.Tensor, e.Slot)
	}
	want := 1
	switch class := spec.Slots[i].In(t).Class; class {
	case optim.Model:
	case optim.Element:
		want = t.Len
	default:
		want = class.Values(t)
	}
	if e.Len != want {
		return nil, 0, fmt.Errorf("slot %s of tensor %s has %d values, want %d", e.Slot, e.Tensor, e.Len, want)
	}
	return t, i, nil
}

// readSection reads n float32 values from offset at (in values) of memory, into a checkpoint section of float64.
func readSection(memory io.ReaderAt, name string, at, n int) (snapshot.Section, error) {
	x := make([]float32, n)
	if _, err := memory.ReadAt(attach.Raw(x), 4*int64(at)); err != nil {
		return snapshot.Section{}, attach.ErrUsage.Errorf("optimizer state %s: %w", name, err)
	}
	if wire.FirstNonFinite(x) >= 0 {
		return snapshot.Section{}, attach.ErrUsage.Errorf("optimizer state %s is not finite", name)
	}
	section := snapshot.Section{Name: name, F64: make([]float64, n)}
	for i := range x {
		section.F64[i] = float64(x[i])
	}
	return section, nil
}

// assembled is an [io.ReaderAt] that rearranges shared memory, without a copy, into the layout of [admin.First].
type assembled struct {
	memory io.ReaderAt
	pieces []piece // ascending, without gaps
}

// piece is a range of float32 values of an [assembled]. Its field at is the range's offset in the assembled values.
type piece struct {
	at, len int
	from    int // the index of the first value in shared memory; −1 if every value equals fill
	fill    float32
}

// addSlot appends the pieces of one optimizer slot for all tensors. The argument at is the slot's offset in the
// assembled values. given maps tensors to their state's offset in shared memory; others get the slot's initial value.
func (a *assembled) addSlot(l *layout.Layout, slot *optim.Slot, given map[*layout.Tensor]int, at int) {
	for i := range l.Tensors {
		t := &l.Tensors[i]
		p := piece{at: at + t.Offset, len: t.Len, from: -1}
		if from, ok := given[t]; ok {
			p.from = from
		} else if in := slot.In(t); in != nil && in.FromParams {
			p.from = t.Offset
		} else if in != nil {
			p.fill = float32(in.Init)
		}
		a.pieces = append(a.pieces, p)
	}
}

// ReadAt implements [io.ReaderAt]. offset and len(b) must be multiples of 4, the size of a float32.
func (a *assembled) ReadAt(b []byte, offset int64) (n int, err error) {
	at := int(offset / 4)
	i, _ := slices.BinarySearchFunc(a.pieces, at, func(p piece, at int) int { return cmp.Compare(p.at+p.len-1, at) })
	for ; n < len(b) && i < len(a.pieces); i++ {
		p := &a.pieces[i]
		skip := at + n/4 - p.at
		to := b[n:min(len(b), n+4*(p.len-skip))]
		if p.from < 0 {
			copy(to, attach.Raw(slices.Repeat([]float32{p.fill}, len(to)/4)))
		} else if read, err := a.memory.ReadAt(to, 4*int64(p.from+skip)); read < len(to) {
			return n + read, err
		}
		n += len(to)
	}
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}
