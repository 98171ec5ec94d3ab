package rl

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"tributary/internal/base/solve"
	"tributary/internal/test/golden"
	"tributary/objective"
	"tributary/optim"
)

func replayGAE(r record) {
	limits := map[string]record{Bootstrap: r}
	if r.Has("truncated") {
		limits = map[string]record{Bootstrap: r.In(Bootstrap), Mask: r.In(Mask), Brax: r.In(Brax)}
		r.Of(Brax)["returns"] = r.Of(Brax)["targets"]
	}
	for limit, want := range limits {
		g, steps := open(r, "ppo", settings{"time_limit": limit}), len(r.List("rewards"))
		next := g.put("next_values", steps, append(slices.Concat(r.Rows("values")[1:]...), r.Flat("bootstrap_value")...))
		if r.Has("truncated") {
			g.b.Put("next_values", next.Add(g.b.Get("final_values").Sub(next).Mul(g.b.Get("truncated"))))
		} else {
			g.rename("terminated", "done")
			g.b.Put("truncated", next.Scale(0))
		}
		for _, name := range []string{"rewards", "values", "next_values", "terminated", "truncated"} {
			g.column(name, g.b.Get(name).T().Data())
		}
		g.b.Shape.Steps = steps
		g.l.Policy.Prepare(g.b)
		for _, name := range []string{"advantages", "returns"} {
			want.Want(name, g.put(name, next.Cols(), data(g.b, name)).T().Data())
		}
	}
}

// Rollouts have no padding: the tokens that the mask keeps are one game of several answers.
func replayTokenGAE(r record) {
	h, mask := r.Of("hyper"), r.Flat("mask")
	g := open(r, "ppo_token", settings{"lambda": h.Float("lambda_") + h.Float("lambda_actor"), "lambda_critic": h.Float("lambda_") + h.Float("lambda_critic")})
	g.column("rewards", where(mask, r.Flat("token_rewards")))
	g.b.Shape.Steps = g.column("values", where(mask, r.Flat("values"))).Rows()
	g.zeros(g.b.Shape.Steps, "terminated", "truncated")
	end := -1
	for i, row := range r.Rows("mask") {
		how := "terminated"
		if end += int(solve.Sum(row)); r.Has("finished") && r.Flat("finished")[i] == 0 {
			how = "truncated"
		}
		data(g.b, how)[end] = 1
	}
	g.l.Policy.Prepare(g.b)
	for theirs, ours := range map[string]string{"advantages_whitened": "advantages", "advantages_raw": "raw_advantages", "advantages": "raw_advantages", "returns": "returns", "value_targets": "returns"} {
		if r.Has(theirs) {
			r.Same(theirs, data(g.b, ours), where(mask, r.Flat(theirs)))
		}
	}
}

func replayGroups(r record) {
	rewards, want := map[any][]float64{}, map[any][]float64{}
	for i, group := range r.List("group") {
		rewards[group], want[group] = append(rewards[group], r.Flat("rewards")[i]), append(want[group], r.Flat("advantages")[i])
	}
	for group, x := range rewards {
		r.Same("advantages", GroupAdvantages(x, r.Of("hyper").Bool("by_std"), r.Of("hyper").Float("eps")), want[group])
	}
}

func replayPPO(r record) {
	g := open(r, "ppo", nil)
	y := g.loss()
	g.check(y, "loss")
	r.Same("gradient", shorten(append(g.grad(y, "logits"), g.grad(y, "values")...), cmp.Or(r.Of("hyper").Float("max_grad_norm"), inf), 1e-6), append(r.Flat("grad_logits"), r.Flat("grad_values")...))
}

func replayVariants(r record) {
	if r.Text("variant") == "cleanrl" {
		g := open(r, "ppo", settings{"value_loss": "max"})
		g.check(g.loss(), "loss", "logits", "values")
		return
	}
	g := open(r, "ppo", settings{"surrogate": "penalty", "normalize": "none", "vf_coef": 0.0})
	g.zeros(1, "doublings")
	g.sampledBy(g.b.Get("old_logits"))
	g.check(g.loss(), "loss", "logits")
	for _, u := range r.Each("beta_updates") {
		u.Want("next_beta", u.Float("beta")*math.Exp2(doublings(u.Float("kl"), r.Of("hyper").Float("kl_target"))))
	}
}

