package propose

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat"

	"tributary/tape"
)

// Population is a set of points (individuals) in the box [Low, High] that minimise F. Update rules written in [Tokens]
// move them.
type Population struct {
	F         Function
	Low, High float64
	Periodic  bool // points that leave the box wrap around instead of stopping at its border
	Budget    int  // total number of function evaluations allowed

	X, Move, Own, Best, Worst tape.Value
	Cost, OwnCost             tape.Value
	BestCost, WorstCost       float64
	Evaluations, Stagnation   int
	improved                  float64 // 1 if the last Apply found a better point
}

// Start initializes the population with the rows of x and evaluates them. All later values use the tape of x.
func (p *Population) Start(x tape.Value) {
	p.X, p.Own, p.OwnCost, p.BestCost, p.WorstCost = x, x, x.Tape().Number(math.MaxFloat64), math.Inf(1), math.Inf(-1)
	p.moveTo(x)
}

func (p *Population) moveTo(x tape.Value) {
	p.X, p.Move, p.Cost = x, x.Sub(p.X), p.F(x)
	better, cost := p.OwnCost.Sub(p.Cost).Step(0), p.Cost.Data()
	choose := func(now, before tape.Value) tape.Value { return now.Mul(better).Add(before.Mul(better.Neg().Plus(1))) }
	p.Own, p.OwnCost = choose(x, p.Own), choose(p.Cost, p.OwnCost)
	p.Evaluations, p.Stagnation = p.Evaluations+len(cost), p.Stagnation+1
	if i := floats.MinIdx(cost); cost[i] < p.BestCost {
		p.Best, p.BestCost, p.Stagnation, p.improved = x.Gather([]int{i}), cost[i], 0, 1
	}
	if i := floats.MaxIdx(cost); cost[i] > p.WorstCost {
		p.Worst, p.WorstCost = x.Gather([]int{i}), cost[i]
	}
}

// Apply moves every individual by the update rule, a list of tokens in prefix order, and repeats that the given number
// of times. numbers holds one constant per token. For each token randx, random is called to draw a partner for every
// individual.
func (p *Population) Apply(rule []string, numbers []float64, times int, random func() []int) {
	p.improved = 0
	for range times {
		x := p.X.Add(p.value(rule, numbers, new(int), random))
		for i, v := range x.Data() {
			if width := p.High - p.Low; p.Periodic {
				v = p.Low + (v - p.High) - width*math.Floor((v-p.High)/width)
			}
			x.Data()[i] = min(max(v, p.Low), p.High)
		}
		p.moveTo(x)
	}
}

// value evaluates the subtree of rule that starts at token *at, and advances *at past it.
func (p *Population) value(rule []string, numbers []float64, at *int, random func() []int) tape.Value {
	token, number := rule[*at], numbers[*at]
	next := func() tape.Value { return p.value(rule, numbers, at, random) }
	switch *at++; token {
	case "+":
		return next().Add(next())
	case "*":
		return next().Mul(next())
	case "-":
		return next().Neg()
	case "C-1":
		return p.X.Tape().Number(number / 10)
	case "C0":
		return p.X.Tape().Number(number)
	case "randx":
		return p.X.Gather(random())
	}
	return map[string]tape.Value{"x": p.X, "gb": p.Best, "gw": p.Worst, "dx": p.Move, "pb": p.Own}[token]
}

// Features returns nine statistics of the population, from which a rule generator chooses the next update rule.
func (p *Population) Features() []float64 {
	cost, span := p.Cost.Data(), p.WorstCost-p.BestCost
	distance := func(to tape.Value) float64 {
		d := p.X.Sub(to)
		return d.Mul(d).SumRows().Sqrt().Mean().Float() / (math.Sqrt(float64(d.Cols())) * (p.High - p.Low))
	}
	apart, n := make([]float64, len(cost)), len(cost)
	for i := range apart {
		apart[i] = distance(p.X.Gather([]int{i}))
	}
	mean, spread := stat.PopMeanStdDev(cost, nil)
	widest := span * math.Sqrt(float64(n/2*(n-n/2))) / float64(n)
	return []float64{(mean - p.BestCost) / (span + 1e-8), stat.Mean(apart, nil), spread / (widest + 1e-8),
		1 - float64(p.Evaluations)/float64(p.Budget), float64(p.Stagnation) / float64(p.Budget/n),
		apart[floats.MinIdx(cost)], (mean - slices.Min(cost)) / (span + 1e-8), distance(p.Best), p.improved}
}
