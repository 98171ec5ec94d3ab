package propose

import (
	"fmt"
	"math"
	"slices"

	"tributary/internal/research/net"
	"tributary/tape"
)

// NAP is a transformer for Bayesian optimisation that maximises a function. From the points evaluated so far it
// predicts the function's value at candidate points, and derives a policy for choosing the next one.
//
// Maraval et al., "End-to-End Meta-Bayesian Optimisation with Transformer Neural Processes",
// NeurIPS 2023, arXiv:2305.15930.
type NAP struct {
	Width, Hidden, Layers, Heads int
	Buckets                      int
	Low, High                    float64 // range of values that the buckets cover
	Acquisition                  string  // "ei", "ucb", or "mlp" for a network of width AcquisitionWidth
	AcquisitionWidth             int
	Temperature                  float64
	Top                          int // number of top candidates that the policy chooses from
}

// Proposal is the output of [NAP.Propose], with one row per candidate.
type Proposal struct {
	Prediction  tape.Value // logits of the buckets
	Acquisition tape.Value
	LogPolicy   tape.Value // log-probabilities; about [Never] for excluded candidates
	Value       tape.Value // the critic's value of the state, a scalar
}

// Never is the logit of a candidate that must not be chosen. It is finite so that gradients stay finite.
const Never = -1e30

// Propose runs the network and returns its predictions and policy for the candidates. seen holds the points evaluated
// so far and y their values. state holds the best value so far and the fraction of the budget used.
func (p *NAP) Propose(n *net.Net, seen [][]float64, y []float64, candidates [][]float64, state [2]float64) (out Proposal) {
	all, embedded := len(seen)+len(candidates), n.Linear("x_encoder.", n.Rows(slices.Concat(seen, candidates)...), p.Width)
	places, mask := make([]int, all), n.Full(all, all, Never)
	for i := range places { // each row attends to what was seen, and to itself
		places[i], mask.Data()[i*all+i] = i, 0
		clear(mask.Data()[i*all:][:len(seen)])
	}
	h := embedded.Add(n.Linear("y_encoder.", n.Column(y), p.Width).Scatter(places[:len(seen)], all))
	for layer := range p.Layers {
		h = p.encode(n, fmt.Sprintf("transformer_encoder.layers.%d.", layer), h, mask)
	}
	open, now := places[len(seen):], n.Rows(state[:])
	out.Prediction = n.Linear("bucket_decoder.2.", gelu(n.Linear("bucket_decoder.0.", h.Gather(open), p.Hidden)), p.Buckets)
	out.Acquisition = p.acquire(n, out.Prediction.Softmax(), embedded.Gather(open), now).Scale(1 / p.Temperature)
	out.Value = n.Linear("value_head.2.", n.Linear("value_head.0.", now, p.Width).Tanh(), 1)
	excluded := make([]float64, len(candidates))
	for i, x := range candidates {
		if slices.ContainsFunc(seen, func(s []float64) bool { return slices.Equal(s, x) }) {
			excluded[i] = Never
		}
	}
	logits := out.Acquisition.Add(n.Column(excluded))
	least := slices.Sorted(slices.Values(logits.Data()))[max(0, len(candidates)-p.Top)]
	out.LogPolicy = logits.Add(logits.Neg().Step(-least).Scale(Never)).T().LogSoftmax().T()
	return out
}

