package letters

import "tributary/internal/research/prefer"

const (
	stepLen       = 4 // tokens of a step or turn
	continuations = 9 // that estimate the value of a prefix
)

// stepReward is the true reward of the step that has token t.
func (w *letters) stepReward(a answer, t int) (sum float64) {
	for i := t - t%stepLen; i < min(a.len(), t-t%stepLen+stepLen); i++ {
		sum += w.rewardOf(a.move(i))
	}
	return sum
}

// stepLabel is, at the last token of a step, 1 if the reward so far is positive and 0 if not. It
// is −1 at other tokens.
func (w *letters) stepLabel(a answer, t int) float64 {
	if (t+1)%stepLen != 0 && t+1 < a.len() {
		return -1
	}
	return bit(w.gold(a.prefix(t+1)) > 0)
}

// storeSegments gives every token the advantage of its segment.
func (s *sampling) storeSegments(out []float32) {
	interval := s.Hyper.Int("interval")
	if form := s.Hyper.String("segments"); form != "chain" {
		levels := prefer.TreeAdvantages(scored(s.group, s.reward), 2, form == "tree_std")
		for i, a := range s.group {
			for t := range a.len() {
				out[i*s.Steps+t] = float32(levels[min(t/interval, len(levels)-1)][i])
			}
		}
		return
	}
	cuts, value := prefer.Segments{Threshold: 1, Interval: interval}, s.prefixValue()
	if threshold, ok := s.Loss.Hyper()["threshold"].(float64); ok {
		cuts.Threshold = threshold
	}
	for i, a := range s.group {
		p := make([]float64, a.len())
		for t := range p {
			p[t] = s.writer.p[a.move(t)]
		}
		for t, x := range cuts.Advantages(p, s.reward(a), func(tokens int) float64 { return value(a.prefix(tokens)) }) {
			out[i*s.Steps+t] = float32(x)
		}
	}
}

// prefixValue returns the expected reward of what begins with a prefix, which it may overwrite:
// exact from the oracle values, else a mean over continuations.
func (s *sampling) prefixValue() func(prefix answer) float64 {
	if s.oracle == "values" {
		rest := s.chain(s.writer, s.cue()).values(s.rewardOf)
		return func(a answer) float64 { return s.gold(a) + rest[a.len()][a.token(a.len()-1)] }
	}
	k, draws := s.draws.WithString("continue"), uint64(0)
	return func(a answer) (mean float64) {
		tokens := a[1]
		for range continuations {
			a[1], draws = tokens, draws+1
			mean += s.reward(s.writer.write(a, k.With(draws))) / continuations
		}
		return mean
	}
}