func (g rig) sampledBy(logits value) {
	g.b.Put("old_logits", logits.Detach())
	g.b.Put("old_logp", LogProbability(g.b, logits, g.b.Get("actions")).Detach())
}

func replayA2C(r record) {
	both := func(r record) []float64 { return append(r.Flat("policy_weights"), r.Flat("value_weights")...) }
	for _, name := range []string{"a2c", "ppo"} {
		w, squares, h := both(r.In("init")), make([]float64, 9), r.Of("hyper")
		for step, rollout := range r.Each("batches") {
			g := open(r, name, settings{"normalize": "none"}).on(rollout)
			g.b.Put("logits", g.b.Get("obs").Dot(g.put("p", 3, w[:6])))
			g.b.Put("values", g.b.Get("obs").Dot(g.put("v", 3, w[6:])))
			g.sampledBy(g.b.Get("logits"))
			y := g.loss()
			for i, x := range shorten(append(g.grad(y, "p"), g.grad(y, "v")...), h.Float("max_grad_norm"), 1e-6) {
				squares[i] = 0.99*squares[i] + 0.01*x*x
				w[i] -= h.Float("lr") * x / (math.Sqrt(squares[i]) + 1e-5)
			}
			r.Same(name, w, both(r.Each("after")[step]))
		}
	}
}

func replayTokens(r record) {
	g := open(r, "ppo_token", nil)
	g.games("logp", "old_logp", "advantages", "values", "old_values", "returns", "mask")
	g.check(g.loss().Plus(-r.Float("value_loss")), "policy_loss", "logp", "values")
	for _, kind := range []string{"k1", "k2", "k3"} {
		r.Want(kind, klEstimate(kind, logp(g.b).Sub(g.b.Get("old_logp"))).Data())
	}
}

func replayDrift(r record) {
	g := open(r, "dpo_drift", nil)
	g.rename("returns", "targets")
	g.check(g.loss(), "loss", "logp", "values")
}

func replayLearntDrift(r record) {
	g := open(r, "lpo_drift", settings{"vf_coef": 0.0, "hidden_weights": optim.List(r.Flat("hidden_weights")), "out_weights": optim.List(r.Flat("out_weights"))})
	g.check(g.loss(), "loss", "logp")
}

func replayDropout(r record) {
	g := open(r, "sample_dropout", policyOnly)
	g.check(g.loss(), "loss", "logp")
	checkDPPO(r)
}

// checkDPPO compares d_ppo, which has no golden file, with values that follow from its formula.
func checkDPPO(r record) {
	// The surrogates are 1, 2, 3, 9 and −1, with the mean 2.8. The fourth ratio is clipped to 1.2, and has no gradient.
	for drop, want := range map[float64][]float64{0: {-2.44, -0.2, -0.4, -0.6, 0, 0.2}, 0.3: {-1.25, -0.25, -0.5, -0.75, 0, 0.25}, 0.6: {-2.5, 0, -1, -1.5, 0, 0}} {
		g := open(r, "d_ppo", settings{"normalize": "none", "vf_coef": 0.0, "clip": 0.2, "drop": drop})
		g.l.Begin(nil)
		g.zeros(5, "old_logp")
		g.column("logp", []float64{0, 0, 0, math.Log(1.5), 0})
		g.column("advantages", []float64{1, 2, 3, 6, -1})
		y := g.loss()
		if got := append([]float64{y.Float()}, g.grad(y, "logp")...); !slices.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 1e-12 }) {
			r.Errorf("d_ppo with drop %v: the loss and its gradient are %v, want %v", drop, got, want)
		}
	}
}

func gaussianOf(mean, logStd value) value {
	return mean.ConcatCols(logStd.T().Spread(mean.Rows(), mean.Cols()))
}

