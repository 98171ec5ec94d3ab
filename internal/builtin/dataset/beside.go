package dataset

import (
	"encoding/binary"
	"io"
	"math"
	"slices"
)

// Beside is a side column: extra data for each example, besides its features and class, that some objectives need.
type Beside struct {
	Name  string
	Width int       // numbers, or copies, of each example
	Data  []float64 // N×Width numbers; or
	// Copies are examples themselves, N×Width×Dim, such as a text reduced to the words that matter.
	Copies []float32
}

// Column returns the side column with the given name, or nil if there is none.
func (d *Examples) Column(name string) *Beside {
	if i := slices.IndexFunc(d.Beside, func(b Beside) bool { return b.Name == name }); i >= 0 {
		return &d.Beside[i]
	}
	return nil
}

// picked returns the side data of the examples with the given indices.
func (d *Examples) picked(indices []int) []Beside {
	out := slices.Clone(d.Beside)
	for i := range out {
		b := &out[i]
		b.Data, b.Copies = rows(nil, b.Data, b.Width, indices), rows(nil, b.Copies, b.Width*d.Dim, indices)
	}
	return out
}

// Gather appends the column's entries for the examples with the given indices and returns both slices. Numbers are
// appended to numbers, and copies of examples, of dim features each, to copies.
func (b *Beside) Gather(numbers []float64, copies []float32, dim int, indices []int) ([]float64, []float32) {
	return rows(numbers, b.Data, b.Width, indices), rows(copies, b.Copies, b.Width*dim, indices)
}

// rows appends the rows of x with the given indices, each width elements long, to dst. It appends nothing if x is nil.
func rows[T any](dst, x []T, width int, indices []int) []T {
	if x == nil {
		return dst
	}
	for _, i := range indices {
		dst = append(dst, x[i*width:(i+1)*width]...)
	}
	return dst
}

// digest writes what identifies b.
func (b *Beside) digest(w io.Writer) error {
	buf := append([]byte(b.Name), 0)
	for _, x := range b.Data {
		buf = binary.LittleEndian.AppendUint64(buf, math.Float64bits(x))
	}
	for _, x := range b.Copies {
		buf = binary.LittleEndian.AppendUint32(buf, math.Float32bits(x))
	}
	_, err := w.Write(buf)
	return err
}
