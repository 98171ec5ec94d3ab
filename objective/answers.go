package objective

import (
	"cmp"
	"slices"
	"strings"

	"tributary/optim"
	"tributary/tape"
)

// answers is a batch of sequences that a policy wrote, as preference losses see it. There is no
// padding: a column has a row for each token, answer, pair or state. docs/research/preferences.md lists
// the columns.
//
// The log-probabilities of tokens are the column `logp`, or follow from `logits`, `token` and
// `state`. Without the column `answer`, every "token" is a whole answer.
type answers struct {
	*Batch
	owner []int // answer of each token
	n     int   // answers
}

// registerAnswers adds a loss over answers. One that reads a reference gets the first parameters.
func registerAnswers(d Def, loss func(a answers) tape.Value) {
	if d.Unweighted = true; d.Policy == nil {
		d.Policy = &Policy{}
	}
	d.Policy.World, d.Policy.Settings = cmp.Or(d.Policy.World, "letters"), suited[d.Name]
	if d.Policy.World == "letters" {
		d.Columns = append(d.Columns, "token")
	}
	if d.Shadow == nil && slices.ContainsFunc(d.Columns, func(c string) bool { return strings.HasPrefix(c, "ref") }) {
		d.Shadow = follows(0, 0)
	}
	d.Loss = func(b *Batch) tape.Value {
		a := answers{Batch: b}
		if b.Has("answer") {
			a.owner, a.n = a.indexes("answer"), b.Get("len").Rows()
		}
		return loss(a).Mean()
	}
	Register(d)
}

// follows returns the default specification of a reference model that moves toward the trained one by rate, once per
// the given number of updates. The job may override it.
func follows(rate float64, every uint64) func(optim.Values) optim.ShadowSpec {
	return func(optim.Values) optim.ShadowSpec {
		return optim.ShadowSpec{Rate: rate, Every: every, Reference: true}
	}
}

// iterated is the reference of a loss that works in iterations.
var iterated = follows(1, 100)

// oneOf is a hyper-parameter that is a word; the first is the default.
func oneOf(name, doc string, words ...string) optim.Hyper {
	return optim.Hyper{Name: name, Default: words[0], Choices: words, Doc: doc}
}

// strength is beta, which scales log-ratios.
func strength(beta float64) optim.Hyper {
	return number("beta", beta, 1e-9, inf, "scale of the scores: a larger one changes the policy less")
}

// is reports whether a hyper-parameter is a word.
func (b *Batch) is(name, word string) bool { return b.Hyper.String(name) == word }

// indexes is a column of whole numbers.
func (a answers) indexes(name string) []int {
	x := a.Get(name).Data()
	out := a.tape.Ints(len(x))
	for i, v := range x {
		out[i] = int(v)
	}
	return out
}

// constants is a column of f(0) … f(n − 1), without a derivative.
func (a answers) constants(n int, f func(i int) float64) tape.Value {
	v := a.tape.Full(n, 1, 0)
	for i, d := 0, v.Data(); i < n; i++ {
		d[i] = f(i)
	}
	return v
}

// visited is, for each token, the row of its state.
func (a answers) visited(byState tape.Value) tape.Value {
	if !a.Has("state") {
		return byState
	}
	return byState.Gather(a.indexes("state"))
}

// written is, for each token, its element of a table of states × vocabulary.
func (a answers) written(table tape.Value) tape.Value {
	at := a.indexes("token")
	if !a.Has("state") {
		return table.GatherCols(at)
	}
	width := table.Cols()
	for i, s := range a.Get("state").Data() {
		at[i] += int(s) * width
	}
	return table.Reshape(len(table.Data()), 1).Gather(at)
}

// givenOr is a column that the caller may give, and that is otherwise derived, once.
func (a answers) givenOr(name string, derive func() tape.Value) tape.Value {
	if !a.Has(name) {
		v := derive()
		a.columns = append(a.columns, column{name, v})
	}
	return a.Get(name)
}

// logp is the log-probability of each token.
func (a answers) logp() tape.Value {
	return a.givenOr("logp", func() tape.Value { return a.written(logSoftmax(a.Get("logits"))) })
}

