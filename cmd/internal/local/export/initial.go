package export

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"slices"
	"sort"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/comm/wire"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
	"tributary/job/plan"
	"tributary/layout"
)

var le = binary.LittleEndian

// AddFile reads the file that job p names in model.init, and stores the job's initial state in the argument first. It
// does nothing unless the job has embedding tables or the file has optimizer state. Tables that the file lacks start
// empty. If the file has only table rows, the dense parameters are initialized from the job's seed.
func (in *Initial) AddFile(first *admin.First, p *plan.Pipeline) error {
	path := p.Spec.Model.Init
	f, err := in.open(path)
	if err != nil || len(p.Tables()) == 0 && f.Meta[metaRule] == "" {
		return err
	}
	sources := map[string]Source{}
	for _, t := range p.Tables() {
		if f.Has(t.Name+idsSuffix) || f.Has(t.Name+rowsSuffix) {
			sources[t.Name] = Source{File: path, Table: t.Name}
		}
	}
	l := p.Layout
	dense := table.Unpadded(l.Tensors)
	switch {
	case slices.ContainsFunc(dense, func(t layout.Tensor) bool { return f.Has(t.Name) }) || len(sources) == 0 && len(dense) > 0:
		if err := addDense(first, p, f); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		if n := f.Meta[metaUpdates]; n != "" && p.Spec.Optimizer.Updates == 0 {
			in.Notes = append(in.Notes, fmt.Sprintf("the optimizer's state has seen %.20s updates, and this job counts from 0: "+
				"set optimizer.updates to %.20[1]s if its optimizer depends on the count, as momentum and Adam do", n))
		}
	case len(sources) == 0:
		return fmt.Errorf("%s has none of the job's tables: want the tensors %s%s and %[2]s%[4]s", path, p.Tables()[0].Name, idsSuffix, rowsSuffix)
	default:
		params := make([]float32, l.P)
		l.InitParams(p.Seed, layout.Range{Hi: l.P}, params)
		if first.Params = admin.Values(params); len(dense) > 0 {
			in.Notes = append(in.Notes, path+" has none of the dense tensors, which start from the seed")
		}
	}
	return in.AddRows(first, p, sources)
}

func otherRule(has, want string) error {
	return fmt.Errorf("its optimizer state is that of the optimizer %.40s, and the job has %s: use that optimizer, or export without --state", has, want)
}

// addDense sets first.Params to the dense parameters in f. It also adds the optimizer's state, if f has any.
func addDense(first *admin.First, p *plan.Pipeline, f *checkpoint.TensorFile) error {
	rule, hasState := p.Rule.Spec(), f.Meta[metaRule] != ""
	if hasState && f.Meta[metaRule] != rule.Name {
		return otherRule(f.Meta[metaRule], rule.Name)
	}
	values := &vectors{}
	err := values.add(f, p.Layout, func(t *layout.Tensor) string {
		if trained := stateName(t.Name, paramsSection); hasState && f.Has(trained) {
			return trained
		}
		return t.Name
	})
	if first.Params = values; err != nil || !hasState {
		return err
	}
	const advice = "%w: give the optimizer the settings of the exported job, or export without --state"
	for _, slot := range rule.Slots {
		if !slot.Elements() {
			continue
		}
		first.Slots = append(first.Slots, slot.Name)
		if err := values.add(f, p.Layout, func(t *layout.Tensor) string {
			if perParameter(&slot, t) {
				return stateName(t.Name, slot.Name)
			}
			return ""
		}); err != nil {
			return fmt.Errorf(advice, err)
		}
	}
	for _, small := range smallStates(rule, table.Unpadded(p.Layout.Tensors)) {
		data, err := find(f, small.tensor, "F64", []int{small.len})
		if err != nil {
			return fmt.Errorf(advice, err)
		}
		x := make([]float64, small.len)
		if err := binary.Read(data, le, x); err != nil {
			return err
		}
		if slices.ContainsFunc(x, func(x float64) bool { return math.IsNaN(x) || math.IsInf(x, 0) }) {
			return fmt.Errorf("tensor %q: %w", small.tensor, wire.ErrNotFinite)
		}
		first.Sections = append(first.Sections, snapshot.Section{Name: small.section, F64: x})
	}
	return nil
}

// find returns the bytes of a tensor that must have the given type and shape.
func find(f *checkpoint.TensorFile, name, dtype string, shape []int) (*io.SectionReader, error) {
	t, data, err := f.Find(name)
	if err == nil && (t.Type != dtype || !slices.Equal(t.Shape, shape)) {
		err = fmt.Errorf("tensor %q is %s of shape %v, want %s of %v", name, t.Type, t.Shape, dtype, shape)
	}
	return data, err
}

// vectors presents tensors of a file as one sequence of bytes, for the Params field of [admin.First]: the flat
// parameter vector, followed by a vector of the same length for each optimizer slot (such as momentum).
type vectors struct {
	ends  []int64 // the byte offset at which each part ends
	parts []io.ReaderAt
	size  int64
}

// add appends one vector with layout l. For each tensor of l, the callback returns the name of the tensor in f that
// supplies its values. Padding tensors, and tensors for which the callback returns "", are filled with zeros.
func (v *vectors) add(f *checkpoint.TensorFile, l *layout.Layout, name func(*layout.Tensor) string) error {
	for i := range l.Tensors {
		t := &l.Tensors[i]
		var part io.ReaderAt
		if name := name(t); name != "" && t.Name != table.Padding {
			data, err := find(f, name, "F32", t.Shape)
			if err != nil {
				return err
			}
			part = data
		}
		v.size += 4 * int64(t.Len)
		v.ends, v.parts = append(v.ends, v.size), append(v.parts, part)
	}
	return nil
}

// ReadAt implements [io.ReaderAt].
func (v *vectors) ReadAt(b []byte, at int64) (n int, err error) {
	for i := sort.Search(len(v.ends), func(i int) bool { return v.ends[i] > at }); n < len(b); i++ {
		if i == len(v.parts) {
			return n, io.EOF
		}
		to, start := b[n:min(int64(len(b)), v.ends[i]-at)], int64(0)
		if i > 0 {
			start = v.ends[i-1]
		}
		if v.parts[i] == nil {
			clear(to)
		} else if read, err := v.parts[i].ReadAt(to, at+int64(n)-start); read < len(to) {
			return n + read, err
		}
		n += len(to)
	}
	return n, nil
}