// encode is a layer of the transformer, normalized after each residual.
func (p *NAP) encode(n *net.Net, name string, h, mask tape.Value) tape.Value {
	norm := func(name string, x tape.Value) tape.Value {
		x = x.Sub(x.SumRows().Scale(1 / float64(p.Width)))
		x = x.Div(x.Mul(x).SumRows().Scale(1 / float64(p.Width)).Plus(1e-5).Sqrt())
		return x.Mul(n.Param(name+"weight", 1, p.Width, net.Constant(1))).Add(n.Param(name+"bias", 1, p.Width, net.Constant(0)))
	}
	qkv, heads, each := n.Linear(name+"self_attn.in_proj_", h, 3*p.Width), n.Full(h.Rows(), 0, 0), p.Width/p.Heads
	for at := 0; at < p.Width; at += each {
		part := func(i int) tape.Value { return qkv.Columns(i*p.Width+at, i*p.Width+at+each) }
		heads = heads.ConcatCols(attention(part(0), part(1), each).Add(mask).Softmax().Dot(part(2)))
	}
	h = norm(name+"norm1.", h.Add(n.Linear(name+"self_attn.out_proj.", heads, p.Width)))
	return norm(name+"norm2.", h.Add(n.Linear(name+"linear2.", gelu(n.Linear(name+"linear1.", h, p.Hidden)), p.Width)))
}

// gelu is x·Φ(x), with its first derivative.
func gelu(x tape.Value) tape.Value {
	below := x.Tape().Full(x.Rows(), x.Cols(), 0)
	for i, v := range x.Data() {
		below.Data()[i] = math.Erfc(-v/math.Sqrt2) / 2
	}
	density := x.Mul(x).Scale(-0.5).Exp().Scale(1 / math.Sqrt(2*math.Pi)).Detach()
	return x.Mul(below.Add(density.Mul(x.Sub(x.Detach()))))
}

func (p *NAP) bucketWidth() float64 { return (p.High - p.Low) / float64(p.Buckets) }

// acquire says how much each candidate promises.
func (p *NAP) acquire(n *net.Net, buckets, embedded, state tape.Value) tape.Value {
	low := n.Full(1, p.Buckets, p.Low)
	for b := range p.Buckets {
		low.Data()[b] += float64(b) * p.bucketWidth()
	}
	switch p.Acquisition {
	case "ei":
		best := state.Columns(0, 1)
		return buckets.Mul(low.Plus(p.bucketWidth()).Add(low.Max(best)).Scale(0.5).Sub(best).Above(0)).SumRows()
	case "ucb":
		middle := low.Plus(p.bucketWidth() / 2)
		mean := buckets.Mul(middle).SumRows()
		far := middle.Sub(mean)
		return mean.Add(buckets.Mul(far).Mul(far).SumRows().Sqrt().Scale(2))
	}
	h := buckets.ConcatCols(embedded).ConcatCols(state.Spread(buckets.Rows(), 2))
	for layer := 0; layer < 6; layer += 2 {
		h = n.Linear(fmt.Sprintf("af_decoder.%d.", layer), h, p.AcquisitionWidth).Above(0)
	}
	return n.Linear("af_decoder.6.", h, 1)
}

// PredictionLoss returns the mean negative log-density of the true values y under the bucket logits prediction.
func (p *NAP) PredictionLoss(prediction tape.Value, y []float64) tape.Value {
	buckets := make([]int, len(y))
	for i := range y {
		buckets[i] = min(max(int(math.Ceil((y[i]-p.Low)/p.bucketWidth()))-1, 0), p.Buckets-1)
	}
	return prediction.LogSoftmax().GatherCols(buckets).Mean().Neg().Plus(math.Log(p.bucketWidth()))
}

// Reward returns −log₁₀ regret, the reward of a step. regret is the gap between the optimum and the best value seen.
func Reward(regret float64) float64 { return -math.Log10(max(regret, 1e-20)) }

// PolicyLoss returns the clipped PPO loss that NAP and Symbol use. now and then are row vectors with the
// log-probabilities of the actions under the current policy and under the policy that took them. The advantages are
// standardized first.
func PolicyLoss(now, then tape.Value, advantages []float64, clip float64) tape.Value {
	a := now.Tape().Matrix(1, len(advantages), advantages)
	a = a.Sub(a.Mean())
	a, ratio := a.Div(a.Mul(a).Mean().Plus(1e-100).Sqrt()), now.Sub(then).Exp()
	return ratio.Mul(a).Min(ratio.Clip(1-clip, 1+clip).Mul(a)).Mean().Neg()
}
