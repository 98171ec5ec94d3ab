package objective

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/optim"
)

// Transformed is the name of the column that holds the model's logits for transformed copies of the examples: the first
// copy of all examples, then the second, and so on.
const Transformed = "transformed"

// Transforms describes the copies of examples that an objective reads, in training and in prediction.
type Transforms struct {
	// Count returns the number of copies of each example for the hyperparameters v. It may be 0.
	Count func(v optim.Values) int
	// Apply overwrites out with copy number c of the example x. width is that of an image, or 0 for other data. The
	// result must depend only on the arguments, so that predictions are repeatable.
	Apply func(c, width int, x, out []float32)
}

// perturb makes three copies of an image: shifted by one pixel, blurred and with noise. The copies of other data have
// noise of three strengths.
func perturb(c, width int, x, out []float32) {
	switch {
	case width == 0:
		addNoise(0.1*float64(c+1), x, out)
	case c == 0:
		for i := range x {
			out[i] = x[i-min(1, i%width)]
		}
	case c == 1:
		blur(width, x, out)
	default:
		addNoise(0.1, x, out)
	}
}

// blur overwrites out with the mean of each pixel and its four neighbours. Pixels at the edge are repeated.
func blur(width int, x, out []float32) {
	height := len(x) / width
	at := func(row, col int) float32 { return x[min(max(row, 0), height-1)*width+min(max(col, 0), width-1)] }
	for i := range x {
		row, col := i/width, i%width
		out[i] = (x[i] + at(row-1, col) + at(row+1, col) + at(row, col-1) + at(row, col+1)) / 5
	}
}

// addNoise overwrites out with x plus normal noise, which x and the standard deviation seed.
func addNoise(deviation float64, x, out []float32) {
	k := rng.New(math.Float64bits(deviation), Transformed)
	for _, v := range x {
		k = k.With(uint64(math.Float32bits(v)))
	}
	for i, v := range x {
		out[i] = v + float32(deviation*k.Normal(uint64(i)))
	}
}