func replayMDPO(r record) {
	g, h := open(r, "mdpo", policyOnly), r.Of("hyper")
	g.l.At(objective.Moment{Progress: 1 - h.Float("t_k")})
	if g.b.Shape.Continuous = r.Has("mean"); r.Has("mean") {
		g.b.Put("logits", gaussianOf(g.b.Get("mean"), g.b.Get("log_std")))
		g.sampledBy(gaussianOf(g.b.Get("old_mean"), g.b.Get("old_log_std")))
		g.b.Put("advantages", exactlyStandardised(g.b.Get("advantages")))
		g.check(g.loss(), "loss", "mean", "log_std")
		return
	}
	w := r.Flat("weights")
	move := adam(w, h.Float("adam_lr"), h.Float("adam_eps"))
	for _, step := range r.Each("steps") {
		g.on(r).sampledBy(g.b.Get("obs").Dot(g.b.Get("weights")))
		g.b.Put("logits", g.b.Get("obs").Dot(g.put("w", 3, w)))
		g.b.Put("advantages", exactlyStandardised(g.b.Get("advantages")))
		y := g.loss()
		step.Want("loss", y.Float())
		move(shorten(g.grad(y, "w"), h.Float("max_grad_norm"), 0))
		step.Want("weights", w)
	}
}

// exactlyStandardised lacks the 1e-8 that guards against equal advantages.
func exactlyStandardised(a value) value {
	mean, std := moments(a.Data(), 0)
	return a.Plus(-mean).Scale(1 / std)
}

func replayIPPO(r record) {
	g := open(r, "ippo", settings{"normalize": "none", "huber_delta": cmp.Or(r.Of("hyper").Float("huber_delta"), 1e9)})
	g.put("value_norm", 1, make([]float64, 3))
	g.rename("mask", "active", "present", "returns")
	if r.Has("previous_returns") {
		g.rename("returns", "previous_returns")
		g.loss()
	}
	g.rename("returns", "present")
	g.check(g.loss().Plus(-r.Float("value_loss")), "policy_loss", "logp", "values")
}

func replayVoice(r record) {
	for variant, want := range map[string]record{"voicegrpo": r, "ppo": r.In("ppo_form")} {
		g := open(r, "voice_grpo", settings{"variant": variant})
		g.rename(objective.Target+"logits", "old_logits")
		g.b.Labels, g.record = indices(g.b.Get("labels")), want
		g.check(g.loss(), "loss", "logits")
	}
}

// pooled is the mean over a case's workers of a formula under its small network.
type pooled struct{ rig }

func (p pooled) logits(w value, rows []int) value {
	at := 0
	take := func(n int) value { at += n; return w.Columns(at-n, at) }
	x := p.b.Get("obs").Gather(rows)
	for layer := range 2 {
		width := golden.Get[[][]int](p.Values, "layers")[2*layer][1]
		if layer > 0 {
			x = x.Tanh()
		}
		sum := p.b.Tape().Number(0)
		for i := range x.Cols() {
			sum = sum.Add(x.Columns(i, i+1).Mul(take(width)))
		}
		x = sum.Add(take(width))
	}
	if p.b.Shape.Continuous = at < w.Cols(); at < w.Cols() {
		return gaussianOf(x, take(x.Cols()).T())
	}
	return x
}

func (p pooled) mean(part string, step []float64, of func(y, w value) value) (loss float64, out []float64) {
	workers, first := golden.Get[[][]int](p.Values, "worker_rows"), p.Flat("parameters")
	out, moved := make([]float64, len(first)), slices.Clone(first)
	addScaled(moved[:len(step)], 1, step)
	for _, rows := range workers {
		p.on(p.record).l.At(objective.Moment{Part: part})
		p.b.Put("actions", p.b.Get("actions").Gather(rows))
		p.b.Put("advantages", p.b.Get("normalized_advantages").Gather(rows))
		p.sampledBy(p.logits(p.put("first", 1, first), rows))
		p.b.Put("logits", p.logits(p.put("w", 1, moved), rows))
		y := p.loss().Scale(1 / float64(len(workers)))
		loss += y.Float()
		addScaled(out, 1, of(y, p.b.Get("w")).Data())
	}
	return loss, out
}

