package optim

import (
	"fmt"
	"math"
	"strings"

	"tributary/internal/base/rng"
	"tributary/layout"
)

func init() {
	Register(Def{
		Name:  "coto",
		Doc:   "any optimizer for low-rank adapters, of which some rest in the first updates, so that all layers learn",
		Paper: "Zhuang et al., ICML 2025, arXiv:2506.05713; zwebzone/coto README.md",
		Formula: `Update t trains each pair of adapters (model.adapters) with the probability

    p = min(1, initial_p + (1 − initial_p)·(t − 1)/over)

and again from the draw if none were trained. A pair that rests adds nothing to its weight, and neither its parameters nor its slots change. All others, and tensors that are no adapters, take the step of the base optimizer. What is evaluated and served has all adapters.`,
		Differs: []string{
			"The optimizer does not know how long the job is: over stands for three quarters of its updates.",
			"Each weight's pair is drawn by itself. In the reference those of one layer can rest together.",
			"Adapters are known by their names, with .lora_a or .lora_b (any case) in them. A model without any takes the base optimizer's steps, with a warning.",
			"Clipping by a norm counts the gradients of pairs that rest.",
			"A job that begins with trained adapters rests none of them at the first gradient.",
		},
		Hypers: []Hyper{
			number("initial_p", 0.1, 1e-3, 1, "probability that a pair is trained in the first update"),
			number("over", 1000, 1, inf, "updates until all are trained"),
			number("seed", 0, 0, 1<<53, "of the draws"),
			word("base", "adamw", nil, "name of the optimizer that takes the steps; any with one push per update that is evaluated at its parameters"),
			settings("base_hyper", "hyper-parameters of that optimizer, which has the learning rate"),
		},
		New32: newCoTo[float32],
		New64: newCoTo[float64],
		LR: func(v Values) (float64, error) {
			d, inner, err := baseOf("coto", v)
			if err != nil {
				return 0, err
			}
			return d.BaseLR(inner)
		},
	})
}

// coto is CoTo over a base rule, by the formula above.
//
// The parameters that workers get have B = 0 in pairs that rest: B·A is 0 then. The slot w
// has all of them. Redrawing until some pair is trained takes one number per pair, the first
// draw that trains it: the least of all is the draw that counts. Pass 0 finds it for this
// update and for the next, whose parameters this one hands out.
//
// Apply allocates nothing. A NaN or Inf in the gradient of a pair that rests has no effect.
type coto[T Float] struct {
	base          Rule[T]
	initial, over float64
	key           rng.Key
	spec          Spec
	w             int // position of the slot
}

func newCoTo[T Float](v Values) (Rule[T], error) {
	if _, _, err := baseOf("coto", v); err != nil {
		return nil, err
	}
	name := v.String("base")
	base, err := New[T](name, v.Settings("base_hyper"))
	if err != nil {
		return nil, within("coto", "base_hyper", err)
	}
	in := base.Spec()
	if len(in.Phases) > 1 || in.Eval != "" || in.Beside != "" {
		return nil, &HyperError{"coto", "base", fmt.Sprintf("coto: base: %s pushes twice per update or has a point of its own, which a base optimizer must not", name)}
	}
	r := &coto[T]{base: base, initial: v.Float("initial_p"), over: v.Float("over"), key: rng.New(uint64(v.Float("seed")), "coto"), spec: *in, w: len(in.Slots)}
	r.spec.Name, r.spec.Eval, r.spec.Runs = "coto", "w", false
	r.spec.Slots = append(in.Slots[:len(in.Slots):len(in.Slots)], Slot{Name: "w", FromParams: true})
	r.spec.Idle = func(tensors []layout.Tensor) string {
		for i := range tensors {
			if _, _, ok := adapterPair(tensors[i].Name); ok {
				return ""
			}
		}
		return fmt.Sprintf("coto finds no adapters (tensors with .lora_a or .lora_b in their names) and trains as %s does: set model.adapters, or optimizer.rule=%[1]s", name)
	}
	draws := Pass{Reduce: []Reduction{{Name: "draws", Op: Max, Over: Model, Width: 2}}}
	r.spec.Phases = []Phase{{Needs: in.Phases[0].Needs, Passes: append([]Pass{draws}, in.Phases[0].Passes...)}}
	return r, nil
}

