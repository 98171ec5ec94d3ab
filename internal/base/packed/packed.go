// Package packed holds vectors in which each tensor has the type that a script's model gives it, bfloat16 or float32.
package packed

import (
	"sort"
	"unsafe"

	"tributary/internal/base/vec"
	"tributary/layout"
)

// Format says where a packed vector has each parameter. The tensors follow each other in the order of the layout, and a
// float32 tensor begins at a multiple of four bytes. The nil format is plain float32.
type Format struct {
	runs []run // ascending and without gaps; the last is float32, and may be empty
}

// run is a range of parameters of one type.
type run struct {
	layout.Range
	at     int // in bytes
	narrow bool
}

// offset returns the position of parameter i in bytes.
func (r *run) offset(i int) int {
	if r.narrow {
		return r.at + 2*(i-r.Lo)
	}
	return r.at + 4*(i-r.Lo)
}

// NewFormat returns the format of a model. isNarrow reports whether the tensor with the given parameters is bfloat16.
func NewFormat(l *layout.Layout, isNarrow func(layout.Range) bool) *Format {
	f := &Format{runs: []run{{}}}
	for _, t := range l.Tensors {
		if t.Len > 0 {
			f.add(t.Len, isNarrow(layout.Range{Lo: t.Offset, Hi: t.Offset + t.Len}))
		}
	}
	f.add(0, false)
	return f
}

// add appends n parameters of one type.
func (f *Format) add(n int, narrow bool) {
	if last := f.last(); last.narrow != narrow {
		aligned := (last.offset(last.Hi) + 3) &^ 3
		f.runs = append(f.runs, run{layout.Range{Lo: last.Hi, Hi: last.Hi}, aligned, narrow})
	}
	f.last().Hi += n
}

func (f *Format) last() *run { return &f.runs[len(f.runs)-1] }

func (f *Format) runOf(i int) *run {
	return &f.runs[sort.Search(len(f.runs)-1, func(k int) bool { return f.runs[k].Hi > i })]
}

// Locate returns the position of parameter i in bytes, and whether it is bfloat16.
func (f *Format) Locate(i int) (at int, narrow bool) {
	r := f.runOf(i)
	return r.offset(i), r.narrow
}

// Words returns the size of a vector in units of four bytes. n is the number of the model's parameters.
func (f *Format) Words(n int) int {
	if f == nil {
		return n
	}
	return f.last().offset(n) / 4
}

// Over returns the vector that lies in memory, which must have the length that [Format.Words] returns.
func (f *Format) Over(memory []float32) Vector { return Vector{memory, f} }

// Vector has one value for each parameter of a model. Like a slice, it refers to memory. The zero value is empty.
type Vector struct {
	memory []float32
	format *Format
}

// Plain returns the vector that has the values and the memory of x.
func Plain(x []float32) Vector { return Vector{memory: x} }

// Format returns the format of x, which is nil unless x is packed.
func (x Vector) Format() *Format { return x.format }

// IsPacked reports whether x is not plain float32.
func (x Vector) IsPacked() bool { return x.format != nil }

// Len returns the number of values.
func (x Vector) Len() int {
	if x.IsPacked() {
		return x.format.last().Hi
	}
	return len(x.memory)
}

// Float32s returns the values of a plain vector, and nil for a packed one.
func (x Vector) Float32s() []float32 {
	if x.IsPacked() {
		return nil
	}
	return x.memory
}

// Bytes returns the memory of x.
func (x Vector) Bytes() []byte { return view[byte](x.memory) }

// SameMemory reports whether x and y are not empty, and begin at the same address.
func (x Vector) SameMemory(y Vector) bool {
	return len(x.memory) > 0 && len(y.memory) > 0 && &x.memory[0] == &y.memory[0]
}

// Place returns the memory of the parameters r, and whether they are bfloat16. It returns nil if they have both types.
func (x Vector) Place(r layout.Range) (place []byte, narrow bool) {
	if place, narrow, n := x.head(r); n == r.Len() {
		return place, narrow
	}
	return nil, false
}

// head is like Place for the first n parameters of r, which is as many as have one type.
func (x Vector) head(r layout.Range) (place []byte, narrow bool, n int) {
	if !x.IsPacked() {
		return view[byte](x.memory[r.Lo:r.Hi]), false, r.Len()
	}
	if r.Hi > x.Len() {
		panic("packed: a range ends after the vector")
	}
	in := x.format.runOf(r.Lo)
	hi := min(r.Hi, in.Hi)
	return x.Bytes()[in.offset(r.Lo):in.offset(hi):in.offset(hi)], in.narrow, hi - r.Lo
}

// Values returns the parameters r. Unless x has them as float32, they are in scratch, or in new memory if that is short.
func (x Vector) Values(scratch []float32, r layout.Range) []float32 {
	if place, narrow := x.Place(r); place != nil && !narrow {
		return view[float32](place)
	}
	if len(scratch) < r.Len() {
		scratch = make([]float32, r.Len())
	}
	x.Read(scratch[:r.Len()], r.Lo)
	return scratch[:r.Len()]
}

// Read fills dst with the parameters from lo on.
func (x Vector) Read(dst []float32, lo int) {
	for len(dst) > 0 {
		place, narrow, n := x.head(layout.Range{Lo: lo, Hi: lo + len(dst)})
		if narrow {
			vec.DecodeHalf(dst[:n], view[uint16](place))
		} else {
			copy(dst, view[float32](place))
		}
		dst, lo = dst[n:], lo+n
	}
}

// Write sets the parameters from lo on. It rounds the bfloat16 ones to the nearest value, as torch does.
func (x Vector) Write(lo int, values []float32) {
	for len(values) > 0 {
		place, narrow, n := x.head(layout.Range{Lo: lo, Hi: lo + len(values)})
		if narrow {
			vec.EncodeHalf(view[uint16](place), values[:n])
		} else {
			copy(view[float32](place), values)
		}
		values, lo = values[n:], lo+n
	}
}

// view returns the memory of x as elements of another type, for which it must be aligned.
func view[To, From any](x []From) []To {
	bytes := uintptr(len(x)) * unsafe.Sizeof(*new(From))
	return unsafe.Slice((*To)(unsafe.Pointer(unsafe.SliceData(x))), bytes/unsafe.Sizeof(*new(To)))
}