// logSoftmax is [tape.Value.LogSoftmax] with its exponentials on the tape, so that the derivative
// need not take them again. Its last bits differ.
func logSoftmax(z tape.Value) tape.Value {
	z = z.Sub(z.Top())
	return z.Sub(z.Exp().SumRows().Log())
}

// gain is the log-ratio of each token to the reference.
func (a answers) gain() tape.Value { return a.logp().Sub(a.Get("ref")) }

// drift is the log-ratio of each token to the policy that sampled it.
func (a answers) drift() tape.Value { return a.logp().Sub(a.Get("old")) }

// maxLogRatio bounds log-ratios before they are exponentiated.
const maxLogRatio = 20

// importance is the ratio whose logarithm is x.
func (a answers) importance(x tape.Value) tape.Value {
	return a.within(x, -maxLogRatio, maxLogRatio).Exp()
}

// within is Clip of a column, exact however far outside a value lies.
func (a answers) within(x tape.Value, lo, hi float64) tape.Value {
	d := x.Data()
	limited := a.constants(len(d), func(i int) float64 { return min(max(d[i], lo), hi) })
	return a.either(x.Step(hi).Add(x.Neg().Step(-lo)), limited, x)
}

// either is yes where the condition is 1 and no where it is 0.
func (answers) either(condition, yes, no tape.Value) tape.Value {
	return yes.Mul(condition).Add(no.Mul(condition.Neg().Plus(1)))
}

// lesser is Min with half of the gradient for each where they are equal, as in PyTorch.
func (a answers) lesser(x, y tape.Value) tape.Value {
	return a.either(y.Sub(x).Sign().Plus(1).Scale(0.5), x, y)
}

// squared is x².
func (answers) squared(x tape.Value) tape.Value { return x.Mul(x) }

// total adds the tokens of each answer.
func (a answers) total(tokens tape.Value) tape.Value {
	if !a.Has("answer") {
		return tokens
	}
	return tokens.Scatter(a.owner, a.n)
}

// average is the mean over the tokens of each answer, and 0 for an empty one.
func (a answers) average(tokens tape.Value) tape.Value {
	return a.total(tokens).Div(a.Get("len").Max(a.tape.Number(1)))
}

// perToken repeats the number of each answer for its tokens.
func (a answers) perToken(v tape.Value) tape.Value {
	if !a.Has("answer") {
		return v
	}
	return v.Gather(a.owner)
}

// spans calls f with the range of tokens of every answer that has some.
func (a answers) spans(f func(answer, lo, hi int)) {
	for lo, hi := 0, 0; lo < len(a.owner); lo = hi {
		for hi < len(a.owner) && a.owner[hi] == a.owner[lo] {
			hi++
		}
		f(a.owner[lo], lo, hi)
	}
}

// later returns, for each token, the value of v at the token that is places positions later in the same answer, or 0.
// It also reports whether any token has such a successor.
func (a answers) later(v tape.Value, places int) (tape.Value, bool) {
	n := len(a.owner)
	from, to := a.tape.Ints(n)[:0], a.tape.Ints(n)[:0]
	for i := places; i < n; i++ {
		if a.owner[i] == a.owner[i-places] {
			from, to = append(from, i), append(to, i-places)
		}
	}
	return v.Gather(from).Scatter(to, n), len(to) > 0
}

// toGo is Σ decayᵏ·v of the token k places on, to the end of each answer: a scan by doubling.
func (a answers) toGo(v tape.Value, decay float64) tape.Value {
	for places := 1; ; places, decay = 2*places, decay*decay {
		rest, some := a.later(v, places)
		if !some {
			return v
		}
		v = v.Add(rest.Scale(decay))
	}
}

// of are the rows of v, which has one for each answer, that a column names.
func (a answers) of(column string, v tape.Value) tape.Value { return v.Gather(a.indexes(column)) }

// margin is, for each pair, v of the chosen answer less v of the rejected one.
func (a answers) margin(v tape.Value) tape.Value { return a.of("chosen", v).Sub(a.of("rejected", v)) }

// implicit is the margin of DPO.
func (a answers) implicit() tape.Value { return a.margin(a.total(a.gain())) }

