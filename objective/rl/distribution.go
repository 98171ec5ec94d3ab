package rl

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/objective"
	"tributary/tape"
)

// Logits describe a categorical distribution or, for continuous actions, a Gaussian: the
// means, then the log standard deviations.

// The range of a log standard deviation.
const minLogStd, maxLogStd = -5, 2

// BoundLogStd clamps the model output x to the allowed range of a Gaussian policy's log standard deviation.
func BoundLogStd(x float64) float64 { return min(max(x, minLogStd), maxLogStd) }

func gaussian(logits value) (mean, logStd value) {
	n := logits.Cols() / 2
	return logits.Columns(0, n), logits.Columns(n, 2*n).Clip(minLogStd, maxLogStd)
}

// LogProbability returns the log-probability of each row's action under the policy outputs logits. The policy is
// Gaussian if the batch has continuous actions, and categorical otherwise.
func LogProbability(b *objective.Batch, logits, actions tape.Value) tape.Value {
	if !b.Shape.Continuous {
		return logits.GatherCols(indices(actions)).Sub(logits.LogSumExp())
	}
	mean, logStd := gaussian(logits)
	return square(actions.Sub(mean).Div(logStd.Exp())).Plus(math.Log(2 * math.Pi)).Scale(-0.5).Sub(logStd).SumRows()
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
			return logStd.Plus(math.Log(2*math.Pi*math.E) / 2).SumRows()
		}
		l := b.Get("logits").LogSoftmax()
		return l.Exp().Mul(l).SumRows().Neg()
	})
}

// divergence is KL(p‖q) of each row.
func divergence(b *batch, p, q value) value {
	if !b.Shape.Continuous {
		l := p.LogSoftmax()
		return l.Exp().Mul(l.Sub(q.LogSoftmax())).SumRows()
	}
	mp, sp := gaussian(p)
	mq, sq := gaussian(q)
	return sp.Scale(2).Exp().Add(square(mp.Sub(mq))).Div(sq.Scale(2).Exp()).Plus(-1).Scale(0.5).Add(sq).Sub(sp).SumRows()
}

// Sample draws an action from the softmax of logits with the Gumbel-max trick, using the random key k.
func Sample(logits []float64, k rng.Key) (action int) {
	top := math.Inf(-1)
	for a, z := range logits {
		if z -= math.Log(-math.Log(k.Float64(uint64(a)))); z > top {
			action, top = a, z
		}
	}
	return action
}