func (p pooled) Grad(part string, step []float64) (float64, []float64) {
	return p.mean(part, step, gradient)
}

func (p pooled) HVP(part string, v []float64) []float64 {
	_, out := p.mean(part, nil, func(y, w value) value { return gradient(gradient(y, w).Mul(p.put("v", 1, v)), w) })
	return out
}

func replayTRPO(r record) {
	p, w := pooled{open(r, "trpo", policyOnly)}, r.Flat("parameters")
	_, g := p.Grad(surrogatePart, nil)
	r.Want("gradient", scaled(-1, g))
	step := p.l.Policy.Step(p.l.Hyper(), p)
	addScaled(w[:len(step)], 1, step)
	r.Want("parameters_after", w)
}

func replayCG(r record) {
	x := ConjugateGradient(func(v []float64) (out []float64) {
		for _, row := range r.Rows("matrix") {
			out = append(out, solve.Dot(row, v))
		}
		return out
	}, r.Flat("rhs"), r.Of("hyper").Int("iterations"), r.Of("hyper").Float("residual_tol"))
	if len(r.Flat("x_baselines")) == 0 { // the reference divides 0 by 0
		r.Want("rhs", x)
		return
	}
	r.Want("x_baselines", x)
}

func replayRL4CO(r record) {
	average := []float64{0}
	take := func(g rig, group, epoch int) value {
		g.column("rewards", g.Flat("rewards"))
		g.column("logp", g.Flat("log_likelihoods"))
		g.column("average", average)
		g.b.Shape = objective.Shape{Steps: 1, Group: group}
		g.l.At(objective.Moment{Epoch: uint64(epoch)})
		g.l.Policy.Prepare(g.b)
		return g.loss()
	}
	check := func(g rig, group, epoch int) {
		y := take(g, group, epoch)
		g.Want("loss", y.Float())
		g.Want("grad", g.grad(y, "logp"))
		average = data(g.b, "average")
	}
	switch {
	case r.Has("steps"):
		for i, step := range r.Each("steps") {
			check(open(r, "rl4co", settings{"baseline": "exponential"}).on(step), 1, i)
		}
	case r.Has("baseline"):
		check(open(r, "rl4co", nil), len(r.Rows("rewards")[0]), 0)
	case r.Has("t"):
		t, p := pairedTest(addScaled(r.Flat("baseline_rewards"), -1, r.Flat("candidate_rewards")))
		r.Want("t", t)
		r.Want("p_one_sided", p)
		g := open(r, "rl4co", settings{"baseline": "rollout"})
		g.rename("greedy_return", "candidate_rewards", "target.greedy_return", "baseline_rewards")
		g.b.Shape.Steps = 1
		g.l.Policy.Prepare(g.b)
		r.Want(map[bool]string{true: "candidate_rewards", false: "baseline_rewards"}[r.Bool("replace")], data(g.b, "baseline"))
	case r.Has("alpha_after_epoch"): // one baseline is 1 and the other 0, so the loss is the share of the second
		r.Values["rewards"], r.Values["log_likelihoods"], average[0] = 1.0, -1.0, 1
		for epoch, share := range r.Flat("alpha_after_epoch") {
			r.Same("share", take(open(r, "rl4co", settings{"warmup": r.Of("hyper").Int("n_epochs")}), 1, epoch+1).Float(), share)
		}
	case r.Has("logits"):
		g := open(r, "rl4co", nil)
		r.Want("logp", where(r.Flat("mask"), g.l.Policy.Act(g.b, g.b.Get("logits")).Sub(not(g.b.Get("mask")).Scale(1e3)).LogSoftmax().Data()))
	case !r.Has("tours"): // which package world replays
		r.Fatal("not replayed")
	}
}

