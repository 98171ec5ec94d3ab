package letters

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/internal/research/prefer"
)

// How reward models are trained.
const (
	proxyEpochs = 5
	proxyRate   = 0.05
	proxyNoise  = 0.3 // deviation of the first weights, which few labels do not wash out
)

// proxy is a reward model with a weight for each move.
type proxy []float64

func (p proxy) reward(a answer) float64 { return a.sum(p) }

// fit descends the loss of Bradley and Terry on pairs of a chosen and a rejected answer.
func (p proxy) fit(pairs [][2]answer, k rng.Key) {
	order := make([]int, len(pairs))
	for epoch := range uint64(proxyEpochs) {
		k.With(epoch).Perm(order)
		for _, i := range order {
			step := proxyRate * prefer.Sigmoid(p.reward(pairs[i][1])-p.reward(pairs[i][0]))
			for _, a := range pairs[i] {
				for t := range a.len() {
					p[a.move(t)] += step
				}
				step = -step
			}
		}
	}
}

// rewardModel trains the one that the job asks for on pairs of the survey; nil if it asks for none.
// The members of an ensemble differ in their seed only.
func (w *letters) rewardModel() func(answer) float64 {
	rule, k := w.Hyper.String("reward_model"), w.key.WithString("proxy")
	if rule == "none" {
		return nil
	}
	var pairs [][2]answer
	for i := 0; i < len(w.survey.answers); i += 2 {
		a, b := w.survey.answers[i], w.survey.answers[i+1]
		if k.Float64(uint64(i)) >= w.rate(a, b, w.gold(a)-w.gold(b)) {
			a, b = b, a
		}
		pairs = append(pairs, [2]answer{a, b})
	}
	member := func(i int) proxy {
		p, k := make(proxy, moves), k.With(uint64(i))
		for m := range p {
			p[m] = proxyNoise * k.Normal(uint64(m))
		}
		p.fit(pairs, k)
		return p
	}
	switch rule {
	case "single":
		return member(0).reward
	case "charm":
		return w.calibrated(member(0), k.WithString("arena")).reward
	}
	members := make([]proxy, w.Hyper.Int("members"))
	for i := range members {
		members[i] = member(i)
	}
	e, rewards := prefer.Ensemble{Rule: rule, Penalty: w.Hyper.Float("penalty")}, make([]float64, len(members))
	return func(a answer) float64 {
		for i, p := range members {
			rewards[i] = p.reward(a)
		}
		return e.Reward(rewards)
	}
}

// calibrated trains p on, with labels of its own that are corrected by the true ratings of two
// writers: a terse one, and the first policy, which a model with a taste for length overrates.
func (w *letters) calibrated(p proxy, k rng.Key) proxy {
	const each = 24
	var terse, wordy []answer
	writer := w.start.changed(func(_ int, row []float64) { row[end] += 2 })
	for prompt := range prompts {
		terse, wordy = append(terse, w.some(writer, prompt, each, k.With(0))...), append(wordy, w.some(&w.start, prompt, each, k.With(1))...)
	}
	wins, losses := 0.5, 0.5
	for i, a := range terse {
		x := prefer.Sigmoid(w.sharpness * (w.gold(a) - w.gold(wordy[i])))
		wins, losses = wins+x, losses+1-x
	}
	arena := prefer.Arena{Scores: [][]float64{scored(terse, p.reward), scored(wordy, p.reward)},
		Elo: []float64{400 * math.Log10(wins/losses), 0}, Temperature: 0.1}
	offsets, pairs := arena.Offsets(), make([][2]answer, len(terse))
	for i := range pairs {
		if pairs[i] = [2]answer{terse[i], wordy[i]}; arena.Scores[0][i]+offsets[0] < arena.Scores[1][i]+offsets[1] {
			pairs[i] = [2]answer{wordy[i], terse[i]}
		}
	}
	p.fit(pairs, k)
	return p
}
