package train

import (
	"math"

	"tributary/internal/base/vec"

	"tributary/layout"
)

// bilinear is the product W∘x of a weight and the inputs, such as a matrix product or a convolution. Affine layers
// differ only in this product. It is linear in W and in x, so its derivatives are products too. x and dx hold n inputs
// row by row, and y and dy hold n outputs. All methods add to their output argument, which must not overlap the other
// arguments.
type bilinear interface {
	// reserve allocates the scratch buffers that the other methods need.
	reserve()

	// product does y ← y + W∘x.
	product(w, x, y []float32, n int)

	// byWeight adds the gradient with respect to W to dw, given the output's gradient dy: dw ← dw + ∂⟨dy, W∘x⟩/∂W.
	byWeight(dw, x, dy []float32, n int)

	// byInput adds the gradient with respect to x to dx, given the output's gradient dy: dx ← dx + ∂⟨dy, W∘x⟩/∂x.
	byInput(w, dy, dx []float32, n int)
}

// affine is the layer y = W∘x + b, optionally followed by ReLU. The output for one example is a rows×area matrix:
// channels×pixels for a convolution, and units×1 for a dense layer. b has one element per row. weight and bias are the
// positions of W and b in the parameter vector.
type affine struct {
	bilinear
	rows, area   int
	relu         bool
	weight, bias layout.Range
}

func (a *affine) outLen() int { return a.rows * a.area }

func (a *affine) reserve(int) { a.bilinear.reserve() }

// forward computes y. In a Hessian-vector product it also computes y's directional derivative (see [dual]), R{y} =
// R{W}∘x + W∘R{x} + R{b}, which is 0 where ReLU is inactive.
func (a *affine) forward(p, x, y dual, n int) {
	w, b := p.cut(a.weight), p.cut(a.bias)
	a.spread(b.v, y.v)
	a.product(w.v, x.v, y.v, n)
	if a.relu {
		rectify(y.v)
	}
	if p.r == nil {
		return
	}
	a.spread(b.r, y.r)
	a.product(w.r, x.v, y.r, n)
	if x.r != nil {
		a.product(w.v, x.r, y.r, n)
	}
	if a.relu {
		mask(y.r, y.v)
	}
}

// backward computes the gradients with respect to W, b and x. In a Hessian-vector product it computes their directional
// derivatives, and adds those of W and b to grad in place of the gradients.
func (a *affine) backward(p, x, y, dy, dx dual, grad []float32, n int) {
	w, dw, db := p.cut(a.weight), grad[a.weight.Lo:a.weight.Hi], grad[a.bias.Lo:a.bias.Hi]
	if a.relu {
		mask(dy.v, y.v)
		if p.r != nil {
			mask(dy.r, y.v)
		}
	}
	if p.r == nil {
		a.byWeight(dw, x.v, dy.v, n)
		a.collect(db, dy.v)
	} else {
		a.byWeight(dw, x.v, dy.r, n)
		if x.r != nil {
			a.byWeight(dw, x.r, dy.v, n)
		}
		a.collect(db, dy.r)
	}
	if dx.v == nil {
		return
	}
	clear(dx.v)
	a.byInput(w.v, dy.v, dx.v, n)
	if p.r != nil {
		clear(dx.r)
		a.byInput(w.v, dy.r, dx.r, n)
		a.byInput(w.r, dy.v, dx.r, n)
	}
}

// spread broadcasts the bias: it fills row r of each example's output in y with b[r].
func (a *affine) spread(b, y []float32) {
	for ; len(y) > 0; y = y[a.outLen():] {
		if a.area == 1 {
			copy(y, b)
			continue
		}
		for r, v := range b {
			fill(y[r*a.area:(r+1)*a.area], v)
		}
	}
}

// collect computes the bias's gradient: it adds the sum of each row of dy to that row's element of db.
func (a *affine) collect(db, dy []float32) {
	for ; len(dy) > 0; dy = dy[a.outLen():] {
		if a.area == 1 {
			vec.Add(db, db, dy[:a.rows])
			continue
		}
		for r := range db {
			db[r] += sum(dy[r*a.area : (r+1)*a.area])
		}
	}
}

// rectify applies ReLU in place. It keeps a NaN, so that the NaN reaches the loss.
func rectify(y []float32) { vec.MaxConst(y, y, 0) }

// mask applies the derivative of ReLU in place: dy becomes 0 where the output y is 0.
func mask(dy, y []float32) {
	dy = dy[:len(y)]
	for i, v := range y {
		// Integers get a conditional move. A branch would be mispredicted for every other value.
		bits := math.Float32bits(dy[i])
		if math.Float32bits(v)<<1 == 0 {
			bits = 0
		}
		dy[i] = math.Float32frombits(bits)
	}
}

func fill(x []float32, v float32) {
	for i := range x {
		x[i] = v
	}
}

// sum adds x with four accumulators, which is faster and more accurate than one.
func sum(x []float32) float32 {
	var s [4]float32
	i := 0
	for ; i+4 <= len(x); i += 4 {
		s[0] += x[i]
		s[1] += x[i+1]
		s[2] += x[i+2]
		s[3] += x[i+3]
	}
	for ; i < len(x); i++ {
		s[0] += x[i]
	}
	return (s[0] + s[1]) + (s[2] + s[3])
}
