package train

// dense is the [bilinear] product of a fully connected layer, x·Wᵀ. W has the shape out×in.
type dense struct{ in, out int }

func (d *dense) reserve() {}

// product adds x·Wᵀ to y.
func (d *dense) product(w, x, y []float32, n int) {
	addMul(matrix(y, n, d.out), matrix(x, n, d.in), matrix(w, d.out, d.in).Transposed())
}

// byWeight adds dyᵀ·x to dw.
func (d *dense) byWeight(dw, x, dy []float32, n int) {
	addMul(matrix(dw, d.out, d.in), matrix(dy, n, d.out).Transposed(), matrix(x, n, d.in))
}

// byInput adds dy·W to dx.
func (d *dense) byInput(w, dy, dx []float32, n int) {
	addMul(matrix(dx, n, d.in), matrix(dy, n, d.out), matrix(w, d.out, d.in))
}
