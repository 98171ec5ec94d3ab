package objective

import (
	"math"
	"slices"

	"tributary/internal/base/rng"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "neural_ndcg",
		Doc:   "ranks lists: the relevant items first",
		Paper: "Pobrotyn and Białobrzeski, 2021, arXiv:2102.07831; allegro/allRank models/losses/neuralNDCG.py",
		Formula: `For a list of n items with the scores s and gains G = 2^relevance − 1, the rows i = 1 … n

    P_i = softmax_j(((n + 1 − 2i)·s_j − Σ_l |s_j − s_l|)/temperature)

are scaled until rows and columns sum to 1. The loss is −Σ_i (P·G)_i/log₂(i + 1), over what the best order reaches; its mean is over the lists with
relevant items.`,
		Notes: []string{
			"The score is the lead of the second of two classes. Batches are whole lists.",
			"Memory grows with the square of the longest list: 1,000 items take about 1 GB.",
			"The transposed form has the same value and gradient: transposed changes nothing.",
		},
		Columns: []string{"relevance", "list"}, Classes: 2, Signed: true, Draw: whole("list"), Metrics: []Metric{ndcgMetric},
		Hypers: []optim.Hyper{
			number("temperature", 1, 1e-9, inf, "the smaller, the closer to a hard order"),
			{Name: "k", Default: 0, Min: 0, Max: inf, Doc: "places that count; 0: all"},
			{Name: "powered", Default: true, Doc: "gains are 2^relevance − 1, else the relevance itself"}, {Name: "transposed", Default: false, Doc: "the other form of the paper"},
			{Name: "samples", Default: 0, Min: 0, Max: 1 << 10, Doc: "times that scores with Gumbel noise are ranked; 0: once, without"},
			number("beta", 0.1, 0, inf, "size of the noise"), {Name: "log_scores", Default: true, Doc: "noise goes to the logarithm of the scores"},
		},
		Loss: func(b *Batch) tape.Value {
			s, samples := b.score("scores"), b.Hyper.Int("samples")
			if samples > 0 {
				s = b.noisy(s, samples)
			}
			b.work = b.work[:0]
			lists, cells := 0, 0 // lists with relevant items, and elements of all matrices P
			b.lists("list", func(items []int) { cells += max(1, samples) * len(items) * len(items) })
			for i := range max(1, samples) {
				column := s.Columns(i, i+1)
				b.lists("list", func(items []int) {
					p := column.Gather(items)
					worth, gain, relevant := b.gains(items)
					if relevant {
						lists++
					}
					if cells <= mostKept {
						p = b.places(p)
					}
					b.work = append(b.work, p, worth, gain)
				})
			}
			total := b.tape.Number(0)
			if cells <= mostKept {
				b.sinkhorn()
				for w := b.work; len(w) > 0; w = w[3:] {
					total = total.Add(w[1].Dot(w[0].Dot(w[2])))
				}
			} else {
				for w, rounds := b.work, b.sinkhornRounds(); len(w) > 0; w = w[3:] {
					total = total.Add(tape.Recompute(func(x ...tape.Value) tape.Value { return x[1].Dot(balanced(b.places(x[0]), rounds).Dot(x[2])) }, w[:3]...))
				}
			}
			return total.Scale(-1 / float64(max(1, lists)))
		},
	})
}

const (
	mostRounds = 50
	// mostKept is the number of elements of a batch's matrices up to which all Sinkhorn rounds stay on the tape, at
	// about 5 KB for each. A larger batch recomputes them in the backward pass, list by list, with the same result.
	mostKept = 1 << 16
	// listBytes is the memory that recomputing needs for each element of the longest list's matrix.
	listBytes = 1000
)

