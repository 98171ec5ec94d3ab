// Package landscape analyses the loss surface around a trained model, along filter-normalised directions and through
// the eigenvalues of the Hessian. It consists of pure functions over flat parameter vectors.
package landscape

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/gonum/mat"

	"tributary/internal/base/rng"
	"tributary/layout"
)

// Norms lists the normalisations that [Normalise] accepts.
var Norms = []string{"filter", "layer", "weight", "dfilter", "dlayer"}

// Draw returns a random direction of n standard normal elements. The result depends only on seed and number.
func Draw(seed, number uint64, n int) []float64 {
	k, dir := rng.New(seed, "landscape").With(number), make([]float64, n)
	for i := range dir {
		dir[i] = k.Normal(uint64(i))
	}
	return dir
}

// Normalise rescales the direction dir in place, with norm being one of [Norms]. A filter is a slice of a tensor along
// its first dimension: a row or an output channel. "filter" and "layer" give each filter or tensor of dir the norm that
// it has in params, "dfilter" and "dlayer" give it the norm 1, and "weight" multiplies dir by params. For
// one-dimensional tensors such as biases, dir is set to zero, or to the parameters if vectors is true.
//
// Li et al., "Visualizing the Loss Landscape of Neural Nets", NeurIPS 2018, section 4,
// arXiv:1712.09913.
func Normalise(tensors []layout.Tensor, params, dir []float64, norm string, vectors bool) error {
	if !slices.Contains(Norms, norm) {
		return fmt.Errorf("%q is none of %s", norm, strings.Join(Norms, ", "))
	}
	at := 0
	for _, t := range tensors {
		n := 1
		for _, d := range t.Shape {
			n *= d
		}
		w, d := params[at:at+n], dir[at:at+n]
		at += n
		if len(t.Shape) < 2 {
			clear(d)
			if vectors {
				copy(d, w)
			}
			continue
		}
		size := n
		if strings.HasSuffix(norm, "filter") {
			size = n / t.Shape[0]
		}
		for lo := 0; lo < n; lo += size {
			scale(w[lo:lo+size], d[lo:lo+size], norm)
		}
	}
	return nil
}

// tiny keeps a filter of zeros from dividing by zero, as the published code has it.
const tiny = 1e-10

func scale(w, d []float64, norm string) {
	f := 1.0
	switch norm {
	case "filter":
		f = length(w) / (length(d) + tiny)
	case "layer":
		f = length(w) / length(d)
	case "dfilter":
		f = 1 / (length(d) + tiny)
	case "dlayer":
		f = 1 / length(d)
	}
	for i := range d {
		if d[i] *= f; norm == "weight" {
			d[i] *= w[i]
		}
	}
}

func dot(x, y []float64) (sum float64) {
	for i := range x {
		sum += x[i] * y[i]
	}
	return sum
}

// Squares returns the sum of the squares of x.
func Squares(x []float64) float64 { return dot(x, x) }

func length(x []float64) float64 { return math.Sqrt(dot(x, x)) }

// Along writes params + a·d1 + b·d2 to dst.
func Along[T float32 | float64](dst []T, params, d1, d2 []float64, a, b float64) {
	for i, p := range params {
		dst[i] = T(p + a*d1[i] + b*d2[i])
	}
}

// Place projects diff, an offset from the centre, onto the plane of d1 and d2. It returns the least-squares
// coefficients of diff ≈ a·d1 + b·d2.
func Place(diff, d1, d2 []float64) (a, b float64) {
	aa, ab, bb := dot(d1, d1), dot(d1, d2), dot(d2, d2)
	x, y := dot(diff, d1), dot(diff, d2)
	det := aa*bb - ab*ab
	return (x*bb - y*ab) / det, (y*aa - x*ab) / det
}

// Shadow returns the signed length of the projection of diff onto the direction d.
func Shadow(diff, d []float64) float64 { return dot(diff, d) / length(d) }

// Principal returns the first two principal components of the points as unit vectors, and the fraction of the variance
// that each explains. It needs at least three points.
func Principal(points [][]float64) (d1, d2 []float64, share [2]float64) {
	n, p := len(points), len(points[0])
	mean := make([]float64, p)
	for _, x := range points {
		for i, v := range x {
			mean[i] += v / float64(n)
		}
	}
	off := make([][]float64, n)
	gram := mat.NewSymDense(n, nil)
	for k, x := range points {
		off[k] = make([]float64, p)
		for i, v := range x {
			off[k][i] = v - mean[i]
		}
		for j := range k + 1 {
			gram.SetSym(j, k, dot(off[j], off[k]))
		}
	}
	var e mat.EigenSym
	e.Factorize(gram, true) // it converges for finite numbers
	values, sum := e.Values(nil), 0.0
	for _, v := range values {
		sum += max(v, 0)
	}
	var vectors mat.Dense
	e.VectorsTo(&vectors)
	dirs := [2][]float64{}
	for c := range dirs {
		at := n - 1 - c // ascending
		dirs[c] = make([]float64, p)
		for k := range off {
			for i, v := range off[k] {
				dirs[c][i] += vectors.At(k, at) * v
			}
		}
		l := length(dirs[c])
		for i := range dirs[c] {
			dirs[c][i] /= l
		}
		share[c] = values[at] / sum
	}
	return dirs[0], dirs[1], share
}
