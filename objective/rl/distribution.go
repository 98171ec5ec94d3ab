package rl

import (
	"math"

	"tributary/internal/rng"
	"tributary/objective"
	"tributary/tape"
)

// Logits describe a categorical distribution or, for continuous actions, a Gaussian: the
// means, then the log standard deviations.

// The range of a log standard deviation.
const minLogStd, maxLogStd = -5, 2

// BoundLogStd is the log standard deviation that an output stands for.
func BoundLogStd(x float64) float64 { return min(max(x, minLogStd), maxLogStd) }

func gaussian(logits value) (mean, logStd value) {
	n := logits.Cols() / 2
	return logits.Columns(0, n), logits.Columns(n, 2*n).Clip(minLogStd, maxLogStd)
}

// LogProbability is that of each row's action under its logits.
func LogProbability(b *objective.Batch, logits, actions tape.Value) tape.Value {
	if !b.Shape.Continuous {
		return logits.Pick(indices(actions)).Sub(logits.LogSumExp())
	}
	mean, logStd := gaussian(logits)
	return square(actions.Sub(mean).Div(logStd.Exp())).Plus(math.Log(2 * math.Pi)).Scale(-0.5).Sub(logStd).Across()
}

func logp(b *batch) value {
	return column(b, "logp", func() value { return LogProbability(b, b.Get("logits"), b.Get("actions")) })
}

// logRatio compares the policy with the one that sampled. It is bounded, so that ratios are finite.
// A rollout stores float32: where logp rounds to what is stored, the ratio is exactly 1.
func logRatio(b *batch) value {
	now, old := logp(b), b.Get("old_logp").Plus(0)
	for i, x := range now.Data() {
		if float64(float32(x)) == old.Data()[i] {
			old.Data()[i] = x
		}
	}
	return now.Sub(old).Clip(-20, 20)
}

func ratio(b *batch) value { return column(b, "ratio", func() value { return logRatio(b).Exp() }) }

func entropy(b *batch) value {
	return column(b, "entropy", func() value {
		if b.Shape.Continuous {
			_, logStd := gaussian(b.Get("logits"))
			return logStd.Plus(math.Log(2*math.Pi*math.E) / 2).Across()
		}
		l := b.Get("logits").LogSoftmax()
		return l.Exp().Mul(l).Across().Neg()
	})
}

// divergence is KL(p‖q) of each row.
func divergence(b *batch, p, q value) value {
	if !b.Shape.Continuous {
		l := p.LogSoftmax()
		return l.Exp().Mul(l.Sub(q.LogSoftmax())).Across()
	}
	mp, sp := gaussian(p)
	mq, sq := gaussian(q)
	return sp.Scale(2).Exp().Add(square(mp.Sub(mq))).Div(sq.Scale(2).Exp()).Plus(-1).Scale(0.5).Add(sq).Sub(sp).Across()
}

// Sample draws from the softmax of logits, by Gumbel noise.
func Sample(logits []float64, k rng.Key) (action int) {
	top := math.Inf(-1)
	for a, z := range logits {
		if z -= math.Log(-math.Log(k.Float64(uint64(a)))); z > top {
			action, top = a, z
		}
	}
	return action
}
