package prefer_test

import (
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/internal/research/prefer"
	"tributary/internal/test/golden"
)

// TestGolden replays the files of all preference papers: losses by their names in package
// objective, the rest through this package. Many files have both.
func TestGolden(t *testing.T) {
	files, _ := filepath.Glob(filepath.Join(golden.Dir, "*.json.gz"))
	if len(files) < 68 {
		t.Errorf("%d golden files, want 68", len(files))
	}
	byFile := map[string]func(*golden.Case){}
	for _, file := range files {
		file = strings.TrimSuffix(filepath.Base(file), ".json.gz")
		name, _, _ := strings.Cut(file, "-")
		switch {
		case functions[name] != nil:
			byFile[file] = functions[name]
		case losses[name] != nil:
			byFile[file] = func(c *golden.Case) { losses[name](c).check(name) }
		default:
			byFile[file] = func(c *golden.Case) { pairs(c).check(name) }
		}
	}
	golden.Replay(t, "", byFile)
}

func pairs(c *golden.Case, more ...string) *batch {
	return newBatch(c, append([]string{"*_w", "*_l"}, more...)...).paired("logp_w").
		with("logp", "ref", "len", "previous", "other_rewards=reward", "win_rate=r", "degree", "degree_logits")
}

func tokens(c *golden.Case) *batch {
	b := newBatch(c).padded("mask", 0).with("reward", "correct=reward", "group", "level", "ref_rewards", "greedy_reward=baseline")
	if size := c.Inputs.Int("group"); size > 0 {
		b.set("group", series(len(c.Inputs.List("reward")), func(i int) int { return i / size }))
	}
	return b
}

func grouped(c *golden.Case) *batch {
	c.Inputs["length"] = c.Inputs["std"]
	return tokens(c)
}

// scored derives the reference's log-probabilities from its scores.
func (b *batch) scored() *batch {
	z, token := b.columns["ref_logits"], b.columns["token"].data
	return b.set("ref", series(len(token), func(i int) float64 {
		row := slices.Clone(z.data[i*z.width:][:z.width])
		prefer.Normalize(row)
		return row[int(token[i])]
	}))
}

// atEnd gives the number of each answer to its last token.
func (b *batch) atEnd(name string, x []float64) *batch {
	answer := b.columns["answer"].data
	return b.set(name, series(len(answer), func(i int) float64 {
		if i+1 < len(answer) && answer[i+1] == answer[i] {
			return 0
		}
		return x[int(answer[i])]
	}))
}

// advantages compares what a loss of the kind of grpo makes of answers in groups of a size.
func (b *batch) advantages(name string, size int) {
	n := len(b.Inputs.List("correct"))
	zero := make([]float64, n)
	l := b.set("logp", zero).set("old", zero).set("len", zero).set("group", series(n, func(i int) int { return i / size })).with("correct", "len").take(name)
	l.Take()
	same(b.Case, b.Expect, "advantage", l.Value("advantage").Data()...)
}

