package train

import "tributary/layout"

// maximalUpdate converts the dense layers of an mlp to the maximal update parametrisation (μP), in the form that the
// learned optimizer μLO uses. For μP, the optimizer must also divide each hidden weight matrix's update by the matrix's
// fan-in, as the rule mu_lo does.
//
// Yang et al., "Tensor Programs V", 2022, arXiv:2203.03466; Thérien et al., 2024, arXiv:2406.00153.
func (b *builder) maximalUpdate() {
	for i, l := range b.layers {
		a, weight, bias := l.(*affine), &b.tensors[2*i], &b.tensors[2*i+1]
		if i < len(b.layers)-1 {
			weight.Init = layout.Init{Kind: layout.Normal, Scale: kaiming(weight.RowLen())}
			bias.Init = layout.Init{Kind: layout.Normal, Scale: 1}
			continue
		}
		weight.Init, bias.Init = layout.Init{Kind: layout.Zeros}, layout.Init{Kind: layout.Zeros}
		a.bilinear = &readout{dense: *a.bilinear.(*dense)}
	}
}

// readout is the product of μP's last layer: x·Wᵀ divided by the layer's number of inputs.
type readout struct {
	dense
	scratch []float32
}

func (r *readout) reserve() {
	if r.scratch == nil {
		r.scratch = make([]float32, chunk*max(r.in, r.out))
	}
}

// divided returns x divided by the number of inputs. The result is valid until the next call.
func (r *readout) divided(x []float32) []float32 {
	r.scratch = r.scratch[:0]
	for _, v := range x {
		r.scratch = append(r.scratch, v/float32(r.in))
	}
	return r.scratch
}

func (r *readout) product(w, x, y []float32, n int) { r.dense.product(w, r.divided(x), y, n) }

func (r *readout) byWeight(dw, x, dy []float32, n int) { r.dense.byWeight(dw, x, r.divided(dy), n) }

func (r *readout) byInput(w, dy, dx []float32, n int) { r.dense.byInput(w, r.divided(dy), dx, n) }