func replayMeta(r record) {
	if r.Has("meta_gradient") {
		replayMetaStep(r)
		return
	}
	h := r.Of("hyper")
	g := open(r, "meta_gradient", settings{"ent_coef": h["entropy_cost"], "vf_coef": h["critic_cost"], "normalize": normalize[h.Bool("normalise")], "inner_lr": 0.0})
	for _, head := range []string{"", "outer_"} {
		v := g.b.Get(head + "values")
		g.column("next_"+head+"values", v.Columns(1, v.Cols()).ConcatCols(g.b.Get(head+"bootstrap")).Data())
	}
	g.games("logp", "entropy", "values", "outer_values", "rewards", "continues")
	g.b.Put("terminated", not(g.b.Get("continues")))
	g.zeros(logp(g.b).Rows(), "truncated")
	g.column("eta", []float64{math.Log((h.Float("discount") - 0.9) / (1 - h.Float("discount")))})
	g.check(g.loss(), "loss_double_head", "logp", "values", "outer_values")
}

// replayMetaStep plays the listed actions on the discounting chain, with its true values.
func replayMetaStep(r record) {
	const steps = 30
	g := open(r, "meta_gradient", nil)
	delays, worth, columns := []float64{1, 3, 10, 30, 100}, []float64{1, 1, 1, 1.1, 1}, map[string][]float64{}
	add := func(name string, x ...float64) { columns[name] = append(columns[name], x...) }
	valueAt := func(chain int, t, discount float64) float64 {
		if t >= delays[chain] {
			return 0
		}
		return worth[chain] * math.Pow(discount, delays[chain]-t-1)
	}
	for _, half := range [][2]string{{"inner_actions", "policy_weights"}, {"outer_actions", "policy_after"}} {
		first := g.put("start", 1, []float64{-1, 0, 1}).Dot(g.b.Get(half[1])).Softmax().Data()
		for _, actions := range r.Rows(half[0]) {
			chain := int(actions[0])
			add("actions", actions...)
			for t := 0.0; t < steps; t++ {
				add("observations", map[bool]float64{true: -1, false: actions[0]}[t == 0], t/100)
				add("rewards", valueAt(chain, t, 0))
				for head, discount := range map[string]float64{"values": 0.95, "outer_values": 1} {
					v := valueAt(chain, t, discount)
					if t == 0 {
						v = 0
						for c, p := range first {
							v += p * valueAt(c, -1, discount) // the reference discounts the start once more
						}
					}
					add(head, v)
					add("next_"+head, valueAt(chain, t+1, discount))
				}
			}
		}
	}
	for name, x := range columns {
		g.put(name, len(columns["actions"]), x)
	}
	g.zeros(len(columns["actions"]), "terminated", "truncated")
	g.zeros(1, "eta")
	g.b.Put("logits", withOne(g.b.Get("observations")).Dot(g.b.Get("policy_weights")))
	g.b.Shape.Steps = steps
	r.Want("meta_gradient", g.grad(g.loss(), "eta"))
	r.Want("inner_grad", data(g.b, "inner_grad"))
	r.Want("outer_loss", data(g.b, "outer_loss"))
}

func replayLPG(r record) {
	h := r.Of("hyper")
	if r.Has("fitness") {
		r.Want("gradient", AntitheticGradient(r.Rows("noise_plus"), r.Flat("fitness"), h.Float("sigma")))
		return
	}
	g, w := open(r, "ta_lpg", nil), r.In("weights")
	g.games("rewards", "done", "pi")
	for _, name := range []string{"y", "y_next"} {
		g.put(name, len(r.Flat("pi")), r.Flat(name))
	}
	for name := range w.Values {
		rows := len(w.List(name))
		if strings.HasSuffix(name, "b") {
			rows = 1
		}
		g.put("lpg."+strings.TrimSuffix(name, "_"), rows, w.Flat(name))
	}
	if h.Bool("time_inputs") {
		g.put("time", 1, []float64{h.Float("step"), h.Float("lifetime")})
	}
	g.check(g.loss(), "loss", "pi", "y")
}
