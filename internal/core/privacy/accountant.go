// Package privacy implements differentially private federated averaging: the accountant that turns rounds into epsilon,
// the Poisson sample of clients, and the aggregation rule that clips their updates and adds Gaussian noise.
//
// Two data sets are neighbours if one has a client that the other lacks. A [Plan] holds the settings that the accountant
// and the mechanism must agree on. All randomness comes from a [Key] that the caller supplies.
package privacy

import (
	"math"
	"sort"
)

// The range of noise multipliers that the accountant supports.
const (
	MinNoise = 0.1
	MaxNoise = 1000.0
)

// orders are the Rényi orders over which epsilon is minimized: the defaults of Opacus, which end at 63, and the larger
// ones that an epsilon below about 0.5 needs.
var orders = func() (all []float64) {
	for tenths := 11; tenths < 110; tenths++ {
		all = append(all, float64(tenths)/10)
	}
	for order := 12; order < 64; order++ {
		all = append(all, float64(order))
	}
	for power := firstLargeOrder; power < 4096; power *= 2 {
		all = append(all, float64(power), 1.25*float64(power), 1.5*float64(power), 1.75*float64(power))
	}
	return append(all, 4096)
}()

// firstLargeOrder is the order from which all are integers, and too large to integrate quickly.
const firstLargeOrder = 64

// Accountant computes the privacy cost of repeating the sampled Gaussian mechanism (Mironov et al., arXiv:1908.10530).
// It is read-only.
type Accountant struct {
	divergences []float64 // of one round, for each of the orders
}

// NewAccountant returns the accountant for rounds that include each client with probability rate, and add noise whose
// standard deviation is noise times the clipping norm. It panics unless rate is in (0, 1] and noise is between
// [MinNoise] and [MaxNoise].
func NewAccountant(rate, noise float64) *Accountant {
	if !(rate > 0 && rate <= 1 && noise >= MinNoise && noise <= MaxNoise) {
		panic("privacy: the sampling rate or the noise multiplier is out of range")
	}
	return &Accountant{divergences(rate, noise, orders)}
}

// divergences returns the Rényi divergences of one round at the given ascending orders a:
//
//	log E[(1 − rate + rate·exp((2x − 1)/(2·noise²)))ᵃ] / (a − 1),  x ~ N(0, noise²).
//
// It integrates with the trapezoidal rule. The integrand is analytic in a strip around the real axis, so the relative
// error at this step size is below e⁻³⁹.
func divergences(rate, noise float64, orders []float64) []float64 {
	const reach = 12 // standard deviations around the integrand's modes, which lie between 0 and a
	variance, result := noise*noise, make([]float64, len(orders))
	if rate == 1 {
		for i, a := range orders {
			result[i] = a / (2 * variance)
		}
		return result
	}
	for n := len(orders); n > 0 && orders[n-1] >= firstLargeOrder; n-- {
		result[n-1], orders = binomialDivergence(rate, noise, int(orders[n-1])), orders[:n-1]
	}
	if len(orders) == 0 {
		return result
	}
	step := min(noise, variance) / 2
	point := func(j int) float64 { return float64(j)*step - reach*noise }
	points := func(a float64) int { return int((a+2*reach*noise)/step) + 1 }
	logRatios := make([]float64, points(orders[len(orders)-1]))
	for j := range logRatios {
		without, with := math.Log1p(-rate), math.Log(rate)+(2*point(j)-1)/(2*variance)
		logRatios[j] = max(without, with) + math.Log1p(math.Exp(-math.Abs(without-with)))
	}
	for i, a := range orders {
		logTerm := func(j int) float64 { return a*logRatios[j] - point(j)*point(j)/(2*variance) }
		largest, sum := math.Inf(-1), 0.0
		for j := range points(a) {
			largest = max(largest, logTerm(j))
		}
		for j := range points(a) {
			sum += math.Exp(logTerm(j) - largest)
		}
		result[i] = max(0, largest+math.Log(sum*step/(noise*math.Sqrt(2*math.Pi)))) / (a - 1)
	}
	return result
}

// binomialDivergence returns the divergence at the integer order a, where the expectation is a finite sum. The terms'
// binomial weights add up to 1, so it sums only their excess over 1, which loses no digits under large noise.
func binomialDivergence(rate, noise float64, a int) float64 {
	logWeight, odds := float64(a)*math.Log1p(-rate), rate/(1-rate)
	largest, sum := 0.0, 0.0 // The excess is sum·exp(largest).
	for k := 1; k <= a; k++ {
		logWeight += math.Log(odds * float64(a-k+1) / float64(k))
		exponent := float64(k*(k-1)) / (2 * noise * noise)
		if term := logWeight + exponent; term > largest {
			largest, sum = term, sum*math.Exp(largest-term)-math.Expm1(-exponent)
		} else if term > largest-100 {
			sum -= math.Exp(term-largest) * math.Expm1(-exponent)
		}
	}
	return (largest + math.Log1p(sum+math.Expm1(-largest))) / float64(a-1)
}

// Epsilon returns the epsilon that the given number of rounds spend at delta. It converts the divergences as in
// Theorem 21 of Balle et al., arXiv:1905.09982.
func (c *Accountant) Epsilon(rounds uint64, delta float64) float64 {
	if rounds == 0 {
		return 0
	}
	epsilon := math.Inf(1)
	for i, a := range orders[:len(c.divergences)] {
		epsilon = min(epsilon, float64(rounds)*c.divergences[i]-math.Log(delta*a)/(a-1)+math.Log((a-1)/a))
	}
	return max(0, epsilon)
}

// maxRounds limits the rounds of any budget, so that the rounding error of a divergence stays negligible in their sum.
const maxRounds = 1 << 30

// Rounds returns the largest number of rounds that spend at most epsilon at delta.
func (c *Accountant) Rounds(epsilon, delta float64) uint64 {
	return uint64(sort.Search(maxRounds, func(n int) bool { return c.Epsilon(uint64(n)+1, delta) > epsilon }))
}

// calibrate returns the smallest noise multiplier, to four decimals, with which the rounds spend at most epsilon at
// delta, judged by the given orders. If even [MaxNoise] is too little, it returns that value and false.
func calibrate(rate float64, rounds uint64, epsilon, delta float64, orders []float64) (noise float64, ok bool) {
	const unit = 10_000
	const least, most = int(MinNoise * unit), int(MaxNoise * unit)
	n := least + sort.Search(most-least+1, func(i int) bool {
		return (&Accountant{divergences(rate, float64(least+i)/unit, orders)}).Epsilon(rounds, delta) <= epsilon
	})
	return float64(min(n, most)) / unit, n <= most
}
