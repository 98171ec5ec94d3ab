package optim

import (
	"fmt"
	"math"
	"slices"

	"tributary/internal/base/vec"
)

func init() {
	Register(Def{
		Name:  "sam",
		Doc:   "any optimizer, with gradients taken where the loss is worst nearby, to find flat minima",
		Paper: "Foret et al., ICLR 2021, arXiv:2010.01412; google-research/sam sam_jax/training_utils/flax_training.py",
		Formula: `Workers push twice per step, of the same batch:

    phase 0: g at w; ŵ = w + ρ·g/‖g‖ is handed out   (g = 0: ŵ = w)
    phase 1: g at ŵ; the base optimizer takes its step with it, from w

where the norm runs over the whole model, without an epsilon, and both gradients are means over the workers. The decay of the base optimizer acts in its step alone: a penalty that the perturbation is to see belongs to the loss. Slots, scalars and the point of evaluation are those of the base optimizer. Pass 0 of phase 0 adds up the squares of g.`,
		Differs: []string{
			"By default (sync_perturbation) the mean gradient of all ranks perturbs, and a step takes two pushes of the same batch. In the paper every worker perturbs by its own gradient; that is sync_perturbation: false, which takes one push.",
			"There is no ε beside the norm; a gradient of 0 perturbs nothing. Ports add 10⁻¹².",
			"Decay of the base optimizer acts in its step alone. In the authors' code the L2 term is part of the loss, so that both gradients see it.",
			"With only and the objective cdan it is SDAT (Rangwani et al., ICML 2022, arXiv:2206.08213). Groups may have their own base optimizers and rates; the perturbation is one for all.",
			"Base is any optimizer of one push that asks for the same at every step.",
		},
		Hypers: []Hyper{
			number("rho", 0.05, 0, inf, "distance of the perturbation"),
			settings("rho_schedule", "how rho changes from update to update, as optimizer.schedule says it of the learning rate; lengths are in updates and have to be named"),
			flag("normalize", true, "move by rho along the gradient, whatever its length; else by rho times the gradient, which needs no sum over the model"),
			{Name: "only", Default: Patterns{}, Doc: "tensors that are perturbed, and that the norm runs over; none means all"},
			word("base", "sgd", nil, "name of the optimizer that takes the step; any of one phase that needs the same roles at every step"),
			settings("base_hyper", "hyper-parameters of that optimizer, which has the learning rate"),
			flag("sync_perturbation", true, "perturb by the mean gradient, with two pushes; else every worker by its own gradient, with one"),
		},
		New32: newSAM[float32],
		New64: newSAM[float64],
		LR: func(v Values) (float64, error) {
			d, inner, err := baseOf("sam", v)
			if err != nil {
				return 0, err
			}
			return d.BaseLR(inner)
		},
	})
}

// sam is SAM over a base rule, by the formula above.
//
// Unnormalised, ŵ = w + ρ·g, and phase 0 has one pass (USAM: Andriushchenko and
// Flammarion, ICML 2022, equation 3, arXiv:2206.06232). ρ may follow a schedule.
//
// With several workers the paper perturbs on each by its own gradient. That is
// [perturbed], which takes no phase of its own.
//
// A NaN or Inf in the g of phase 0 makes NaN of all of ŵ. Apply does not
// allocate.
//
// Foret, Kleiner, Mobahi and Neyshabur, "Sharpness-Aware Minimization for
// Efficiently Improving Generalization", ICLR 2021, Algorithm 1 and equation 2,
// arXiv:2010.01412.
type sam[T Float] struct {
	near Perturbation
	only Patterns
	base Rule[T]
	spec Spec
}

// perturbed is a base rule whose gradients workers take beside the parameters, each
// at a point of its own.
type perturbed[T Float] struct {
	Rule[T]
	spec Spec
}

func newSAM[T Float](v Values) (Rule[T], error) {
	if _, _, err := baseOf("sam", v); err != nil {
		return nil, err
	}
	name := v.String("base")
	base, err := New[T](name, v.Settings("base_hyper"))
	if err != nil {
		return nil, within("sam", "base_hyper", err)
	}
	spec := *base.Spec()
	if len(spec.Phases) > 1 || spec.Optional != nil || spec.Perturb != nil || spec.Compete != (Competition{}) {
		return nil, &HyperError{"sam", "base", fmt.Sprintf("sam: base: %s does not push the same once per step, which a base optimizer must", name)}
	}
	spec.Name = "sam"
	near, err := samPoint(v)
	if err != nil {
		return nil, err
	}
	only := v["only"].(Patterns)
	if !v.Bool("sync_perturbation") {
		if len(only) > 0 {
			return nil, &HyperError{"sam", "only", "sam: only needs sync_perturbation: true"}
		}
		spec.Perturb = &near
		return &perturbed[T]{base, spec}, nil
	}
	return samOver(base, near, only), nil
}