// losses are the batches of those that are not plain pairs.
var losses = map[string]func(c *golden.Case) *batch{
	"a_star_po": tokens, "disco": tokens, "remax": tokens, "rpg": tokens, "trpa": tokens, "grpo": grouped, "dr_grpo": grouped,
	"apa": func(c *golden.Case) *batch {
		return tokens(c).tokens("token_reward=reward", "value", "old_value", "ref=old")
	},
	"cgpo": func(c *golden.Case) *batch {
		n, groups := len(c.Inputs.List("logp")), len(c.Inputs.List("base_logp"))
		lengths := append(flat(c.Inputs["len"]), make([]float64, groups)...)
		if c.Inputs.Text("form") == "crpg" { // the code counts tokens in a way of its own
			clear(lengths)
			lengths[0] = c.Inputs.Float("tokens")
		}
		return newBatch(c, "*", "base_*").with("logp", "ref", "reward", "judge").set("len", lengths).
			set("base", series(n+groups, func(i int) int { return i / n })).
			set("group", append(series(n, func(i int) int { return i * groups / n }), series(groups, func(i int) int { return i })...))
	},
	"dmpo": func(c *golden.Case) *batch { return pairs(c).padded("turn", -1).tokens("turn") },
	"full_step_dpo": func(c *golden.Case) *batch {
		return newBatch(c).padded("weight", 0).tokens("step_reward=weight").with("reward").set("group", make([]float64, len(c.Inputs.List("reward"))))
	},
	"inpo": func(c *golden.Case) *batch { return pairs(c).with("initial=ref", "ref=prev") },
	"ipl": func(c *golden.Case) *batch {
		return newBatch(c, "*_2", "*_1").paired("q_1").padded("q", math.NaN()).tokens("q", "next_value=next_v").with("preference=label", "value=v", "target_q")
	},
	"mpo": func(c *golden.Case) *batch { return newBatch(c).with("logp", "ref", "reward", "group") },
	"p3o": func(c *golden.Case) *batch {
		return newBatch(c, "*_1", "*_2").paired("logp_1").with("logp", "old", "ref=old", "reward")
	},
	"pqm":    func(c *golden.Case) *batch { return newBatch(c).padded("label", -100).tokens("q", "step_label=label") },
	"ra_dpo": func(c *golden.Case) *batch { return pairs(c).paired("mask_w").padded("mask", 0).scored() },
	"seppo": func(c *golden.Case) *batch {
		b := newBatch(c, "*_w", "*_r").paired("err_w").with("err", "ref_err")
		return b.set("generated", b.columns["rejected"].data)
	},
	"shiq":           func(c *golden.Case) *batch { return tokens(c).tokens("token_reward=reward").scored() },
	"smpo_diffusion": func(c *golden.Case) *batch { return pairs(c).paired("err_w").with("err", "ref_err", "preference=prob") },
	"sppo": func(c *golden.Case) *batch {
		return pairs(c).with("win_rate=prob").set("preference", flat(c.Inputs["prob"]))
	},
	"srpo": func(c *golden.Case) *batch {
		n := len(c.Inputs.List("logp_w"))
		return pairs(c, "*_w_w", "*_w_l", "*_l_w", "*_l_l").set("revisions", series(4*n, func(i int) int { return (2+i%4)*n + i/4 }))
	},
	"step_spo": func(c *golden.Case) *batch {
		var best, worst, valid []float64
		for _, scores := range transposed(matrix(c, "scores")) {
			p, ok := prefer.Extremes(scores, c.Inputs.Float("threshold"))
			best, worst, valid = append(best, float64(p.Chosen)), append(worst, float64(p.Rejected)), append(valid, bit[ok])
		}
		same(c, c.Expect, "valid", valid...)
		if slices.Contains(valid, 1) { // of equal scores any two are the extremes
			same(c, c.Expect, "pair", append(best, worst...)...)
		}
		return pairs(c).paired("x_w").with("next=x", "mean", "ref_mean").set("std", slices.Repeat(flat(c.Inputs["std"]), 2))
	},
	"vas": func(c *golden.Case) *batch {
		scores := matrix(c, "scores")
		for i, values := range matrix(c, "next_value") {
			prefer.Guide(scores[i], values, c.Inputs.Float("beta"), c.Inputs.Int("top"))
		}
		same(c, c.Expect, "augmented", slices.Concat(scores...)...)
		return tokens(c).tokens("value", "old_value").atEnd("token_reward", flat(c.Inputs["reward"]))
	},
	"vpo": func(c *golden.Case) *batch {
		n := len(c.Inputs.List("logp_w"))
		return pairs(c, "*_c").set("calibration", series(len(c.Inputs.List("logp_c")), func(i int) int { return 2*n + i }))
	},
	"wpo": func(c *golden.Case) *batch {
		delete(c.Inputs, "logp")
		c.Expect["grad"] = map[string]any{"logits": c.Expect["grad_logits"]}
		return tokens(c).paired("ref_w").atEnd("ref", append(flat(c.Inputs["ref_w"]), flat(c.Inputs["ref_l"])...))
	},
}

var bit = map[bool]float64{true: 1}

func matrix(c *golden.Case, name string) [][]float64 { return golden.Get[[][]float64](c.Inputs, name) }

func transposed(m [][]float64) (out [][]float64) {
	for j := range m[0] {
		out = append(out, series(len(m), func(i int) float64 { return m[i][j] }))
	}
	return out
}

