package kernelbench

import (
	"math/rand/v2"
	"time"

	"tributary/internal/base/vec"
	"tributary/internal/core/aggregate"
	"tributary/optim"
)

// rowsOf returns m random gradients with n values each.
func rowsOf(m, n int) [][]float32 {
	r, rows := rand.New(rand.NewPCG(7, 8)), make([][]float32, m)
	for i := range rows {
		pad := i * (4096 + 192) / 4 // Different offsets avoid cache conflicts; see newSum.
		rows[i] = random(r, n+pad, 0.01)[pad:]
	}
	return rows
}

// spans cuts the gradients in rows into spans of optim.SpanLen elements, as a shard does. For each span it calls f with
// the span's offset and that part of every gradient.
func spans(rows [][]float32, f func(at int, span [][]float32)) {
	span := make([][]float32, len(rows))
	for lo := 0; lo < len(rows[0]); lo += optim.SpanLen {
		hi := min(lo+optim.SpanLen, len(rows[0]))
		for i, x := range rows {
			span[i] = x[lo:hi:hi]
		}
		f(lo, span)
	}
}

// took returns the duration of f in seconds.
func took(f func()) float64 {
	start := time.Now()
	f()
	return time.Since(start).Seconds()
}

// GramResult compares the time to compute the Gram matrix (all pairwise dot products) of several gradients with the
// time of a baseline. The two run alternately. Ratio is the baseline's time divided by the Gram matrix's time.
type GramResult struct {
	Ranks   int   `json:"ranks"`
	Params  int   `json:"parameters"`
	Gram    Range `json:"gram_seconds"`
	Against Range `json:"baseline_seconds"`
	Ratio   Range `json:"baseline_over_gram"`
}

func gram(m, n, rounds int, baseline func(rows [][]float32)) GramResult {
	rows, sums := rowsOf(m, n), make([]float64, vec.Pairs(m))
	var own, base, ratio []float64
	for round := range rounds + 1 {
		a := took(func() { spans(rows, func(_ int, span [][]float32) { vec.Gram(sums, span) }) })
		b := took(func() { baseline(rows) })
		if round > 0 { // The first round is the warm-up.
			own, base, ratio = append(own, a), append(base, b), append(ratio, b/a)
		}
	}
	return GramResult{m, n, RangeOf(own), RangeOf(base), RangeOf(ratio)}
}

// GramKernel compares the kernel for the Gram matrix of m gradients with a plain loop, on one thread.
func GramKernel(m, n, rounds int) GramResult {
	sums := make([]float64, vec.Pairs(m))
	return gram(m, n, rounds, func(rows [][]float32) {
		spans(rows, func(_ int, span [][]float32) {
			at := 0
			for i, x := range span {
				for _, y := range span[:i+1] {
					sum := 0.0
					for k, v := range x {
						sum += float64(v) * float64(y[k])
					}
					sums[at] += sum
					at++
				}
			}
		})
	})
}

// GramPass compares the kernel for the Gram matrix with a pass that only reads all gradients.
func GramPass(m, n, rounds int) GramResult {
	seen := 0.0
	return gram(m, n, rounds, func(rows [][]float32) {
		for _, x := range rows {
			seen += vec.MaxAbs(x)
		}
	})
}

// AggregationResult holds the cost of an aggregation rule per million parameters.
type AggregationResult struct {
	Rule  string `json:"rule"`
	Ranks int    `json:"ranks"`
	// Sums, Solve and Combine time the stages of a step, in seconds: computing sums such as norms or dot products,
	// deriving coefficients from those sums, and combining the gradients. Solve does not depend on the model's size.
	Sums    Range `json:"sums_seconds_per_million"`
	Solve   Range `json:"solve_seconds"`
	Combine Range `json:"combine_seconds_per_million"`
	// Bytes is the size per parameter of the state that the rule keeps between steps.
	Bytes int `json:"bytes_per_parameter"`
}

// Aggregation measures a rule with its default hyper-parameters on one thread, for m ranks and n parameters. It returns
// an error if the rule cannot be built for m ranks.
func Aggregation(name string, m, n, rounds int) (AggregationResult, error) {
	rule, err := aggregate.New[float32](aggregate.Config{Rule: name}, m)
	if err != nil {
		return AggregationResult{Rule: name, Ranks: m}, err
	}
	return aggregation(name, rule, m, n, rounds)
}

func aggregation(name string, rule aggregate.Rule[float32], m, n, rounds int) (res AggregationResult, err error) {
	spec := rule.Spec()
	res = AggregationResult{Rule: name, Ranks: m}
	res.Bytes = 4 * spec.SlotVectors(m)
	rows, out := rowsOf(m, n), make([]float32, optim.SpanLen)
	var metas []aggregate.Meta
	for i := range rows {
		metas = append(metas, aggregate.Meta{Rank: i, Examples: 32, Loss: 1 + float64(i)/10})
	}
	k, s := &aggregate.Step{}, &aggregate.Span[float32]{Draws: make([]float64, optim.SpanLen)}
	for i := range spec.Slots {
		of := make([][]float32, 1)
		if spec.Slots[i].ByRank {
			of = make([][]float32, m)
		}
		for j := range of {
			of[j] = make([]float32, optim.SpanLen)
		}
		s.Slots = append(s.Slots, of)
	}
	var sums, solve, combine []float64
	for round := range rounds + 1 {
		k.Begin(spec, 1, uint64(round+1), metas, make([]float64, spec.State))
		var adding, solving float64
		each := func(f func()) {
			spans(rows, func(at int, span [][]float32) {
				s.At, s.Rows, s.Out = at, s.Rows[:0], out[:len(span[0])]
				for i := range k.Rows {
					s.Rows = append(s.Rows, span[k.Rows[i].Rank])
				}
				f()
			})
		}
		for pass := range max(1, len(spec.Passes)) {
			if len(spec.Passes) > 0 {
				total := make([]float64, spec.Passes[pass].Len(len(k.Rows)+spec.SummedVectors(m)))
				adding += took(func() { each(func() { aggregate.AddSums(rule, pass, k, s, total) }) })
				k.Sums = append(k.Sums, total)
			}
			solving += took(func() { err = aggregate.Solve(rule, k) })
			if err != nil {
				return res, err
			}
		}
		s.Next = s.Slots
		all := took(func() { each(func() { rule.Combine(k, s) }) })
		if round > 0 {
			million := float64(n) / 1e6
			sums, solve, combine = append(sums, adding/million), append(solve, solving), append(combine, all/million)
		}
	}
	res.Sums, res.Solve, res.Combine = RangeOf(sums), RangeOf(solve), RangeOf(combine)
	return res, nil
}

// Fold times the fixed-point mean of m client updates with n parameters, as federated rounds compute it. The baseline
// only reads memory: for each client, the update and n 64-bit sums. Fold returns the baseline's time over the mean's.
func Fold(m, n, rounds int) (Range, error) {
	rule, err := aggregate.New[float32](aggregate.Config{}, m)
	if err != nil {
		return Range{}, err
	}
	rule = aggregate.InFixedPoint(rule, 1e3, 0)
	rows, sum := rowsOf(m, n), make([]float32, 2*n)
	seen, ratio := 0.0, []float64(nil)
	for range rounds {
		r, err := aggregation("mean", rule, m, n, 1)
		if err != nil {
			return Range{}, err
		}
		read := took(func() {
			for _, x := range rows {
				seen += vec.MaxAbs(x) + vec.MaxAbs(sum)
			}
		})
		ratio = append(ratio, read/(r.Combine.Median*float64(n)/1e6))
	}
	return RangeOf(ratio), nil
}
