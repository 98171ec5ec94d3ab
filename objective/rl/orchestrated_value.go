package rl

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"tributary/objective"
	"tributary/optim"
)

func init() {
	objective.Register(objective.Def{
		Name:  "orchestrated_value",
		Doc:   "Q-learning with the reward split into channels, each learned in a mapped space",
		Paper: "Fatemi and Tavakoli, ICLR 2022; microsoft/orchestrated-value-mapping map_dqn_agent.py",
		Formula: `The model has a head q for each channel, with a map f and a weight L; Q = Σ L·f⁻¹(q). With the target's greedy action, each head takes

    u = r_channel + gamma·f⁻¹(q′)
    Huber(f(f⁻¹(q) + beta_reg·(u − f⁻¹(q))) − q)

where unmapped values are clipped to 0 … 1/(1 − gamma).`,
		Notes: []string{"In config_2 the reference gives an upper channel a negative reward where it should have none; underflow: true repeats that.", "The target is copied every 100 updates; the authors' every 8,000 moves."},
		Hypers: []optim.Hyper{choice("decomposition", "of the reward", "polar", "config_1", "config_2", "two_ensemble_polar"), count("levels", 2, 1, 4, "orders of magnitude in config_1 and config_2"),
			{Name: "maps", Default: "loglin", Doc: "log, loglin or identity; several, joined by +, go to the heads in turn"}, {Name: "underflow", Default: false, Doc: "see the note"},
			number("beta_reg", 0.1, 0, 1, "step in the unmapped space"), number("c", 0.5, 1e-3, inf, "scale of the logarithm"), number("log_eps", 0.01687, 1e-30, 1, "least argument of the logarithm"), number("gamma", 0.96, 0, 0.9999, "discount"), epsilonHyper},
		Columns: withNext, Estimate: true,
		Shadow: func(optim.Values) optim.ShadowSpec { return optim.ShadowSpec{Rate: 1, Every: 100, Reference: true} },
		Policy: &objective.Policy{World: "tables", Settings: replaySettings, ActionValues: true, Target: true,
			Outputs: func(v optim.Values, s objective.Shape) int { return len(channels(v)) * s.Outputs },
			Act:     func(b *batch, z value) value { return explore(b, orchestrate(b, z)) },
			Check: func(v optim.Values, s objective.Shape) error {
				known := []string{"log", "loglin", "identity"}
				for kind := range strings.SplitSeq(v.String("maps"), "+") {
					if !slices.Contains(known, kind) {
						return fmt.Errorf("maps: %s", optim.NoneOf(kind, known))
					}
				}
				return discrete(v, s)
			}},
		Loss: func(b *batch) value {
			next, loss := b.Get(objective.Target+"next_outputs"), b.Tape().Number(0)
			actions, best, most := indices(b.Get("actions")), greedy(orchestrate(b, next)), 1/(1-b.Float("gamma"))
			for i, c := range channels(b.Hyper) {
				plain := func(y float64) float64 { return min(max(c.inverse(y), 0), most) }
				q := head(b, b.Get("outputs"), i).GatherCols(actions)
				now, u := mapped(q, plain), mapped(b.Get("rewards"), c.reward).Add(future(b, mapped(head(b, next, i).GatherCols(best), plain)))
				loss = loss.Add(huber(mapped(now.Add(u.Sub(now).Scale(b.Float("beta_reg"))), c.apply).Sub(q), 1).Mean())
			}
			return loss
		},
	})
}

func head(b *batch, z value, i int) value { return z.Columns(i*b.Shape.Outputs, (i+1)*b.Shape.Outputs) }

// orchestrate joins the heads to action values.
func orchestrate(b *batch, z value) value {
	q := b.Tape().Number(0)
	for i, c := range channels(b.Hyper) {
		q = q.Add(mapped(head(b, z, i), c.inverse).Scale(c.weight))
	}
	return q
}

// channel is a part of the reward with the space in which it is learned.
type channel struct {
	weight float64
	reward func(r float64) float64
	kind   string
	c, eps float64
}

func (m channel) apply(x float64) float64 {
	switch {
	case m.kind == "identity":
		return x
	case m.kind == "loglin" && x > 1:
		return m.c * (x - 1)
	}
	return m.c * math.Log(max(x, m.eps))
}

func (m channel) inverse(y float64) float64 {
	switch {
	case m.kind == "identity":
		return y
	case m.kind == "loglin" && y > 0:
		return y/m.c + 1
	}
	return math.Exp(min(y/m.c, 80))
}

func channels(v optim.Values) (all []channel) {
	kinds, signs, levels := strings.Split(v.String("maps"), "+"), []float64{1, -1}, v.Int("levels")
	switch v.String("decomposition") {
	case "polar":
		levels = 1
	case "two_ensemble_polar":
		signs, levels = []float64{0.5, -0.5, 0.5, -0.5}, 1
	}
	for _, sign := range signs {
		for level := range levels {
			width, part := band(v, level, level == levels-1)
			all = append(all, channel{sign * width, func(r float64) float64 { return math.Abs(sign) * part(r*math.Copysign(1, sign)) },
				kinds[len(all)%len(kinds)], v.Float("c"), v.Float("log_eps")})
		}
	}
	return all
}

// band returns the weight of an order of magnitude, and its share of a reward.
func band(v optim.Values, level int, last bool) (width float64, part func(r float64) float64) {
	upper := math.Pow10(level)
	lower := math.Floor(upper / 10)
	if v.String("decomposition") == "config_1" {
		return upper, func(r float64) float64 {
			if r <= lower || r > upper && !last {
				return 0
			}
			return min(r/upper, 1)
		}
	}
	width, underflow := upper-lower, v.Bool("underflow")
	return width, func(r float64) float64 {
		if r <= lower && underflow {
			return -lower / width
		}
		return min(max(r-lower, 0), width) / width
	}
}
