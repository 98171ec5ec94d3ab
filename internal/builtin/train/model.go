// Package train provides the models of the built-in jobs, their gradients, and the order in which ranks see the
// examples.
//
// It does not depend on servers. A worker pulls a parameter vector, asks a [Sampler] which examples its rank sees at a
// step, lets a [Model] compute the gradient, and pushes it. All of this is deterministic: the same parameters, seed,
// rank and step give a bitwise identical gradient on the same kind of machine.
//
// Models are dense float32 networks that run on one core. They exist to test and to demonstrate the parameter server.
// Larger models belong in a custom worker.
package train

import (
	"errors"
	"fmt"

	"tributary/layout"
)

// Model computes the loss and the gradient of one architecture. It does not hold the parameters: each call receives
// them as one flat vector, in the order of Tensors. A model holds workspace, so it is not safe for concurrent use.
//
// x holds n examples row by row, and y holds their classes, each in [0, Classes) of the model's [Shape]. A slice of the
// wrong length causes a panic. Methods only read their arguments, unless they say that they overwrite one.
//
// If the shape is continuous, the model has one output, and y holds the bits of a float32 for each example. Half the
// squared error then replaces the cross-entropy, no prediction counts as correct, and GradSoft has no meaning.
//
// A NaN or Inf in the parameters or inputs reaches the loss, unless it is only ever multiplied by zeros, because matrix
// products skip zeros. So a NaN weight of a hidden unit that is inactive for all n examples goes unnoticed.
type Model interface {
	// Name describes the architecture, as in "mlp 64-128-10".
	Name() string

	// Tensors describes the parameters, ready for [layout.New]. Offset and
	// Len are set. The caller must not change the slice.
	Tensors() []layout.Tensor

	// Grad overwrites grad with the gradient of the mean cross-entropy over the n examples, in nats. It returns that
	// mean and the number of correct predictions. If n is 0, all results are 0. It allocates workspace only when n is
	// larger than in all earlier calls, and the workspace stops growing at 64 examples, which are processed at a time.
	Grad(params, x []float32, y []int32, n int, grad []float32) (loss float64, correct int)

	// Eval is like Grad, but computes no gradient.
	Eval(params, x []float32, y []int32, n int) (loss float64, correct int)

	// HVP overwrites out with H·v, the product of the Hessian of the mean cross-entropy over the n examples and the
	// vector v, which has one element per parameter. The result is exact up to rounding. HVP uses the R-operator, which
	// differentiates every step of the forward and backward passes along v, and costs two to three times as much as
	// Grad. ReLU and max pooling count as their active linear piece, so their second derivative is 0. If n is 0, out is
	// 0. out and v must not overlap. HVP allocates as Grad does.
	//
	// Pearlmutter, "Fast exact multiplication by the Hessian", Neural Computation 6 (1994).
	HVP(params, v, x []float32, y []int32, n int, out []float32)

	// Scores overwrites out, n×Classes, with the logits of the n examples, whose softmax gives the class probabilities.
	// It allocates as Grad does.
	Scores(params, x []float32, n int, out []float32)

	// SampleLabels overwrites each y[i] with a class drawn from the model's predicted distribution for example i. It
	// inverts the distribution function at u(i), a uniform number in [0, 1), and calls u once for each i, in ascending
	// order. If g is the gradient for such labels, n·g² estimates the diagonal of the Gauss-Newton matrix. If a score
	// is NaN, y[i] is an arbitrary valid class. SampleLabels allocates as Grad does.
	//
	// Liu et al., "Sophia", ICLR 2024, Algorithm 2, arXiv:2305.14342.
	SampleLabels(params, x []float32, n int, u func(i int) float64, y []int32)

	// GradSoft is like Grad, with a teacher instead of labels. targets, n×Classes,
	// are the teacher's scores; the loss is the mean over the n examples of
	//
	//	T²·KL(softmax(targets/T) ‖ softmax(scores/T))
	//
	// in nats, with T = temperature, which must be positive and finite. The factor T² keeps the gradient's size when T
	// changes. The loss is 0 where student and teacher agree. Its gradient with respect to an example's scores is
	// T·(softmax(scores/T) − softmax(targets/T)).
	//
	// Hinton, Vinyals and Dean, "Distilling the knowledge in a neural
	// network", 2015, section 2, arXiv:1503.02531.
	GradSoft(params, x, targets []float32, temperature float64, n int, grad []float32) (loss float64)

	// ByInputs back-propagates to the inputs, as adversarial attacks need. The argument by holds the n×Classes gradient
	// of a loss with respect to the logits. ByInputs overwrites grad, n×Dim, with the gradient with respect to x. It
	// allocates as Grad does.
	ByInputs(params, x, by []float32, n int, grad []float32)
}

