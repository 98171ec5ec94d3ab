package main

import (
	"math"
	"math/rand/v2"

	"tributary/internal/research/net"
	"tributary/internal/research/propose"
	"tributary/objective/rl"
	"tributary/tape"
)

// A run of Symbol has 4 stages, and each applies its own rule 5 times. The authors' runs have 100 stages.
const (
	symbolStages = 4
	symbolMoves  = symbolStages * moves
)

// strategy weighs the rewards from which Symbol's generator learns.
type strategy struct {
	optimum float64 // for approaching the optimum, which must be known
	teacher float64 // for approaching the best cost that the teacher found
	guided  float64 // for staying near the teacher's population
}

var exploration, guided, synergized = strategy{optimum: 1}, strategy{guided: 1}, strategy{teacher: 1, guided: 1}

// symbols trains Symbol's generator with each of its strategies, and asks it about new tasks.
func symbols(r *run) error {
	names := []string{"Symbol-E (exploration)", "Symbol-G (guided)", "Symbol-S (synergized)", "Symbol-S with one rule for the run", "untrained", "the teacher", "at random"}
	return r.overSeeds("best cost of 210 evaluations", names, func(r *run) ([]float64, error) {
		var means []float64
		var before, after net.Weights
		var err error
		ask := func(w net.Weights, best func(*net.Net, *rand.Rand) float64) {
			sum, tasks := 0.0, r.times(100)
			for i := range tasks {
				sum += best(&net.Net{Weights: w}, seeded(-r.seed, i))
			}
			means = append(means, sum/float64(tasks))
		}
		for _, v := range []struct {
			strategy
			stages int
		}{{exploration, symbolStages}, {guided, symbolStages}, {synergized, symbolStages}, {synergized, 1}} {
			if before, after, err = r.train("symbol", 150, 0.03, v.loss(v.stages)); err != nil {
				return nil, err
			}
			ask(after, symbolBest(v.stages))
		}
		ask(before, symbolBest(symbolStages))
		ask(nil, func(n *net.Net, random *rand.Rand) float64 {
			f, x := problem(n, random, "abs", individuals)
			return teach(random, f, x, 1)[0].BestCost
		})
		ask(nil, func(n *net.Net, random *rand.Rand) float64 {
			return populate(problem(n, random, "abs", individuals*(1+symbolMoves))).BestCost
		})
		return means, nil
	})
}

func populate(f propose.Function, x tape.Value) *propose.Population {
	p := &propose.Population{F: f, Low: -5, High: 5, Budget: individuals * (1 + symbolMoves)}
	p.Start(x)
	return p
}

// teach runs the teacher, and returns its population after each stage. The teacher is differential evolution: an
// individual tries x + (best − x)/2 + (a − b)/2 with random individuals a and b, and moves there if that is better.
func teach(random *rand.Rand, f propose.Function, x tape.Value, stages int) []propose.Population {
	p, rule := populate(f, x), []string{"*", "C0", "+", "+", "gb", "-", "x", "+", "randx", "-", "randx"}
	after := make([]propose.Population, stages)
	for i := range after {
		for range symbolMoves / stages {
			p.Apply(rule, append([]float64{0, 0.5}, make([]float64, len(rule)-2)...), 1, func() []int { return random.Perm(individuals) })
			p.X, p.Cost = p.Own, p.OwnCost
		}
		after[i] = *p
	}
	return after
}

// gap is the greatest distance from an individual of the teacher to the nearest one of the student, as a share of the
// box's diagonal.
func gap(student, teacher *propose.Population) (greatest float64) {
	for i := range teacher.X.Rows() {
		d := student.X.Sub(teacher.X.Gather([]int{i}))
		greatest = max(greatest, -d.Mul(d).SumRows().Neg().T().Top().Float())
	}
	return math.Sqrt(greatest/dimensions) / (student.High - student.Low)
}

