package search

import (
	"cmp"
	"math"
	"slices"
)

// Belief is a surrogate model's prediction at a list of candidate points: the posterior mean of the objective and of
// each constraint, and a variance that all of them share. A constraint is satisfied if it is at most 0.
type Belief struct {
	// Mean[0] holds the objective at each point, and the later slices hold the constraints.
	Mean     [][]float64
	Variance []float64
}

// bound is the least that function i may be at point p, within beta deviations.
func (b *Belief) bound(i, p int, beta float64) float64 {
	return b.Mean[i][p] - beta*math.Sqrt(b.Variance[p])
}

// Optimistic returns the index of the point with the smallest lower confidence bound of the objective, and that bound.
// It considers only points whose lower bounds satisfy all constraints, and returns the index −1 if there is none. beta
// scales the width of the bounds.
//
// Xu et al., "Constrained Efficient Global Optimization of Expensive Black-box Functions",
// ICML 2023, algorithm 1, arXiv:2211.00162.
func (b *Belief) Optimistic(beta float64) (best int, score float64) {
	return b.least(func(p int) float64 {
		for i := range b.Mean[1:] {
			if b.bound(i+1, p, beta) > 0 {
				return math.Inf(1)
			}
		}
		return b.bound(0, p, beta)
	})
}

// Improving returns the index of the point that maximises the expected improvement over value, the best value so far,
// times the probability of satisfying the constraints. If value is +Inf, only the probability counts. score is the
// negated maximum.
func (b *Belief) Improving(value float64) (best int, score float64) {
	return b.least(func(p int) float64 {
		sd, gain := math.Sqrt(b.Variance[p]), 1.0
		if !math.IsInf(value, 1) {
			z := (value - b.Mean[0][p]) / sd
			gain = sd * (z*normalCDF(z) + math.Exp(-z*z/2)/math.Sqrt(2*math.Pi))
		}
		for _, g := range b.Mean[1:] {
			gain *= normalCDF(-g[p] / sd)
		}
		return -gain
	})
}

// Penalised returns the index of the point with the lowest score, and that score. The score is the lower confidence
// bound of the objective, plus weight times the amount by which the lower bound of each constraint exceeds 0.
func (b *Belief) Penalised(beta, weight float64) (best int, score float64) {
	return b.least(func(p int) float64 {
		sum := b.bound(0, p, beta)
		for i := range b.Mean[1:] {
			sum += weight * max(0, b.bound(i+1, p, beta))
		}
		return sum
	})
}

// least is the first point with the least finite score.
func (b *Belief) least(of func(p int) float64) (best int, score float64) {
	best, score = -1, math.Inf(1)
	for p := range b.Variance {
		if x := of(p); x < score {
			best, score = p, x
		}
	}
	return best, score
}

func normalCDF(z float64) float64 { return math.Erfc(-z/math.Sqrt2) / 2 }

func init() {
	Register(Method{Name: "config", Doc: "fits a Gaussian process to all answers and tries where the result may be best within the limits.",
		Paper: "Xu et al., \"Constrained Efficient Global Optimization of Expensive Black-box Functions\", ICML 2023, arXiv:2211.00162",
		Next: func(q *Request) []float64 {
			return q.guided(func(b *Belief, _ float64) int {
				if best, _ := b.Optimistic(optimism); best >= 0 {
					return best
				}
				best, _ := b.Penalised(optimism, 10) // no point may keep the limits: the nearest
				return best
			})
		}})
	Register(Method{Name: "improvement", Doc: "fits a Gaussian process to all answers and tries where most improvement is expected, times the chance to keep the limits.",
		Paper: "Gardner et al., \"Bayesian Optimization with Inequality Constraints\", ICML 2014",
		Next: func(q *Request) []float64 {
			return q.guided(func(b *Belief, best float64) int { p, _ := b.Improving(best); return p })
		}})
}

const (
	optimism   = 1.0 // deviations
	firstDrawn = 5   // trials before there is a model of them
	candidates = 200
	mostFitted = 48 // answers; the cost of a fit grows with their cube
)

// fitted returns the answers to which the surrogate model is fitted. Of too many, these are the best ones and an even
// sample of the rest, without which the model would take poor regions for unexplored ones.
func (q *Request) fitted() []Result {
	most, best := mostFitted, mostFitted/2
	if q.Version < StrictVersion {
		most, best = 200, 200
	}
	if len(q.Answers) <= most {
		return q.Answers
	}
	known := slices.Clone(q.Answers)
	slices.SortStableFunc(known, func(a, b Result) int { return cmp.Compare(a.Value, b.Value) })
	for i := best; i < most; i++ {
		known[i] = known[best+(i+1-best)*(len(known)-best)/(most-best)-1]
	}
	return known[:most]
}

