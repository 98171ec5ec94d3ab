package privacy

import (
	"math"

	"tributary/internal/base/portable"
	"tributary/internal/base/vec"
	"tributary/internal/core/aggregate"
	"tributary/optim"
)

// The settings of adaptive clipping, from Andrew et al., arXiv:1905.03871.
const (
	firstClip      = 0.1
	targetQuantile = 0.5
	clipRate       = 0.2
)

// mean is the aggregation rule of DP-FedAvg (McMahan et al., arXiv:1710.06963):
//
//	out = (Σᵢ inᵢ·min(1, C/‖inᵢ‖) + N(0, (sumNoise·C)²)) / expected
//
// Updates and noise are rounded to a common grid and added as integers, because the low bits of a floating-point sum
// would reveal the updates. The grid is coarse compared with the resolution of the normal draws.
//
// The rule's scalars are a factor for each update and one for the sum. With adaptive clipping its state is log(C/clip).
type mean[T optim.Float] struct {
	spec     aggregate.Spec
	expected float64
	clip     float64 // C in the first round
	sumNoise float64

	quantile, rate float64 // of adaptive clipping
	countNoise     float64 // standard deviation of the noise on the number of unclipped updates

	clipUnits  float64 // grid steps in the length C
	countUnits float64 // grid steps in a count of 1
	margin     float64 // share of C that is kept free for the rounding errors of a norm
	normal     func(key Key, dst []float64, at int)
}

// NewMean returns the aggregation rule that the plan's accountant assumes. Each step needs a [Key] in
// [aggregate.Step.Secret], and the model's layout.
func NewMean[T optim.Float](p *Plan) aggregate.Rule[T] {
	r := &mean[T]{expected: float64(p.Expected), clip: p.Clip, sumNoise: p.Noise, countUnits: 1 << 16, margin: 0x1p-20, normal: Key.Normal}
	r.spec = aggregate.Spec{Name: "private mean", By: aggregate.ByUniform, Passes: []aggregate.Pass{{Sums: aggregate.Norms}},
		Coef: func(rows int) int { return rows + 1 }, Fold: aggregate.FoldByNorm, Shortens: true, Fixed: true, Private: true}
	if p.Clip == 0 {
		// The paper's expected/20 would leave no budget for the sum in a small round.
		r.spec.State, r.clip, r.quantile, r.rate, r.countNoise = 1, firstClip, targetQuantile, clipRate, max(r.expected/20, p.Noise)
		r.sumNoise = sumNoise(p.Noise, r.countNoise)
	}
	r.clipUnits = 0x1p32 / r.sumNoise
	return r
}

// sumNoise returns the noise multiplier of the sum with which the sum and the count together cost as much as one
// mechanism with the multiplier total. One client changes the count by ½.
func sumNoise(total, countNoise float64) float64 {
	return 1 / math.Sqrt(1/(total*total)-1/(4*countNoise*countNoise))
}

// Spec returns the description of the aggregation rule.
func (r *mean[T]) Spec() *aggregate.Spec { return &r.spec }

// Solve finds the factors that clip the updates and convert them to grid steps, and adapts the clipping norm.
func (r *mean[T]) Solve(k *aggregate.Step) {
	clip := r.clip
	if r.spec.State > 0 {
		clip *= portable.Exp(k.State[0])
	}
	// Rounding moves each element by up to half a step, and the rounded update must still be no longer than C.
	length := r.clipUnits*(1-r.margin) - math.Sqrt(float64(k.Layout.P))/2
	// Each update counts ±½ and not 1 or 0. Otherwise adding a client would change the count by twice what sumNoise assumes.
	count := 0.0
	for i := range k.M {
		norm := math.Sqrt(k.Sums[0][i])
		k.Coef[i], k.Weights[i] = length/max(norm, clip), clip/max(norm, clip)/r.expected
		if count -= 0.5; norm <= clip {
			count++
		}
	}
	k.Coef[k.M] = clip / r.clipUnits / r.expected
	if r.spec.State > 0 {
		var draw [1]float64
		r.normal(Key(k.Secret).with("count", k.T), draw[:], 0)
		count += math.RoundToEven(draw[0]*r.countNoise*r.countUnits) / r.countUnits
		next := k.State[0] - float64(r.rate*(count/r.expected+0.5-r.quantile))
		k.Next[0] = min(max(next, portable.Log(MinClip/r.clip)), portable.Log(MaxClip/r.clip))
	}
}

// Combine adds the noise and the clipped updates. The noise depends only on the secret, the step and the parameter, so
// an update rule that makes several passes sees the same sum in each.
func (r *mean[T]) Combine(k *aggregate.Step, s *aggregate.Span[T]) {
	key, deviation := Key(k.Secret).with("sum", k.T), r.sumNoise*r.clipUnits
	var draws [noiseBlock]float64
	var sums [noiseBlock]int64
	for lo := 0; lo < len(s.Out); {
		n := min(len(s.Out)-lo, noiseBlock-(s.At+lo)%noiseBlock)
		r.normal(key, draws[:n], s.At+lo)
		for i, x := range draws[:n] {
			sums[i] = int64(math.RoundToEven(x * deviation))
		}
		for i := 0; i < n && s.Added != nil; i++ {
			sums[i] += s.Added[lo+i]
		}
		vec.AddRounded(sums[:n], s.Rows[:k.M], lo, k.Coef[:k.M])
		vec.FromFixed(s.Out[lo:lo+n], sums[:n], k.Coef[k.M])
		lo += n
	}
}