// Spec returns the description of the update rule.
func (r *coto[T]) Spec() *Spec { return &r.spec }

// adapterPair returns the name prefix that the two tensors of a LoRA adapter share, and whether tensor is the one that
// starts at 0. ok is false for other tensors.
func adapterPair(tensor string) (pair string, zero, ok bool) {
	const mark = ".lora_"
	at := strings.Index(tensor, mark)
	if at < 0 || at+len(mark) == len(tensor) {
		return "", false, false
	}
	which := tensor[at+len(mark)] | 0x20 // in lower case
	return tensor[:at], which == 'b', which == 'a' || which == 'b'
}

// probability is p at update t.
func (r *coto[T]) probability(t uint64) float64 {
	return min(1, r.initial+float64((1-r.initial)*(float64(t-1)/r.over)))
}

// firstTrained is the number of the first draw u that is at most p, from 0.
func firstTrained(p float64, u func(draw uint64) float64) float64 {
	draw := uint64(0)
	for u(draw) > p {
		draw++
	}
	return float64(draw)
}

// first is the draw that first trains a pair at update t.
func (r *coto[T]) first(pair string, t uint64) float64 {
	k := r.key.With(t).WithString(pair)
	return firstTrained(r.probability(t), k.Float64)
}

// rests reports whether a tensor rests at this update or, with ahead 1, at the next.
func (r *coto[T]) rests(k *Step, tensor string, ahead int) bool {
	pair, _, ok := adapterPair(tensor)
	return ok && r.first(pair, k.T+uint64(ahead)) > -k.Reduced[0][0][ahead]
}

// Prepare runs the base rule's Prepare for the passes after pass 0, which belongs to CoTo itself.
func (r *coto[T]) Prepare(pass int, k *Step) {
	if pass == 0 {
		return
	}
	all := k.Reduced
	k.Reduced = all[1:]
	r.base.Prepare(pass-1, k)
	k.Reduced = all
}

// PrepareTensor runs the base rule's PrepareTensor for the passes after pass 0, unless the tensor belongs to an adapter
// that is inactive in this step.
func (r *coto[T]) PrepareTensor(pass int, k *Step, ts *TensorState) {
	if pass == 0 || r.rests(k, ts.Info.Name, 0) {
		return
	}
	model, tensor := k.Reduced, ts.Reduced
	k.Reduced, ts.Reduced = model[1:], tensor[1:]
	PrepareTensor(r.base, pass-1, k, ts)
	k.Reduced, ts.Reduced = model, tensor
}

// Apply collects the adapters' random draws in pass 0, and in later passes runs the base rule on the stored weights of
// the active tensors. The last pass copies those weights to s.Out, or writes zeros to switch off an adapter for the
// next step.
func (r *coto[T]) Apply(pass int, k *Step, s *Span[T]) {
	name := s.Tensor.Info.Name
	pair, zero, ok := adapterPair(name)
	if pass == 0 {
		if ok {
			for ahead := range s.Sums[0] {
				s.Sums[0][ahead] = math.Max(s.Sums[0][ahead], -r.first(pair, k.T+uint64(ahead)))
			}
		}
		return
	}
	w, out := s.Slots[r.w], s.Out
	checkLen(len(s.W), len(w))
	if !r.rests(k, name, 0) {
		handed, model, tensor := s.W, k.Reduced, s.Tensor.Reduced
		k.Reduced, s.Tensor.Reduced = model[1:], tensor[1:]
		s.W, s.Out = w, w
		r.base.Apply(pass-1, k, s)
		s.W, s.Out = handed, out
		k.Reduced, s.Tensor.Reduced = model, tensor
	}
	if pass < len(r.spec.Phases[0].Passes)-1 {
		return
	}
	checkLen(len(w), len(out))
	if zero && r.rests(k, name, 1) {
		clear(out)
		return
	}
	copy(out, w)
}