// gains returns what a gain at each place of a list is worth, and the gains of its items. It reports whether there are any.
func (b *Batch) gains(items []int) (worth, gain tape.Value, relevant bool) {
	n, t, relevance := len(items), &b.tape, b.Get("relevance").Data()
	gain, best, worth := t.Full(n, 1, 0), t.Full(n, 1, 0), t.Full(1, n, 0)
	for i, item := range items {
		g := relevance[item]
		if b.Hyper.Bool("powered") {
			g = math.Exp2(g) - 1
		}
		gain.Data()[i], best.Data()[i] = g, -g
		if k := b.Hyper.Int("k"); k == 0 || i < k {
			worth.Data()[i] = 1 / math.Log2(float64(i+2))
		}
	}
	slices.Sort(best.Data())
	if ideal := -worth.Dot(best).Float(); ideal > 0 {
		return worth.Scale(1 / (ideal + 1e-10)), gain, true
	}
	return worth.Scale(0), gain, false
}

// places returns how likely each item of a list with the scores s is at each place.
func (b *Batch) places(s tape.Value) tape.Value {
	place := s.Tape().Full(s.Rows(), 1, 0)
	for i := range s.Rows() {
		place.Data()[i] = float64(s.Rows() - 1 - 2*i)
	}
	far := s.Sub(s.T()).Abs().SumCols()
	return place.Mul(s.T()).Sub(far).Scale(1 / b.Float("temperature")).Softmax()
}

// sinkhornRound scales the columns of p and then its rows to sum to 1.
func sinkhornRound(p tape.Value) tape.Value {
	least := p.Tape().Number(1e-10)
	p = p.Div(p.SumCols().Max(least))
	return p.Div(p.SumRows().Max(least))
}

// sinkhorn scales the rows and columns of all lists until they sum to 1.
func (b *Batch) sinkhorn() {
	for range mostRounds {
		done := true
		for i := 0; i < len(b.work); i += 3 {
			p := sinkhornRound(b.work[i])
			b.work[i] = p
			done = done && even(p.SumCols()) && even(p.SumRows())
		}
		if done {
			return
		}
	}
}

// sinkhornRounds returns how many rounds sinkhorn would run, from the lists' scores. It holds one list at a time.
func (b *Batch) sinkhornRounds() int {
	rounds := 1
	for i, agreed := 0, 0; agreed < len(b.work) && rounds < mostRounds; i, agreed = (i+3)%len(b.work), agreed+3 {
		tape.Recompute(func(s ...tape.Value) tape.Value {
			p := b.places(s[0])
			for n := 1; n <= mostRounds; n++ {
				tape.Recompute(func(x ...tape.Value) tape.Value { // Nothing is differentiated, so p can change in place.
					copy(p.Data(), sinkhornRound(x[0]).Data())
					return x[0].Tape().Number(0)
				}, p)
				if n > rounds {
					rounds, agreed = n, 0
				}
				if n == rounds && even(p.SumCols()) && even(p.SumRows()) {
					break
				}
			}
			return s[0]
		}, b.work[i])
	}
	return rounds
}

// balanced returns p after the given number of Sinkhorn rounds. It keeps only every seventh round for the backward pass.
func balanced(p tape.Value, rounds int) tape.Value {
	for ; rounds > 0; rounds -= 7 {
		n := min(rounds, 7)
		p = tape.Recompute(func(x ...tape.Value) tape.Value {
			p := x[0]
			for range n {
				p = tape.Recompute(func(x ...tape.Value) tape.Value { return sinkhornRound(x[0]) }, p)
			}
			return p
		}, p)
	}
	return p
}

func even(sums tape.Value) bool {
	return !slices.ContainsFunc(sums.Data(), func(x float64) bool { return !(math.Abs(x-1) < 1e-6) })
}

// noisy are the scores with Gumbel noise, in a column for each sample.
func (b *Batch) noisy(s tape.Value, samples int) tape.Value {
	if len(s.Data()) == 0 {
		return s.Spread(0, samples)
	}
	least := s.T().GatherCols(first(s.T().Neg()))
	s = s.Add(least.Abs())
	if b.Hyper.Bool("log_scores") {
		s = s.Plus(1e-10).Log()
	}
	u := b.drawn("uniform", s.Rows(), samples, rng.Key.Float64)
	return s.Sub(u.Plus(1e-10).Log().Neg().Plus(1e-10).Log().Scale(b.Float("beta")))
}
