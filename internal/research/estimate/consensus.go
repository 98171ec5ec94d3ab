package estimate

import (
	"math"

	"tributary/layout"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:  "consensus",
		Doc:   "steps towards the better ones of random points, which need not be near",
		Paper: "Riedl, Klock, Geldhauser and Fornasier, Gradient is All You Need?, 2023, arXiv:2306.09778; Carrillo, Jin, Li and Zhu, A consensus-based global optimization method, ESAIM: COCV 2021, arXiv:1909.09249; KonstantinRiedl/CBOGlobalConvergenceAnalysis, PdIPS/CBXpy",
		Formula: `Particles x_i with losses f_i have the consensus

    c = Σ w_i·x_i/Σ w_i   with w_i = exp(−alpha·f_i)

and x − c is the estimate: with sgd and rate 1 the parameters become the consensus. By default (hopping) the particles are x + sigma·z, drawn again in each step; sigma is multiplied by decay every decay_every steps.

With batch above 0 they stay, as a state of the rank, and move. In each step they are cut at random into groups of batch particles; with a group's consensus c and D = x_i − c, its particles, or with everybody: true all, go to

    x_i − lambda·dt·D + sigma·sqrt(dt)·S·z   with S = |D| for each parameter or, if isotropic, its length

If c stands still, all get sigma·sqrt(dt)·z more. cooling divides sigma by log2(e + 2) and doubles alpha e times after e epochs; reduction removes particles that have come close to each other.`,
		Notes: []string{
			"The aggregation rule consensus joins the ranks: its weights make one consensus of all their particles.",
			"The loss that is reported is the soft minimum −ln(mean of exp(−alpha·f))/alpha.",
			"For small sigma a hop is, on average, a gradient step of rate sigma²·alpha.",
			"S is of D before the drift, as in the paper; the published MATLAB code takes it after.",
		},
		Hypers: append(drawn("particles", 16, "random points of each rank"),
			number("alpha", 50, 0, 1e15, "how much the better ones weigh"), number("sigma", 0.05, 0, inf, "how far they are away"),
			optim.Hyper{Name: "decay_every", Default: 0, Min: 0, Max: 1 << 30, Doc: "steps between two decays of sigma; 0: none"}, number("decay", 0.98, 0, 1, "its factor"),
			optim.Hyper{Name: "batch", Default: 0, Min: 0, Max: MaxVectors, Doc: "particles of a group that stays from step to step; 0: they are drawn again"},
			optim.Hyper{Name: "everybody", Default: false, Doc: "move all particles for each group, not only its own"}, optim.Hyper{Name: "isotropic", Default: false, Doc: "noise by the distance, the same for all parameters"},
			number("lambda", 1, 0, inf, "drift towards the consensus"), number("dt", 0.1, 0, inf, "length of a step in time"),
			optim.Hyper{Name: "cooling", Default: false, Doc: "less noise and more weight for the best with every epoch"}, optim.Hyper{Name: "reduction", Default: false, Doc: "remove particles as they come close"},
			optim.Hyper{Name: "correction", Default: "none", Choices: []string{"none", "heaviside", "smooth"}, Doc: "let only particles drift that are worse than the consensus"}),
		New: func(v optim.Values) (Method, error) {
			s := swarm{n: v.Int("particles"), batch: v.Int("batch"), alpha: v.Float("alpha"), sigma: v.Float("sigma"), every: uint64(v.Int("decay_every")), decay: v.Float("decay"),
				all: v.Bool("everybody"), isotropic: v.Bool("isotropic"), lambda: v.Float("lambda"), dt: v.Float("dt"), cooling: v.Bool("cooling"), reduction: v.Bool("reduction"), correction: v.String("correction")}
			m := Method{Join: "consensus", JoinHyper: map[string]any{"alpha": s.alpha}, Kind: kindOf(v), Losses: func(int, int) int { return s.n }}
			switch {
			case s.batch == 0:
				m.Weigh, m.Vectors = s.hop, s.n
			case s.n%s.batch != 0:
				return m, &optim.HyperError{Rule: "consensus", Name: "batch", Text: "batch: want a divisor of particles"}
			default:
				m.Move = s.move
				m.State = func(tensors []layout.Tensor) int { return swarmHead + (1+s.n)*total(tensors) }
			}
			return m, nil
		},
	})
}

// swarm are the settings of a consensus.
type swarm struct {
	n, batch                           int
	alpha, sigma, lambda, dt, decay    float64
	every                              uint64
	all, isotropic, cooling, reduction bool
	correction                         string
}

// Weights returns the weights exp(−alpha·loss), normalised to sum to 1, and the soft minimum of the losses. A loss that
// is not finite gets the weight 0. If no loss is finite, all weights are 0.
func Weights(losses []float64, alpha float64) (w []float64, soft float64) {
	w = make([]float64, len(losses))
	least := inf
	for _, l := range losses {
		least = min(least, worst(l))
	}
	if math.IsInf(least, 1) {
		return w, inf
	}
	sum := 0.0
	for i, l := range losses {
		if finite(l) {
			w[i] = math.Exp(-alpha * (l - least))
			sum += w[i]
		}
	}
	for i := range w {
		w[i] /= sum
	}
	if alpha == 0 {
		return w, mean(losses)
	}
	return w, least - math.Log(sum/float64(len(w)))/alpha
}

func (s *swarm) hop(a LossSurface, k *Step) (w []float64, loss float64) {
	sigma := s.sigma
	if s.every > 0 {
		sigma *= math.Pow(s.decay, float64((k.Update-1)/s.every))
	}
	losses := make([]float64, s.n)
	for i := range losses {
		losses[i] = a.Loss(i, sigma)
	}
	w, loss = Weights(losses, s.alpha)
	for i := range w {
		w[i] *= -sigma
	}
	return w, loss
}