// samOver puts the phase of the perturbation before that of base.
func samOver[T Float](base Rule[T], near Perturbation, only Patterns) *sam[T] {
	spec := *base.Spec()
	spec.Name, spec.Runs, spec.Probes = "sam", false, true
	first := Phase{Needs: []Role{Grad}, Passes: []Pass{{Reduce: []Reduction{{Name: "norm", Op: Sum, Over: Model}}}, {}}}
	if near.Raw {
		first.Passes = []Pass{{}}
	}
	spec.Phases = []Phase{first, spec.Phases[0]}
	return &sam[T]{near, only, base, spec}
}

// over is [Groups] for SAM: one perturbation, and the base rules in groups.
func (r *sam[T]) over(rules []GroupRule[T]) (Rule[T], error) {
	bases := slices.Clone(rules)
	for i := range bases {
		other, ok := bases[i].Rule.(*sam[T])
		if !ok || other.near.Text != r.near.Text || !slices.Equal(other.only, r.only) {
			return nil, errPhases(&r.spec)
		}
		bases[i].Rule = other.base
	}
	base, err := Groups(bases)
	if err != nil {
		return nil, err
	}
	return samOver(base, r.near, r.only), nil
}

// samPoint is where the second gradient is taken.
func samPoint(v Values) (near Perturbation, err error) {
	rho, schedule := v.Float("rho"), ScheduleSpec{}
	if s := v.Settings("rho_schedule"); len(s) > 0 {
		if schedule, err = scheduleOf(s); err != nil {
			return near, within("sam", "rho_schedule", err)
		}
	}
	near.Raw = !v.Bool("normalize")
	if near.Rho, err = schedule.alone(rho); err != nil {
		return near, within("sam", "rho_schedule", err)
	}
	near.Text = fmt.Sprintf("the parameters + %v·grad/‖grad‖", rho)
	if near.Raw {
		near.Text = fmt.Sprintf("the parameters + %v·grad", rho)
	}
	if len(v.Settings("rho_schedule")) > 0 {
		near.Text += ", its factor by a schedule: " + schedule.Describe()
	}
	return near, nil
}

// Spec returns the description of the update rule.
func (r *sam[T]) Spec() *Spec { return &r.spec }

// Prepare stores the scale of SAM's ascent step in k.Coef in phase 0, and runs the base rule's Prepare in phase 1.
func (r *sam[T]) Prepare(pass int, k *Step) {
	switch {
	case k.Phase == 1:
		r.base.Prepare(pass, k)
	case r.near.Raw:
		k.Coef = append(k.Coef[:0], r.near.Rho(k.T))
	case pass == 1:
		k.Coef = append(k.Coef[:0], perNorm(r.near.Rho(k.T), math.Sqrt(k.Reduced[0][0][0])))
	}
}

// PrepareTensor runs the base rule's PrepareTensor in phase 1, and does nothing in phase 0.
func (r *sam[T]) PrepareTensor(pass int, k *Step, ts *TensorState) {
	if k.Phase == 1 {
		PrepareTensor(r.base, pass, k, ts)
	}
}

// Apply moves the selected tensors up the gradient in phase 0, after a pass that sums the gradient's norm if the move
// is normalized. In phase 1 it runs the base rule.
func (r *sam[T]) Apply(pass int, k *Step, s *Span[T]) {
	if k.Phase == 1 {
		r.base.Apply(pass, k, s)
		return
	}
	n := len(s.W)
	checkLen(n, len(s.G[Grad]))
	sums := pass == 0 && !r.near.Raw
	if len(r.only) > 0 && !r.only.Match(s.Tensor.Info.Name) {
		if !sums {
			copy(s.Out, s.W)
		}
		return
	}
	if sums {
		s.Sums[0][0] += vec.Dot(s.G[Grad], s.G[Grad])
		return
	}
	checkLen(n, len(s.Out))
	vec.AddScaled(s.Out, s.W, finite[T](k.Coef[0]), s.G[Grad])
}

// Spec returns the description of the update rule.
func (r *perturbed[T]) Spec() *Spec { return &r.spec }

// PrepareTensor runs the wrapped rule's PrepareTensor, if it has one.
func (r *perturbed[T]) PrepareTensor(pass int, k *Step, ts *TensorState) {
	PrepareTensor(r.Rule, pass, k, ts)
}
