package aggregate

import (
	"fmt"
	"math"

	"tributary/internal/base/portable"
	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "group_dro",
		Doc:     "the mean of groups of ranks, of which those with high losses gain weight from step to step",
		Paper:   "Sagawa et al., Distributionally Robust Neural Networks, ICLR 2020, arXiv:1911.08731",
		Formula: "Ranks form groups. Group g has the weight q_g, shared by mass; q_g ← q_g·exp(step_size·loss_g), divided by the sum (Sagawa et al., arXiv:1911.08731, algorithm 1). adj adds adj/√n_g to the loss of a group of n_g examples. mode: greedy gives the groups with the highest running mean losses all weight, up to alpha of the examples.",
		Notes: []string{
			"Assumes losses that can be compared, and strong regularisation: a model that fits all groups perfectly has nothing to balance. Absent groups have loss 0.",
			"By examples the default: the loss of a group is the mean by examples.",
			"Not against a rank that reports a high loss, or one with wrong labels, which gains all weight.",
			"Differs: Weighs gradients and leaves the reported losses alone; the authors' code adds adj to those too.",
		},
		By: ByExamples,
		Hypers: []optim.Hyper{
			{Name: "groups", Default: optim.List(nil), Max: 1e6, Doc: "the group of each rank, from 0; empty: each rank is one"},
			{Name: "mode", Default: "gradient", Choices: []string{"gradient", "greedy"}, Doc: "exponentiated gradient ascent, or the worst groups by their running mean losses"},
			{Name: "step_size", Default: 0.01, Max: math.Inf(1), Doc: "of the ascent"},
			{Name: "sizes", Default: optim.List(nil), Min: 1, Max: 1e15, Doc: "training examples of each group, for adj and greedy; empty: all alike"},
			{Name: "adj", Default: 0.0, Max: math.Inf(1), Doc: "added to a group's loss, divided by the root of its size"},
			{Name: "normalize_loss", Default: false, Doc: "divide losses by their sum"},
			{Name: "alpha", Default: 0.2, Min: 1e-9, Max: 1, Doc: "greedy: the part of the examples that counts"},
			{Name: "gamma", Default: 0.1, Max: 1, Doc: "greedy: how fast the running means follow"},
			{Name: "min_var_weight", Default: 0.0, Max: 1, Doc: "greedy: this part of the weight goes by size"},
		},
		New: func(v Values) (Solver, error) {
			r, err := newGroupDRO(v)
			return r, err
		},
	})
}

// groupDRO gives group g the weight q_g and shares it among its contributions by
// mass. The state has q, or for greedy the running mean losses and which ranks have one.
type groupDRO struct {
	spec   Spec
	v      Values
	groups []int
	sizes  []float64
}

func newGroupDRO(v Values) (*groupDRO, error) {
	list, err := v.byRank("group_dro", "groups")
	if err != nil {
		return nil, err
	}
	r := &groupDRO{v: v, groups: make([]int, v.Ranks)}
	count := 0
	for rank := range r.groups {
		if r.groups[rank] = rank; len(list) > 0 {
			if g := list[rank]; g != math.Trunc(g) || int(g) >= v.Ranks {
				return nil, &optim.HyperError{Rule: "group_dro", Name: "groups", Text: fmt.Sprintf("group_dro: groups: want numbers from 0, below the number of ranks, got %v", g)}
			}
			r.groups[rank] = int(list[rank])
		}
		count = max(count, r.groups[rank]+1)
	}
	if r.sizes = v.List("sizes"); len(r.sizes) == 0 {
		r.sizes = make([]float64, count)
		for g := range r.sizes {
			r.sizes[g] = 1
		}
	}
	if len(r.sizes) != count {
		return nil, &optim.HyperError{Rule: "group_dro", Name: "sizes", Text: fmt.Sprintf("group_dro: sizes has %d numbers, there are %d groups", len(r.sizes), count)}
	}
	r.spec = Spec{Name: "group_dro", NeedsLoss: true, By: v.By, State: count, Once: true}
	if v.String("mode") == "greedy" {
		r.spec.State = 2 * count
	}
	return r, nil
}

// Spec returns the description of the aggregation rule.
func (r *groupDRO) Spec() *Spec { return &r.spec }

// Solve weights the groups of ranks by their mean losses, favoring high losses, and divides each group's weight among
// its contributions by mass.
func (r *groupDRO) Solve(k *Step) {
	losses, mass := make([]float64, len(r.sizes)), make([]float64, len(r.sizes))
	for i := range k.M {
		mass[r.groups[k.Rows[i].Rank]] += k.Mass[i]
	}
	if k.Idle = !(solve.Sum(mass) > 0); k.Idle {
		return
	}
	for i := range k.M {
		if g := r.groups[k.Rows[i].Rank]; mass[g] > 0 {
			losses[g] += float64(k.Mass[i] / mass[g] * k.Rows[i].Loss)
		}
	}
	q := r.ascend
	if r.v.String("mode") == "greedy" {
		q = r.greedy
	}
	for i, weights := 0, q(k, losses, mass); i < k.M; i++ {
		if g := r.groups[k.Rows[i].Rank]; mass[g] > 0 {
			k.Weights[i] = weights[g] * k.Mass[i] / mass[g]
		}
	}
}

// ascend is q ← q·exp(step_size·loss), divided by the sum. Groups that are absent have
// loss 0.
func (r *groupDRO) ascend(k *Step, losses, _ []float64) []float64 {
	q := k.Next
	if solve.Sum(k.State) == 0 {
		for g := range q {
			q[g] = 1 / float64(len(q))
		}
	}
	top := math.Inf(-1)
	for g := range losses {
		losses[g] += r.v.Float("adj") / math.Sqrt(r.sizes[g])
	}
	if sum := solve.Sum(losses); r.v.Bool("normalize_loss") && sum != 0 {
		for g := range losses {
			losses[g] /= sum
		}
	}
	for _, l := range losses {
		top = max(top, l)
	}
	sum := 0.0
	next := make([]float64, len(q))
	for g, l := range losses {
		next[g] = float64(q[g] * portable.Exp(float64(r.v.Float("step_size")*(l-top))))
		sum += next[g]
	}
	if sum > 0 {
		for g := range q {
			q[g] = next[g] / sum
		}
	}
	return q
}

// greedy gives the groups with the highest running mean losses their part of the
// examples over alpha, as long as these come to no more than alpha; the next one
// takes the rest.
func (r *groupDRO) greedy(k *Step, losses, mass []float64) []float64 {
	n := len(losses)
	mean, known, by := k.Next[:n], k.Next[n:], make([]float64, n)
	for g, l := range losses {
		switch {
		case known[g] == 0:
			mean[g] = l
		case mass[g] > 0:
			gamma := r.v.Float("gamma")
			mean[g] = float64(mean[g]*(1-gamma)) + float64(gamma*l)
		}
		if mass[g] > 0 {
			known[g] = 1
		}
		by[g] = -(mean[g] + r.v.Float("adj")/math.Sqrt(r.sizes[g]))
	}
	alpha, least := r.v.Float("alpha"), r.v.Float("min_var_weight")
	q, all, sum, left, full := make([]float64, n), solve.Sum(r.sizes), 0.0, 1.0, false
	for _, g := range order(by) {
		part := r.sizes[g] / all
		if sum += part; sum <= alpha {
			q[g] = part / alpha
			left -= q[g]
		} else if !full {
			q[g], full = left, true
		}
		q[g] = float64(part*least) + float64(q[g]*(1-least))
	}
	return q
}