// functions replay the files that are not the loss of their name.
var functions = map[string]func(c *golden.Case){
	"nash_table": nashTable, "apo_nesterov": extrapolated,
	"ace_pairs": func(c *golden.Case) {
		var chosen, rejected []float64
		for _, p := range prefer.PassPairs(flat(c.Inputs["pass_rate"]), c.Inputs.Float("high"), c.Inputs.Float("gap")) {
			chosen, rejected = append(chosen, float64(p.Chosen)), append(rejected, float64(p.Rejected))
		}
		same(c, c.Expect, "pairs", slices.Concat(transposed([][]float64{chosen, rejected})...)...)
		newBatch(c).with("score=reward").set("chosen", chosen).set("rejected", rejected).check("bradley_terry")
	},
	"charm": func(c *golden.Case) {
		a := prefer.Arena{Scores: matrix(c, "scores"), Elo: flat(c.Inputs["elo"]), Temperature: c.Inputs.Float("temperature")}
		loss, grad := a.Loss(flat(c.Inputs["offset"]))
		same(c, c.Expect, "value", loss)
		same(c, c.Expect.Of("grad"), "offset", grad...)
	},
	"difficulty_prior": func(c *golden.Case) {
		var shares, kept []float64
		for group := range slices.Chunk(flat(c.Inputs["correct"]), c.Inputs.Int("group")) {
			share, keep := prefer.Instructive(group, c.Inputs.Float("low"), c.Inputs.Float("high"))
			shares, kept = append(shares, share), append(kept, bit[keep])
		}
		same(c, c.Expect, "accuracy", shares...)
		same(c, c.Expect, "keep", kept...)
		newBatch(c).with("reward").advantages("difficulty_prior", c.Inputs.Int("group"))
	},
	"gcpo": func(c *golden.Case) {
		b := newBatch(c).with("format", "with_aux", "uses_aux")
		delete(c.Inputs, "format") // the column hides the hyper-parameter, which has its default
		c.Inputs["length_reward"] = c.Inputs["length"]
		b.advantages("gcpo", math.MaxInt)
	},
	"ipo_md": func(c *golden.Case) {
		scores := matrix(c, "logits")
		for i, reference := range matrix(c, "ref_logits") {
			prefer.Mix(scores[i], reference, c.Inputs.Float("mixture"))
		}
		same(c, c.Expect, "mixture_logp", slices.Concat(scores...)...)
		c.Inputs["link"] = "ipo"
		pairs(c).check("dpo")
	},
	"ranking_accuracy": func(c *golden.Case) {
		var leads, ideal, ranked []float64
		for i, share := range flat(c.Inputs["votes_1"]) {
			at := func(name string) float64 { return flat(c.Inputs[name])[i] }
			v := prefer.Vote{Share: share, Lead: at("logp_1")/at("len_1") - at("logp_2")/at("len_2")}
			lead, ok := v.Ideal(c.Inputs.Float("beta"))
			leads, ideal, ranked = append(leads, lead), append(ideal, bit[ok]), append(ranked, bit[v.Ranked()])
		}
		accuracy, _ := prefer.Moments(ranked)
		same(c, c.Expect, "log_posterior", leads...)
		same(c, c.Expect, "ideal_correct", ideal...)
		same(c, c.Expect, "accuracy", accuracy)
	},
	"reward_ensemble": func(c *golden.Case) {
		e := prefer.Ensemble{Rule: c.Inputs.Text("objective"), Penalty: c.Inputs.Float("coefficient"), Unbiased: c.Inputs.Bool("unbiased")}
		members := transposed(matrix(c, "scores"))
		proxy := series(len(members), func(i int) float64 { return e.Reward(members[i]) })
		same(c, c.Expect, "score", proxy...)
		c.Near(c.Expect, "bon_gold", prefer.BestOf(c.Inputs.Int("n"), proxy, flat(c.Inputs["gold"])))
		c.Near(c.Expect, "bon_proxy", prefer.BestOf(c.Inputs.Int("n"), proxy, proxy))
	},
	"ric_targets": func(c *golden.Case) {
		same(c, c.Expect, "target", prefer.Targets(matrix(c, "rewards"), flat(c.Inputs["preference"]), c.Inputs.Text("map"))...)
	},
	"rso": func(c *golden.Case) {
		draws := 0
		accepted := prefer.Accept(flat(c.Inputs["reward"]), c.Inputs.Float("beta"), c.Inputs.Int("samples"), func() float64 {
			draws++
			return flat(c.Inputs["uniform"])[draws-1]
		})
		c.Near(c.Expect, "accepted", accepted)
		same(c, c.Expect, "draws", float64(draws))
	},
	"spo_segment": func(c *golden.Case) {
		if c.Expect.Has("value") {
			tokens(c).tokens("segment_advantage=advantage").check("spo_segment")
			return
		}
		var cuts []float64
		s := prefer.Segments{Threshold: c.Inputs.Float("threshold"), Interval: c.Inputs.Int("interval")}
		same(c, c.Expect, "advantage", s.Advantages(flat(c.Inputs["prob"]), c.Inputs.Float("score"), func(tokens int) float64 {
			cuts = append(cuts, float64(tokens-1))
			return flat(c.Inputs["values"])[len(cuts)-1]
		})...)
		same(c, c.Expect, "cutpoints", cuts...)
	},
}
