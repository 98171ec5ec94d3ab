package faults

import (
	"errors"
	"math"

	"tributary/internal/base/rng"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/round"
	"tributary/optim"
)

// allPasses names an aggregation rule for tests only, which uses every feature that package aggregate offers to rules.
const allPasses = "all-passes"

func init() {
	aggregate.Register(aggregate.Def{Name: allPasses, Doc: "for the fault simulation; it combines nothing sensibly", By: aggregate.ByExamples, Hidden: true,
		New32: func(aggregate.Values) (aggregate.Rule[float32], error) { return allPassesRule{}, nil },
		New64: func(aggregate.Values) (aggregate.Rule[float64], error) { return nil, errors.ErrUnsupported }})
}

// drawAggregation chooses the plan's aggregation rule at random; at least half of the plans keep the default, the mean.
// It uses a separate random number generator, so that it does not change what a seed gives for the rest of the plan.
func (p *Plan) drawAggregation() {
	d := &dice{key: rng.New(p.Seed, "aggregation")}
	if p.Closing.Who == round.Each || p.Sparse || d.chance(0.5) {
		return
	}
	names := aggregate.Names()
	c := aggregate.Config{Rule: names[d.pick(0, len(names)-1)]}
	if d.chance(0.4) {
		c.Rule = allPasses
	}
	if d.chance(0.35) {
		c.Clip = 0.5
	}
	agg, err := aggregate.New[float32](c, p.Ranks)
	if err != nil {
		return // The rule needs more ranks.
	}
	rule, err := optim.New[float32](p.Rule, p.hyper())
	spec := agg.Spec()
	if err != nil || len(spec.Slots) > 0 && (len(rule.Spec().Phases) > 1 || len(rule.Spec().AllRoles()) > 1) {
		return
	}
	p.Aggregate = c
	if !spec.Streams() {
		p.Closing.Sums, p.Pinned = true, p.Staleness > 0
	}
}

// allPassesRule makes two reduction passes over the gradients, and the second uses coefficients computed from the
// first. Its state is a vector for each rank, one shared vector, and two numbers. All of these affect every parameter,
// so that one wrong value anywhere changes the result.
type allPassesRule struct{}

var allPassesSpec = aggregate.Spec{Name: allPasses, By: aggregate.ByExamples,
	Passes: []aggregate.Pass{{Sums: aggregate.Distances}, {Sums: aggregate.Own, Width: 2}},
	Slots:  []aggregate.Slot{{Name: "last", ByRank: true, Summed: true}, {Name: "sum"}},
	State:  2, Coef: func(rows int) int { return rows + 1 }, Draws: true, Combines: true}

func (allPassesRule) Spec() *aggregate.Spec { return &allPassesSpec }

func (allPassesRule) Solve(k *aggregate.Step) {
	within := func(x float64) float64 { return x / (1 + math.Abs(x)) }
	distances := aggregate.Triangle(k.Sums[0])
	for i := range k.Rows {
		k.Coef[i] = within(distances.At(i, len(k.Rows)))
	}
	if len(k.Sums) == 1 {
		return
	}
	total := 0.0
	for i := range k.M {
		k.Weights[i] = (1 + k.Coef[i]) * k.Mass[i]
		total += k.Weights[i]
	}
	for i := range k.M {
		k.Weights[i] /= total
	}
	k.Coef[len(k.Rows)] = within(k.Sums[1][0]) + within(k.State[0])
	k.Next[0], k.Next[1] = within(k.Sums[1][1]), k.State[1]+1
}

func (allPassesRule) Sum(_ int, k *aggregate.Step, s *aggregate.Span[float32], sums []float64) {
	for i, row := range s.Rows {
		for j, x := range row {
			sums[0] += float64(k.Coef[i] * float64(x))
			sums[1] += float64(x * s.Slots[1][0][j])
		}
	}
}

func (allPassesRule) Combine(k *aggregate.Step, s *aggregate.Span[float32]) {
	for j := range s.Out {
		sum := float64(0.01 * float64(s.Draws[j]*k.Coef[len(k.Rows)]))
		for i, row := range s.Rows {
			sum += float64(k.Weights[i] * float64(row[j]))
		}
		if s.Out[j] = float32(sum); s.Slots == nil {
			continue
		}
		s.Out[j] += float32(0.1 * s.Slots[1][0][j])
		s.Next[1][0][j] = float32(0.5*s.Slots[1][0][j]) + float32(0.5*s.Out[j])
		for i, m := range k.Rows {
			s.Next[0][m.Rank][j] = float32(0.5*s.Slots[0][m.Rank][j]) + float32(0.5*s.Rows[i][j])
		}
	}
}