// reward judges a student whose best cost was first at the start. The optimum of every task is 0.
func (s strategy) reward(student, teacher *propose.Population, first float64) float64 {
	left := func(goal float64) float64 { return (student.BestCost - goal) / max(first-goal, 0.01*first) }
	return -s.optimum*left(0) - s.teacher*left(teacher.BestCost) - s.guided*gap(student, teacher)
}

// loss returns the loss of the generator and its critic. It compares four runs on one task, on which student and teacher
// start from the same population.
func (s strategy) loss(stages int) formula {
	return func(n *net.Net, random *rand.Rand) tape.Value {
		f, x := problem(n, random, "sphere", individuals)
		teacher, first := teach(random, f, x, stages), populate(f, x).BestCost
		taken, values := n.Full(1, 0, 0), n.Full(1, 0, 0)
		var advantages, returns []float64
		for range 4 {
			trace := rl.Trace{Terminated: make([]float64, stages), Truncated: make([]float64, stages)}
			for i, stage := range symbol(n, random, f, x, stages) {
				value := n.Linear("critic.", n.Rows(stage.features), 1)
				taken, values = taken.ConcatCols(stage.logProbability), values.ConcatCols(value)
				trace.Values = append(trace.Values, value.Float())
				trace.Rewards = append(trace.Rewards, s.reward(&stage.after, &teacher[i], first)/float64(stages))
			}
			trace.Next = append(trace.Values[1:], 0)
			a, r := trace.GAE(0.999, 1, rl.Bootstrap)
			advantages, returns = append(advantages, a...), append(returns, r...)
		}
		miss := values.Sub(n.Rows(returns))
		return propose.PolicyLoss(taken, taken.Detach(), advantages, 0.1).Add(miss.Mul(miss).Mean())
	}
}

// stage is a part of a run with a rule of its own.
type stage struct {
	features       []float64 // of the population from which the rule was written
	rule           []string
	logProbability tape.Value
	after          propose.Population
}

// symbol optimises f from the points x. In each stage it writes a rule for the present population, and applies it.
func symbol(n *net.Net, random *rand.Rand, f propose.Function, x tape.Value, stages int) []stage {
	p, all := populate(f, x), make([]stage, stages)
	for i := range all {
		features := p.Features()
		rule, numbers, logProbability := writeRule(n, random, features)
		p.Apply(rule, numbers, symbolMoves/stages, func() []int { return random.Perm(individuals) })
		all[i] = stage{features, rule, logProbability, *p}
	}
	return all
}

// writeRule draws a rule and its constants from a recurrent network. The paper's network is an LSTM.
func writeRule(n *net.Net, random *rand.Rand, features []float64) (rule []string, numbers []float64, logProbability tape.Value) {
	const width = 16
	d := propose.NewDerivation(4)
	h, logProbability := n.Linear("start.", n.Rows(features), width).Tanh(), n.Number(0)
	for d.At >= 0 {
		mask, logits := make([]float64, len(propose.Tokens)), n.Linear("choose.", h, len(propose.Tokens)+21)
		for i, token := range propose.Tokens {
			if !d.Allows(token) {
				mask[i] = propose.Never
			}
		}
		token, number := draw(random, logits.Columns(0, len(mask)).Add(n.Rows(mask)), &logProbability), 0.0
		if d.Put(propose.Tokens[token]); propose.Constant(propose.Tokens[token]) {
			number = float64(draw(random, logits.Columns(len(mask), logits.Cols()), &logProbability))/10 - 1
		}
		h, numbers = n.Linear("next.", h.ConcatCols(n.Number(1).ScatterCols([]int{token}, len(mask))), width).Tanh(), append(numbers, number)
	}
	return d.Prefix(0), numbers, logProbability
}

// symbolBest returns a function that runs Symbol on a new task and returns the best cost.
func symbolBest(stages int) func(*net.Net, *rand.Rand) float64 {
	return func(n *net.Net, random *rand.Rand) float64 {
		f, x := problem(n, random, "abs", individuals)
		return symbol(n, random, f, x, stages)[stages-1].after.BestCost
	}
}
