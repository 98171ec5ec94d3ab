package optim

func init() {
	Register(Def{
		Name:  "delayed_nesterov",
		Doc:   "Nesterov's momentum for updates that come one at a time: the momentum moves once in a period",
		Paper: "Liu et al., Asynchronous Local-SGD Training for Language Modeling, 2024, arXiv:2401.09135, Algorithm 3",
		Formula: `With momentum β, period N and activation c it does, for every element,

    Δ ← Δ + g
    m ← β·m + Δ/N,  Δ ← 0,  a = 1 − c·N + c     (at every N-th update; else a = c)
    w ← w − lr·(a·β·m + g/N)`,
		Differs: []string{"It multiplies by 1/N, rounded once, in place of dividing by N."},
		Hypers: []Hyper{
			rate(0.7),
			number("momentum", 0.9, 0, Below1, "decay rate of the momentum buffer"),
			count("period", 4, 1, 1<<20, "updates between two changes of the momentum: the number of workers"),
			number("activation", 0, 0, 1, "share of the momentum that each of the other updates applies; at most 1/period"),
		},
		New32: newDelayedNesterov[float32],
		New64: newDelayedNesterov[float64],
	})
}

// delayedNesterov is the formula above. With a period of 1 it is sgd with nesterov. Out may be W.
type delayedNesterov[T Float] struct {
	spec                 Spec
	momentum, activation float64
	period               uint64
}

func newDelayedNesterov[T Float](v Values) (Rule[T], error) {
	r := &delayedNesterov[T]{elementWise("delayed_nesterov", Slot{Name: "m"}, Slot{Name: "delta"}), v.Float("momentum"), v.Float("activation"), uint64(v.Int("period"))}
	if r.activation > 1/float64(r.period) {
		return nil, &HyperError{"delayed_nesterov", "activation", "delayed_nesterov: activation must be at most 1/period"}
	}
	return r, nil
}

// Spec returns the description of the update rule.
func (r *delayedNesterov[T]) Spec() *Spec { return &r.spec }

// Prepare stores the learning rate and the weight of the momentum in k.Coef. That weight changes in the last step of
// each period.
func (r *delayedNesterov[T]) Prepare(_ int, k *Step) {
	a := r.activation
	if k.T%r.period == 0 {
		a += 1 - float64(a*float64(r.period))
	}
	k.Coef = append(k.Coef[:0], k.LR, float64(a*r.momentum))
}

// Apply accumulates the gradient, folds the accumulated mean into the momentum once per period, and writes the
// parameters after a step along gradient and momentum to s.Out.
func (r *delayedNesterov[T]) Apply(_ int, k *Step, s *Span[T]) {
	m, delta := s.Slots[0], s.Slots[1]
	checkLen(len(s.W), len(s.Out), len(s.G[Grad]), len(m), len(delta))
	lr, ahead, beta, part, moves := T(k.Coef[0]), T(k.Coef[1]), T(r.momentum), T(1/float64(r.period)), k.T%r.period == 0
	for i, g := range s.G[Grad] {
		if delta[i] += g; moves {
			m[i], delta[i] = T(beta*m[i])+T(part*delta[i]), 0
		}
		s.Out[i] = s.W[i] - T(lr*(T(ahead*m[i])+T(part*g)))
	}
}
