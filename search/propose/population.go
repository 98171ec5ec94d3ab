package propose

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat"

	"tributary/tape"
)

// Population is what rules of [Tokens] move through a box.
type Population struct {
	F         Function
	Low, High float64
	Periodic  bool // points that leave the box come in on the other side; else they stop at its border
	Budget    int  // of evaluations

	X, Move, Own, Best, Worst tape.Value
	Cost, OwnCost             tape.Value
	BestCost, WorstCost       float64
	Evaluations, Stagnation   int
	improved                  float64 // 1 if the last Apply found a better point
}

// Start evaluates the first individuals, the rows of x, on whose tape all later ones are.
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

// Apply adds a rule to all individuals, several times. numbers has one for each token; random draws
// an individual for each, whenever the rule has randx.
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

// value is that of the subtree at token *at, behind which it leaves at.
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

// Features are the nine numbers from which a generator chooses the next rule.
func (p *Population) Features() []float64 {
	cost, span := p.Cost.Data(), p.WorstCost-p.BestCost
	distance := func(to tape.Value) float64 {
		d := p.X.Sub(to)
		return d.Mul(d).Across().Sqrt().Mean().Float() / (math.Sqrt(float64(d.Cols())) * (p.High - p.Low))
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
