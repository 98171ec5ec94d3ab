package optim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

func init() {
	Register(Def{
		Name:  "l2o_pa",
		Doc:   "proximal gradient descent whose step size and momentum a recurrent network chooses for each parameter",
		Paper: "Liu et al., ICML 2023, arXiv:2305.18577; xhchrn/MS4L2O coord_math_lstm.py",
		Formula: `A network of two LSTM layers sees g and w of each parameter, keeps a state for it, and says p and a, between 0 and 2:

    y = w − p·lr·g
    z′ = sign(y)·max(|y| − p·lr·l1, 0)
    w ← z′ + a·(z′ − z),  z ← z′

The variant full has three more outputs, b, b₁ and b₂, and gradients g at w and h at z, each of which takes an update:

    y = b·(w − p·lr·g) + (1 − b)·(z − p·lr·h) + b₁
    w ← z′ + a·(z′ − z) + b₂,  z ← z′

weights names the network's arrays as PyTorch does, each of outputs × inputs. Without weights p = b = 1 and the others are 0.`,
		Differs: []string{
			"In the variant full the two gradients are of different batches. As in the authors' code b₁ and b₂ are between 0 and 2.",
			"lr is the step size, 0.9999/L in the paper, with L the smoothness of the loss.",
			"No weights of the authors are part of the program: --set optimizer.hyper.weights=@FILE reads some, as JSON or YAML, where the job is submitted; the job keeps them.",
			"The state starts at 0, in the reference at random.",
			"The network takes 4 numbers per unit and parameter: it is for small models.",
		},
		Hypers: []Hyper{
			rate(0.1),
			number("l1", 0, 0, inf, "weight of the L1 penalty, which biases and norms do not have"),
			settings("weights", "arrays of the network by name"),
			word("variant", "pa", []string{"pa", "full"}, "what the network says"),
		},
		New32: newL2OPA[float32],
		New64: newL2OPA[float64],
	})
}

// widestLSTM is the most units that a layer of l2o_pa may have.
const widestLSTM = 32

// lstmLayer has the arrays of one layer; gates are in PyTorch's order, i, f, g, o.
type lstmLayer struct {
	in, hidden []float64 // 4H×inputs and 4H×H
	bias       []float64 // both of PyTorch's
	inputs     int
}

// l2oPA is L2O-PA, by the formula above. Slots are z, then for each layer the H outputs and
// the H cells; of the variant full also w and g, behind z. All arithmetic is in float64.
//
// Out may be W; other overlaps are not allowed. A NaN or Inf in g reaches the same element
// alone. Apply does not allocate.
type l2oPA[T Float] struct {
	spec         Spec
	l1           float64
	units        int // 0: no network
	layers       [2]lstmLayer
	linear, bias []float64
	heads        [][]float64 // of p and a, then of b, b₁ and b₂, with the bias last
	full         bool
}

func newL2OPA[T Float](v Values) (Rule[T], error) {
	r := &l2oPA[T]{l1: v.Float("l1"), full: v.String("variant") == "full"}
	slots := []Slot{{Name: "z", FromParams: true}}
	if r.full {
		slots = append(slots, Slot{Name: "w", FromParams: true}, Slot{Name: "g"})
	}
	if w := v.Settings("weights"); len(w) > 0 {
		if err := r.read(w); err != nil {
			return nil, &HyperError{"l2o_pa", "weights", "l2o_pa: weights: " + err.Error()}
		}
	}
	for i := range 4 * r.units {
		slots = append(slots, Slot{Name: fmt.Sprintf("lstm%d", i)})
	}
	r.spec = elementWise("l2o_pa", slots...)
	if r.full {
		r.spec.Eval = "w"
	}
	return r, nil
}

// read takes the network from its named arrays.
func (r *l2oPA[T]) read(weights Settings) (err error) {
	take := func(name string, rows, cols int) []float64 {
		x, n, m, ok := numbersOf(weights[name])
		switch {
		case err != nil:
		case weights[name] == nil:
			err = fmt.Errorf("there is no %s, only %s", name, strings.Join(slices.Sorted(maps.Keys(weights)), ", "))
		case !ok:
			err = fmt.Errorf("%s is no array of numbers", name)
		case n != rows || m != cols:
			err = fmt.Errorf("%s is %d×%d, want %d×%d", name, n, m, rows, cols)
		}
		return x
	}
	_, _, h, _ := numbersOf(weights["lstm.weight_hh_l0"])
	if h > widestLSTM {
		return fmt.Errorf("lstm.weight_hh_l0 is of %d units, want %d at most", h, widestLSTM)
	}
	inputs := 2
	for i := range r.layers {
		name := func(s string) string { return fmt.Sprintf("lstm.%s_l%d", s, i) }
		l := lstmLayer{in: take(name("weight_ih"), 4*h, inputs), hidden: take(name("weight_hh"), 4*h, h), inputs: inputs}
		first, second := take(name("bias_ih"), 1, 4*h), take(name("bias_hh"), 1, 4*h)
		if err != nil {
			return err
		}
		for j := range first {
			l.bias = append(l.bias, first[j]+second[j])
		}
		r.layers[i], inputs = l, h
	}
	r.linear, r.bias = take("linear.weight", h, h), take("linear.bias", 1, h)
	heads := []string{"p", "a", "b", "b1", "b2"}
	if !r.full {
		heads = heads[:2]
	}
	for _, name := range heads {
		r.heads = append(r.heads, append(take("linear_"+name+".weight", 1, h), take("linear_"+name+".bias", 1, 1)...))
	}
	r.units = h
	return err
}