// logistic is −ln σ(beta·u).
func (a answers) logistic(u tape.Value) tape.Value { return u.Scale(-a.Float("beta")).Softplus() }

// linkHypers are those of [answers.link], before others.
func linkHypers(beta float64, more ...optim.Hyper) []optim.Hyper {
	return append([]optim.Hyper{
		strength(beta), oneOf("link", "from the margin to the loss", "logistic", "hinge", "ipo"),
		number("label_smoothing", 0, 0, 0.5, "share of labels taken to be wrong (logistic)"),
	}, more...)
}

// link is the loss of each margin.
func (a answers) link(u tape.Value) tape.Value {
	switch beta, wrong := a.Float("beta"), a.Float("label_smoothing"); {
	case a.is("link", "hinge"):
		return u.Scale(-beta).Above(-1)
	case a.is("link", "ipo"):
		return a.squared(u.Plus(-0.5 / beta))
	case wrong > 0:
		return a.logistic(u).Scale(1 - wrong).Add(a.logistic(u.Neg()).Scale(wrong))
	}
	return a.logistic(u)
}

// withPairs are the columns of a loss over pairs.
func withPairs(more ...string) []string { return append([]string{"chosen", "rejected"}, more...) }

// those are the members of a group for which keep holds.
func (a answers) those(group []int, keep func(i int) bool) []int {
	out := a.tape.Ints(len(group))[:0]
	for _, i := range group {
		if keep(i) {
			out = append(out, i)
		}
	}
	return out
}

// ranked are all pairs within groups whose first has the higher score.
func (a answers) ranked(score []float64) (better, worse []int) {
	most := 0
	a.lists("group", func(group []int) { most += len(group) * (len(group) - 1) / 2 })
	better, worse = a.tape.Ints(most)[:0], a.tape.Ints(most)[:0]
	a.lists("group", func(group []int) {
		for _, i := range group {
			for _, j := range group {
				if score[i] > score[j] {
					better, worse = append(better, i), append(worse, j)
				}
			}
		}
	})
	return better, worse
}

// groupSum is, for each answer, the sum of v over its group, without a derivative.
func (a answers) groupSum(v tape.Value) tape.Value {
	out := a.tape.Full(v.Rows(), 1, 0)
	a.lists("group", func(group []int) {
		sum := 0.0
		for _, i := range group {
			sum += v.Data()[i]
		}
		for _, i := range group {
			out.Data()[i] = sum
		}
	})
	return out
}

// groupSize is the size of each answer's group.
func (a answers) groupSize() tape.Value { return a.groupSum(a.tape.Full(a.Get("group").Rows(), 1, 1)) }

// groupMean is, for each answer, the mean of v over its group.
func (a answers) groupMean(v tape.Value) tape.Value { return a.groupSum(v).Div(a.groupSize()) }

// standardized is (v − mean)/(deviation + eps) within groups. The deviation divides by n − 1.
func (a answers) standardized(v tape.Value, eps float64) tape.Value {
	d := v.Sub(a.groupMean(v))
	return d.Div(a.groupSum(d.Mul(d)).Div(a.groupSize().Plus(-1).Max(a.tape.Number(1))).Sqrt().Plus(eps))
}

// overGroups is the mean of a number over the groups.
func (a answers) overGroups(f func(group []int) tape.Value) tape.Value {
	sum := a.tape.Number(0)
	n := a.lists("group", func(group []int) { sum = sum.Add(f(group)) })
	return sum.Scale(1 / float64(max(1, n)))
}

// clipped is the pessimistic surrogate −min(A·w, A·clip(w, 1 − lo, 1 + hi)).
func (a answers) clipped(w, advantage tape.Value, lo, hi float64) tape.Value {
	return a.lesser(advantage.Mul(w), advantage.Mul(a.within(w, 1-lo, 1+hi))).Neg()
}

// ratioClip is a hyper-parameter that bounds a ratio of probabilities.
func ratioClip(name string, value float64) optim.Hyper {
	return number(name, value, 1e-6, 1, "how far a ratio of probabilities may leave 1")
}

// excess is eˣ − 1 − x, whose mean over log-ratios estimates a KL divergence.
func (answers) excess(x tape.Value) tape.Value { return x.Exp().Plus(-1).Sub(x) }