// guided fits a process to the answers and returns the candidate that choose wants, which is
// told the best value that keeps all limits. Open questions count as answered as expected.
func (q *Request) guided(choose func(b *Belief, best float64) int) []float64 {
	if len(q.Answers) < firstDrawn {
		return q.Draw(0)
	}
	if q.model == nil {
		q.known = q.fitted()
	}
	asked, answers, best := q.data(q.known)
	if q.model == nil {
		q.model = q.fit(asked, answers[0])
	}
	f := q.model
	if f == nil {
		return q.Draw(0)
	}
	if len(q.Open) > 0 {
		expected, _ := f.Posterior(answers, q.Open)
		asked = append(asked, q.Open...)
		for i := range answers {
			answers[i] = append(answers[i], expected[i]...)
		}
		if f = f.of.Fit(asked); f == nil {
			return q.Draw(0)
		}
	}
	x := q.candidates()
	b := Belief{}
	b.Mean, b.Variance = f.Posterior(answers, x)
	return x[max(0, choose(&b, best))]
}

// data are the points that were asked, and for each function the answers, made comparable: of
// the objective its rank among all, as a deviation of a normal distribution, so that runs which
// diverge do not hide the differences between good ones.
func (q *Request) data(known []Result) (asked, answers [][]float64, best float64) {
	n := len(known)
	order := make([]int, n)
	for i := range order {
		order[i] = i
		asked = append(asked, known[i].At)
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(known[a].Value, known[b].Value) })
	answers, best = make([][]float64, 1+len(q.Keep)), math.Inf(1)
	answers[0] = make([]float64, n)
	for lo := 0; lo < n; {
		hi := lo + 1
		for hi < n && known[order[hi]].Value == known[order[lo]].Value {
			hi++
		}
		score := math.Sqrt2 * math.Erfinv(float64(lo+hi)/float64(n)-1)
		for _, i := range order[lo:hi] {
			answers[0][i] = score
			if known[i].Feasible() {
				best = min(best, score)
			}
		}
		lo = hi
	}
	for k := range q.Keep {
		sum := 0.0
		for i := range known {
			sum += known[i].Over[k] * known[i].Over[k]
		}
		for i := range known {
			answers[1+k] = append(answers[1+k], known[i].Over[k]/math.Sqrt(sum/float64(n)+1e-12))
		}
	}
	return asked, answers, best
}

// fit chooses length and noise under which the answers are likeliest.
func (q *Request) fit(asked [][]float64, y []float64) (best *Fitted) {
	most := math.Inf(-1)
	for _, length := range []float64{0.1, 0.2, 0.4, 0.8, 1.6} {
		for _, noise := range []float64{0.1, 0.3} {
			g := &Process{Kernel: Matern52, Length: length, Variance: 1, Noise: noise, Distance: q.distance}
			if f := g.Fit(asked); f != nil {
				if l := f.Likelihood(y); l > most {
					best, most = f, l
				}
			}
		}
	}
	return best
}

// distance returns the Euclidean distance between the points a and b. Two different values of a list count as half a
// range apart.
func (q *Request) distance(a, b []float64) float64 {
	sum := 0.0
	for d := range a {
		x := a[d] - b[d]
		if len(q.Config.Over[d].Values) > 0 && x != 0 {
			x = 0.5
		}
		sum += x * x
	}
	return math.Sqrt(sum)
}

// candidates are drawn evenly and, in part, around the best answer.
func (q *Request) candidates() [][]float64 {
	x := make([][]float64, candidates)
	best := Best(q.Answers)
	for i := range x {
		x[i] = q.Draw(uint64(i))
		if best >= 0 && i%4 == 3 {
			for d, at := range q.Answers[best].At {
				if len(q.Config.Over[d].Values) == 0 || x[i][d] < 0.75 { // else another value
					x[i][d] = min(max(at+0.2*(x[i][d]-0.5), 0), 1)
				}
			}
		}
		for d := range x[i] { // as the history will store it
			o := &q.Config.Over[d]
			x[i][d] = o.Point(o.At(x[i][d]))
		}
	}
	if fresh := slices.DeleteFunc(slices.Clone(x), func(p []float64) bool { return q.tried.has(q.settingsAt(p)) }); len(fresh) > 0 {
		return fresh
	}
	return x
}