// Spec returns the description of the update rule.
func (r *l2oPA[T]) Spec() *Spec { return &r.spec }

// Prepare stores the learning rate in k.Coef.
func (r *l2oPA[T]) Prepare(_ int, k *Step) { k.Coef = append(k.Coef[:0], k.LR) }

// Apply writes the parameters after a step of the learned proximal optimizer to s.Out. The full variant needs two
// gradients, so on odd steps it only saves the gradient and outputs the second point.
func (r *l2oPA[T]) Apply(_ int, k *Step, s *Span[T]) {
	checkLen(len(s.W), len(s.G[Grad]), len(s.Out))
	for _, x := range s.Slots {
		checkLen(len(s.W), len(x))
	}
	l1 := r.l1
	if s.Tensor.Info.NoDecay {
		l1 = 0
	}
	z, state := s.Slots[0], s.Slots[1:]
	if !r.full {
		for i, g := range s.G[Grad] {
			s.Out[i] = T(r.move(float64(s.W[i]), float64(g), 0, float64(k.Coef[0]), l1, z, state, i))
		}
		return
	}
	w, g := state[0], state[1]
	if k.T%2 == 1 {
		copy(g, s.G[Grad])
		copy(s.Out, z)
		return
	}
	for i, h := range s.G[Grad] {
		w[i] = T(r.move(float64(w[i]), float64(g[i]), float64(h), float64(k.Coef[0]), l1, z, state[2:], i))
		s.Out[i] = w[i]
	}
}

// move returns w of element i after a step from w, with the gradients g there and h at z,
// which it changes.
func (r *l2oPA[T]) move(w, g, h, lr, l1 float64, z []T, state [][]T, i int) float64 {
	say := [5]float64{1, 0, 1, 0, 0}
	if r.units > 0 {
		r.choose(g, w, state, i, say[:len(r.heads)])
	}
	p, a, b, b1, b2 := say[0], say[1], say[2], say[3], say[4]
	before, step := float64(z[i]), float64(p*lr)
	y := w - float64(step*g)
	if r.full {
		y = float64(b*y) + float64((1-b)*(before-float64(step*h))) + b1
	}
	next := y
	if l1 > 0 {
		next = math.Copysign(max(math.Abs(y)-float64(step*l1), 0), y)
	}
	z[i] = T(next)
	w = next + float64(a*(next-before))
	if r.full {
		w += b2
	}
	return w
}

func sigmoid(x float64) float64 { return 1 / (1 + exp(-x)) }

// choose runs the network for element i, whose state is in slots, and overwrites say with
// what it says.
func (r *l2oPA[T]) choose(g, w float64, slots [][]T, i int, say []float64) {
	var in, out [widestLSTM]float64
	in[0], in[1] = g, w
	h := r.units
	for n := range r.layers {
		l := &r.layers[n]
		output, cell := slots[2*n*h:][:h], slots[(2*n+1)*h:][:h]
		gate := func(row int) float64 {
			sum := l.bias[row]
			for j, x := range l.in[row*l.inputs:][:l.inputs] {
				sum += float64(x * in[j])
			}
			for j, x := range l.hidden[row*h:][:h] {
				sum += float64(x * float64(output[j][i]))
			}
			return sum
		}
		for u := range h {
			c := float64(sigmoid(gate(h+u))*float64(cell[u][i])) + float64(sigmoid(gate(u))*tanh(gate(2*h+u)))
			out[u] = float64(sigmoid(gate(3*h+u)) * tanh(c))
			cell[u][i] = T(c)
		}
		for u := range h {
			output[u][i] = T(out[u])
		}
		in = out
	}
	for n, head := range r.heads {
		say[n] = head[h]
	}
	for u := range h {
		x := r.bias[u]
		for j, weight := range r.linear[u*h:][:h] {
			x += float64(weight * in[j])
		}
		x = max(0, x)
		for n, head := range r.heads {
			say[n] += float64(head[u] * x)
		}
	}
	for n, x := range say {
		say[n] = float64(2 * sigmoid(x))
	}
}
