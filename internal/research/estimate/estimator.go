package estimate

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/internal/base/seeded"
	"tributary/internal/base/vec"
	"tributary/layout"
)

// Estimator applies a [Method] to a model with float32 parameters. It is not safe for concurrent use.
type Estimator struct {
	*Method
	Tensors []layout.Tensor // of the model
	// Step identifies the next estimate.
	Step
	All rng.Key // random key that all ranks and steps share
	Own rng.Key // random key of this rank
	// Kept is the rank's state between steps, of the length that [Method.State] returns. Grad overwrites it. It is nil
	// if the method has no state.
	Kept []float32
	// Weights holds the weights of the random vectors in the last estimate; see [Method.Weigh].
	Weights []float32

	moved, unit []float32
	x, grad     []float64
	here        func(x []float32) float64
	params      []float32
}

// Vectors returns the generator of the random vectors that e.Weights refers to.
func (e *Estimator) Vectors() seeded.Vectors { return seeded.Vectors{Key: e.Own, Kind: e.Kind} }

// Grad overwrites grad with an estimate of the gradient at params, and returns the loss. The function loss evaluates
// one batch at the parameters x and must not change x. grad may be nil if the caller needs only e.Weights.
func (e *Estimator) Grad(params, grad []float32, loss func(x []float32) float64) float64 {
	if e.moved == nil {
		e.moved = make([]float32, len(params))
	}
	e.params, e.here = params, loss
	if e.Move != nil {
		return e.move(params, grad)
	}
	w, l := e.Weigh(e, &e.Step)
	e.Weights = e.Weights[:0]
	for _, x := range w {
		e.Weights = append(e.Weights, float32(x))
	}
	if grad == nil {
		return l
	}
	if !e.Unit {
		e.Vectors().Combine(grad, 0, e.Weights)
		return l
	}
	clear(grad)
	for i, x := range e.Weights {
		e.add(grad, i, x)
	}
	return l
}

// Here returns the loss at the unchanged parameters.
func (e *Estimator) Here() float64 { return e.here(e.params) }

// Loss returns the loss at a copy of the parameters that is moved by step along direction i.
func (e *Estimator) Loss(i int, step float64) float64 {
	copy(e.moved, e.params)
	e.add(e.moved, i, float32(step))
	return e.here(e.moved)
}

// add adds w times vector i to x.
func (e *Estimator) add(x []float32, i int, w float32) {
	if !e.Unit {
		e.Vectors().Add(x, 0, i, w)
		return
	}
	if e.unit == nil {
		e.unit = make([]float32, len(x))
	}
	clear(e.unit)
	e.Vectors().Add(e.unit, 0, i, 1)
	for _, t := range e.Tensors {
		z := e.unit[t.Offset : t.Offset+t.Len]
		vec.AddScaled(x[t.Offset:t.Offset+t.Len], x[t.Offset:t.Offset+t.Len], float32(float64(w)/(math.Sqrt(vec.Dot(z, z))+tiny)), z)
	}
}

// tiny is added to the length of a vector before it is divided by it.
const tiny = 1e-8

// Point holds the inputs and outputs of [Method.Move], for estimates that are not a sum of random vectors. It holds
// float64 copies of the whole model, so it suits only small models.
type Point struct {
	Step
	X       []float64 // the parameters; read-only
	Grad    []float64 // Move overwrites it with the estimate
	State   []float64 // the rank's state, updated in place; initially zero
	Tensors []layout.Tensor
	Loss    func(x []float64) float64 // loss at x of one batch that all ranks share; it only reads x
	All     Draws                     // random numbers that all ranks and steps share
	Own     Draws
}

// Draws is a deterministic source of random vectors and permutations: the same index always gives the same result.
type Draws interface {
	// Vector overwrites dst with random vector i, whose elements have mean 0 and variance 1.
	Vector(dst []float64, i int)
	// Perm overwrites p with permutation i of 0..len(p)−1.
	Perm(p []int, i int)
}

// draws are those of a key.
type draws struct {
	seeded.Vectors
	one []float32
}

// Vector writes random direction i to dst.
func (d *draws) Vector(dst []float64, i int) {
	if len(d.one) != len(dst) {
		d.one = make([]float32, len(dst))
	}
	clear(d.one)
	d.Add(d.one, 0, i, 1)
	widen(dst, d.one)
}

// Perm fills p with random permutation number i, which is determined by the key and i.
func (d *draws) Perm(p []int, i int) { d.Key.WithString("order").With(uint64(i)).Perm(p) }

func (e *Estimator) move(params, grad []float32) float64 {
	if e.x == nil {
		e.x, e.grad = make([]float64, len(params)), make([]float64, len(params))
	}
	widen(e.x, params)
	state := make([]float64, len(e.Kept))
	widen(state, e.Kept)
	l := e.Move(&Point{Step: e.Step, X: e.x, Grad: e.grad, State: state, Tensors: e.Tensors,
		All: &draws{Vectors: seeded.Vectors{Key: e.All, Kind: e.Kind}}, Own: &draws{Vectors: e.Vectors()},
		Loss: func(x []float64) float64 {
			narrow(e.moved, x)
			return e.here(e.moved)
		}})
	narrow(e.Kept, state)
	narrow(grad, e.grad)
	return l
}

func widen(dst []float64, x []float32) {
	for i, v := range x {
		dst[i] = float64(v)
	}
}

func narrow(dst []float32, x []float64) {
	for i, v := range x {
		dst[i] = float32(v)
	}
}

// finite reports whether a loss counts.
func finite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }

// worst is a loss, or +infinity in the place of one that is no number.
func worst(x float64) float64 {
	if !finite(x) {
		return math.Inf(1)
	}
	return x
}
