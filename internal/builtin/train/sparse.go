package train

import (
	"tributary/layout"
)

// RowSparse is implemented by models that know, before computing a batch's gradient, where it can be non-zero, so that
// a worker sends only those rows of a large matrix. Only the model kind "sparse" implements it.
type RowSparse interface {
	// Touched appends to dst the ranges of the parameter vector in which the gradient of a loss on the n examples can
	// be non-zero. The ranges ascend and do not overlap, and adjacent ones are merged. There are none if n is 0.
	// Touched allocates only to grow dst.
	Touched(x []float32, n int, dst []layout.Range) []layout.Range
}

// sparse is softmax regression whose weight matrix has one row for each feature. If a feature is 0 in all examples of a
// batch, its row is not read and has no gradient. Loading a data set (dataset.Source.Load) scales each feature so that
// its minimum is 0, so sparse data stay sparse if they have no negative values.
type sparse struct {
	network
	seen []bool // workspace of Touched: by feature, whether it is non-zero in the batch
}

// Touched appends to dst the parameter ranges in which the gradient on the n examples in x can be non-zero: the weights
// of their non-zero features, and the biases.
func (m *sparse) Touched(x []float32, n int, dst []layout.Range) []layout.Range {
	want("inputs", len(x), n*m.dim)
	if n == 0 {
		return dst
	}
	clear(m.seen)
	for ; len(x) > 0; x = x[m.dim:] {
		for f, v := range x[:m.dim] {
			if v != 0 {
				m.seen[f] = true
			}
		}
	}
	first := len(dst)
	add := func(r layout.Range) {
		if last := len(dst) - 1; last >= first && dst[last].Hi == r.Lo {
			dst[last].Hi = r.Hi
		} else {
			dst = append(dst, r)
		}
	}
	for f, seen := range m.seen {
		if seen {
			add(layout.Range{Lo: f * m.classes, Hi: (f + 1) * m.classes})
		}
	}
	add(layout.Range{Lo: m.dim * m.classes, Hi: m.total()})
	return dst
}

// featureRows is the product x·W, with W of in×out. It is like [dense], but the weights of one input are contiguous.
// Products skip the inputs that are 0.
type featureRows struct{ in, out int }

func (t *featureRows) reserve() {}

func (t *featureRows) product(w, x, y []float32, n int) {
	addMul(matrix(y, n, t.out), matrix(x, n, t.in), matrix(w, t.in, t.out))
}

func (t *featureRows) byWeight(dw, x, dy []float32, n int) {
	addMul(matrix(dw, t.in, t.out), matrix(x, n, t.in).Transposed(), matrix(dy, n, t.out))
}

func (t *featureRows) byInput(w, dy, dx []float32, n int) {
	for i := range n {
		for f := range t.in {
			for c, v := range w[f*t.out : (f+1)*t.out] {
				dx[i*t.in+f] += float32(v * dy[i*t.out+c])
			}
		}
	}
}