// ModelSpec selects a model's architecture, its loss and how its gradients are computed.
type ModelSpec struct {
	Kind     string    // softmax, sparse, none, mlp, mup or cnn; see [NewModel]
	Hidden   []int     // widths of the hidden layers of an mlp, and of the dense part of a cnn
	Channels []int     // output channels of each convolution of a cnn
	Loss     Loss      // the loss to differentiate; nil means cross-entropy
	Estimate Estimate  // estimates the gradients; nil means back-propagation
	Adapters *Adapters // nil means that all parameters are trained
}

// Shape holds the dimensions of a data set that a model depends on: the numbers of features and classes, and the image
// size.
type Shape struct {
	Dim, Classes  int
	Height, Width int  // of images, Height·Width = Dim; 0 for other data
	Continuous    bool // The label is a number, and Classes is 1.
}

// ErrModel is wrapped by every error of [NewModel].
var ErrModel = errors.New("bad model")

const (
	maxWidth       = 1 << 20
	maxModelParams = 1 << 28 // 1 GiB of float32
)

// NewModel returns the model that spec describes for data of shape s.
//
//   - softmax: one dense layer, so the scores are linear in x.
//   - sparse: softmax with the weights of each feature in a row of their own,
//     "table.weight" of Dim×Classes; the model is a [RowSparse].
//   - none: no layer; all parameters belong to the loss.
//   - mlp: dense layers with ReLU between them.
//   - mup: an mlp in the maximal update parametrisation. The last layer divides by its number of inputs and starts at 0.
//     The other weights start normal with the variance 1/fan-in, and their biases with the variance 1.
//   - cnn: for each channel count a 3×3 convolution with padding 1, ReLU and a
//     2×2 maximum; then an mlp, of one layer unless Hidden is given.
//
// In the other kinds, weights and biases start uniform in ±1/√fan-in, PyTorch's default. Biases
// are exempt from weight decay. A model with [Adapters] is a [Merger].
func NewModel(spec ModelSpec, s Shape) (Model, error) {
	m, err := assemble(spec, s)
	if err == nil && spec.Adapters != nil {
		m, err = adapt(m, spec.Adapters)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrModel, err)
	}
	if spec.Estimate != nil {
		return &estimated{m, spec.Estimate}, nil
	}
	return m, nil
}

func assemble(spec ModelSpec, s Shape) (evaluator, error) {
	if err := spec.check(s); err != nil {
		return nil, err
	}
	b := builder{c: 1, h: s.Height, w: s.Width, answers: s.Classes}
	if l, ok := spec.Loss.(Featured); ok && l.Outputs() > 0 {
		s.Classes = l.Outputs()
	}
	if spec.Kind == "none" {
		b.layers = []layer{nothing(s.Classes)}
		m := b.network(spec, s)
		return &m, nil
	}
	if spec.Kind == "sparse" {
		if err := b.tabulate(s.Dim, s.Classes); err != nil {
			return nil, err
		}
		return &sparse{b.network(spec, s), make([]bool, s.Dim)}, nil
	}
	for i, c := range spec.Channels {
		if err := b.convolve(i+1, c); err != nil {
			return nil, err
		}
	}
	in := s.Dim
	if len(spec.Channels) > 0 {
		in = b.c * b.h * b.w
	}
	for i, width := range append(spec.Hidden[:len(spec.Hidden):len(spec.Hidden)], s.Classes) {
		if err := b.connect(i+1, in, width, i < len(spec.Hidden)); err != nil {
			return nil, err
		}
		in = width
	}
	if spec.Kind == "mup" {
		b.maximalUpdate()
	}
	m := b.network(spec, s)
	return &m, nil
}

func (m ModelSpec) check(s Shape) error {
	if s.Continuous && (s.Classes != 1 || m.Loss != nil) {
		return errors.New("a continuous label wants one output and the squared error")
	}
	if s.Dim < 1 || s.Classes < 2 && !s.Continuous {
		return fmt.Errorf("data with %d features and %d classes: want at least 1 and 2", s.Dim, s.Classes)
	}
	switch m.Kind {
	case "softmax", "sparse", "none":
		if len(m.Hidden)+len(m.Channels) > 0 {
			return fmt.Errorf("%s has neither hidden layers nor channels", m.Kind)
		}
	case "mlp", "mup":
		if len(m.Hidden) == 0 {
			return fmt.Errorf("%s lacks hidden layers: set model.hidden: [128], or other widths", m.Kind)
		}
		if len(m.Channels) > 0 {
			return fmt.Errorf("%s wants hidden layers and no channels", m.Kind)
		}
	case "cnn":
		if len(m.Channels) == 0 {
			return errors.New("cnn wants channels: list them in model.channels, such as [8, 16]")
		}
		if s.Height < 1 || s.Width < 1 || s.Height*s.Width != s.Dim {
			return errors.New("cnn wants images, and these data are not images: choose another model.kind")
		}
	default:
		return fmt.Errorf("kind %q: want softmax, sparse, mlp, mup or cnn", m.Kind)
	}
	for _, w := range append(m.Hidden[:len(m.Hidden):len(m.Hidden)], m.Channels...) {
		if w < 1 || w > maxWidth {
			return fmt.Errorf("layer of width %d: want 1 to %d", w, maxWidth)
		}
	}
	if m.Adapters != nil {
		return m.Adapters.check(m.Kind)
	}
	return nil
}

func (m ModelSpec) name(s Shape) string {
	name := fmt.Sprintf("%s %d", m.Kind, s.Dim)
	if s.Continuous && m.Kind == "softmax" {
		name = fmt.Sprintf("linear %d", s.Dim)
	}
	for _, c := range m.Channels {
		name += fmt.Sprintf("-%dc", c)
	}
	for _, h := range m.Hidden {
		name += fmt.Sprintf("-%d", h)
	}
	return fmt.Sprintf("%s-%d", name, s.Classes)
}

// builder collects layers and lays out their tensors one after the other.
type builder struct {
	layers  []layer
	tensors []layout.Tensor
	params  int
	answers int
	c, h, w int // channels, height and width after the convolutions so far
}

func (b *builder) convolve(number, channels int) error {
	if b.h < 2 || b.w < 2 {
		return fmt.Errorf("convolution %d: an image of %d×%d cannot be halved", number, b.h, b.w)
	}
	l := &affine{bilinear: &conv{cin: b.c, cout: channels, h: b.h, w: b.w}, rows: channels, area: b.h * b.w, relu: true}
	var err error
	l.weight, l.bias, err = b.place(fmt.Sprintf("conv%d", number), channels, b.c*9, channels, b.c, 3, 3)
	b.layers = append(b.layers, l, &pool{c: channels, h: b.h, w: b.w})
	b.c, b.h, b.w = channels, b.h/2, b.w/2
	return err
}

func (b *builder) connect(number, in, out int, relu bool) error {
	l := &affine{bilinear: &dense{in: in, out: out}, rows: out, area: 1, relu: relu}
	var err error
	l.weight, l.bias, err = b.place(fmt.Sprintf("fc%d", number), out, in, out, in)
	b.layers = append(b.layers, l)
	return err
}

func (b *builder) tabulate(in, out int) error {
	l := &affine{bilinear: &featureRows{in, out}, rows: out, area: 1}
	var err error
	l.weight, l.bias, err = b.place("table", out, in, in, out)
	b.layers = append(b.layers, l)
	return err
}

// place appends the tensors of an affine layer: a weight of the given shape, and a bias with units elements. Each unit
// has fanIn inputs.
func (b *builder) place(name string, units, fanIn int, shape ...int) (weight, bias layout.Range, err error) {
	if units > (maxModelParams-b.params)/(fanIn+1) {
		return weight, bias, fmt.Errorf("%s: more than %d parameters", name, maxModelParams)
	}
	start := layout.Init{Kind: layout.Uniform, Scale: kaiming(fanIn)}
	weight = layout.Range{Lo: b.params, Hi: b.params + units*fanIn}
	bias = layout.Range{Lo: weight.Hi, Hi: weight.Hi + units}
	b.params = bias.Hi
	b.tensors = append(b.tensors,
		layout.Tensor{Name: name + ".weight", Shape: shape, Init: start, Offset: weight.Lo, Len: weight.Len()},
		layout.Tensor{Name: name + ".bias", Shape: []int{units}, NoDecay: true, Init: start, Offset: bias.Lo, Len: units})
	return weight, bias, nil
}

// network returns a model with the layers added so far, and appends the tensors of spec.Loss to theirs.
func (b *builder) network(spec ModelSpec, s Shape) network {
	m := network{
		name: spec.name(s), dim: s.Dim, classes: s.Classes, answers: b.answers, continuous: s.Continuous,
		layers: b.layers, tensors: b.tensors, params: b.params, loss: spec.Loss,
	}
	if l, ok := m.loss.(Transformer); ok && l.Copies() > 0 {
		m.copies = &transformedCopies{loss: l, shape: s}
	}
	if l, ok := m.loss.(Featured); ok {
		m.featured = l.Sees(m.width())
	}
	if m.loss != nil {
		for _, t := range m.loss.Tensors() {
			t.Offset = m.total()
			m.tensors = append(m.tensors, t)
		}
	}
	return m
}
