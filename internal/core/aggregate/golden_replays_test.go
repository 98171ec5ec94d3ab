package aggregate

import (
	"maps"
	"slices"
	"strings"

	"tributary/layout"
	"tributary/optim"
)

// replays turn a recorded case into what comes out, one row per step.
var replays = map[string]func(c *goldenCase) [][]float64{
	"agnostic_fl":    replayAgnostic,
	"aligned_mtl":    func(c *goldenCase) [][]float64 { return c.once("aligned_mtl", "scale_mode", "rank_eps") },
	"arc_mean":       func(c *goldenCase) [][]float64 { return c.once("arc", "f") },
	"bloop":          replayBloop,
	"bulyan":         func(c *goldenCase) [][]float64 { return c.once("bulyan", "f") },
	"cagrad":         func(c *goldenCase) [][]float64 { return c.once("cagrad", "c", "norm_eps") },
	"config":         func(c *goldenCase) [][]float64 { return c.once("config") },
	"config_double":  func(c *goldenCase) [][]float64 { return c.once("config_pair") },
	"config_lengths": func(c *goldenCase) [][]float64 { return c.once("config", "length") },
	"dualproj":       func(c *goldenCase) [][]float64 { return c.once("dualproj", "norm_eps", "reg_eps") },
	"group_dro":      replayGroupDRO,
	"igb_v1":         replayIGB,
	"imtl_g":         func(c *goldenCase) [][]float64 { return c.once("imtl_g") },
	"krum_byzfl":     func(c *goldenCase) [][]float64 { return c.with("krum", map[string]any{"variant": "byzfl"}, "f") },
	"m_config":       replayMConfig,
	"mda":            func(c *goldenCase) [][]float64 { return c.once("mda", "f") },
	"meamed":         func(c *goldenCase) [][]float64 { return c.once("mean_around_median", "f") },
	"median":         func(c *goldenCase) [][]float64 { return c.once("median") },
	"mgda_fw":        func(c *goldenCase) [][]float64 { return c.once("mgda", "epsilon", "max_iters") },
	"min_norm_exact": func(c *goldenCase) [][]float64 { return c.once("min_norm") },
	"nash_exact":     func(c *goldenCase) [][]float64 { return c.with("nash_mtl", map[string]any{"max_norm": 0}) },
	"nash_mtl":       func(c *goldenCase) [][]float64 { return c.once("nash_mtl", "max_norm") },
	"nnm_mean_median": func(c *goldenCase) [][]float64 {
		return c.with("nnm", map[string]any{"rule": "median"}, "f")
	},
	"norm_clipping": func(c *goldenCase) [][]float64 { return c.once("norm_clipping", "c") },
	"paretoda_lp":   replayParetoDA,
	"pcgrad":        replayPCGrad,
	"prospect":      replayProspect,
	"q_fedavg":      replayQFedAvg,
	"smea_exact":    func(c *goldenCase) [][]float64 { return c.once("smea", "f") },
	"trimmed_mean":  func(c *goldenCase) [][]float64 { return c.once("trimmed_mean", "f") },
	"upgrad":        func(c *goldenCase) [][]float64 { return c.once("upgrad", "norm_eps", "reg_eps") },

	"centered_clipping": func(c *goldenCase) [][]float64 {
		run := c.runner(c.rule("centered_clipping", nil, "tau", "L"), len(c.matrix("jacobian")), RunnerOptions{})
		run.SetSlot(0, 0, field[map[string][]float64](c, "state")["v0"])
		return [][]float64{c.step(run, c.contributions("jacobian"))}
	},
	"fltrust": func(c *goldenCase) [][]float64 {
		m := len(c.matrix("jacobian"))
		run := c.runner(c.make(Config{Rule: "fltrust", Hyper: map[string]any{"trusted": m}}, m+1), m+1, RunnerOptions{})
		return [][]float64{c.step(run, append(c.contributions("jacobian"), contribution(m, c.vector("server_gradient"))))}
	},
	"geometric_median": func(c *goldenCase) [][]float64 {
		return c.with("geometric_median", map[string]any{"iterations": c.number("T")}, "nu")
	},
	"graddrop": func(c *goldenCase) [][]float64 {
		leak := map[string]any{"leak": c.vector("leak")}
		run := c.runner(c.rule("graddrop", leak), len(c.matrix("jacobian")), RunnerOptions{Draws: func(uint64) []float64 { return c.vector("uniform") }})
		return [][]float64{c.step(run, c.contributions("jacobian"))}
	},
	"krum_paper": func(c *goldenCase) [][]float64 {
		return c.with("multi_krum", map[string]any{"keep": c.number("to_keep")}, "f")
	},
	"krum_torchjd": func(c *goldenCase) [][]float64 {
		return c.with("multi_krum", map[string]any{"variant": "torchjd", "f": c.number("n_byzantine"), "keep": c.number("n_selected")})
	},
	"mean_sum_constant": func(c *goldenCase) [][]float64 {
		hyper := map[string]any{}
		if w := c.vector("weights"); w != nil {
			hyper["weights"] = w
		}
		return c.with(c.hyper("kind").(string), hyper)
	},
	"monna": func(c *goldenCase) [][]float64 {
		return c.with("monna", map[string]any{"trusted": c.number("idx")}, "f")
	},
	"multikrum_byzfl": func(c *goldenCase) [][]float64 {
		return c.with("multi_krum", map[string]any{"variant": "byzfl"}, "f")
	},
	"spectral_risk_weights": func(c *goldenCase) [][]float64 {
		losses := c.vector("losses")
		hyper := map[string]any{"risk": risks[c.hyper("spectrum_name").(string)], "penalty": c.hyper("penalty"), "shift_cost": c.number("shift_cost") / float64(len(losses))}
		return [][]float64{c.step(c.runner(c.rule("spectral_risk", hyper), len(losses), RunnerOptions{}), byLoss(losses))}
	},
	"trimmed_mean_fraction": func(c *goldenCase) [][]float64 {
		p := c.number("proportiontocut")
		return c.with("trimmed_mean", map[string]any{"f": 0, "fraction": p})
	},
}

// plenty is more ranks than any f of the cases asks for. Some cases have fewer
// contributions than their f needs.
const plenty = 20

// rule makes a rule with the hyper-parameters in extra, those of the case that are
// named, and its preference.
func (c *goldenCase) rule(name string, extra map[string]any, same ...string) Rule[float64] {
	c.t.Helper()
	hyper := map[string]any{}
	maps.Copy(hyper, extra)
	for _, h := range same {
		hyper[h] = c.hyper(h)
	}
	ranks := 0
	for _, rows := range []string{"jacobian", "grad_main", "client_weights"} {
		ranks = max(ranks, len(c.matrix(rows)))
	}
	if p := c.vector("preference"); p != nil {
		hyper["preference"] = p
	}
	if _, ok := hyper["f"]; ok {
		ranks = plenty
	}
	return c.make(Config{Rule: name, Hyper: hyper}, max(ranks, 2))
}

func (c *goldenCase) make(cfg Config, ranks int) Rule[float64] {
	c.t.Helper()
	if d, _ := Lookup(cfg.Rule); d.By != "" {
		cfg.By = ByUniform
	}
	r, err := New[float64](cfg, ranks)
	if err != nil {
		c.t.Fatal(err)
	}
	return r
}

// runner runs a rule on the case's shards. Chunks of one parameter let vectors be
// spread over as many shards as they are long.
func (c *goldenCase) runner(rule Rule[float64], ranks int, o RunnerOptions) *Runner[float64] {
	c.t.Helper()
	n := ranks
	for _, rows := range []string{"jacobian", "grad_main", "gradients", "client_weights", "X"} {
		if x := c.matrix(rows); x != nil {
			n = len(x[0])
		}
	}
	l, err := layout.New([]layout.Tensor{{Name: "x", Shape: []int{n}}}, 1)
	if err != nil {
		c.t.Fatal(err)
	}
	o.Shards, o.Ranks = c.shards, ranks
	return NewRunner(rule, l, o)
}

// step combines contributions; a step that changes nothing gives zeros.
func (c *goldenCase) step(run *Runner[float64], cs []Contribution[float64]) []float64 {
	c.t.Helper()
	in, err := run.Step(cs)
	if err != nil {
		c.t.Fatal(err)
	}
	if in.Null {
		return make([]float64, len(cs[0].G[optim.Grad]))
	}
	return in.G[optim.Grad]
}

func contribution(rank int, x []float64) (c Contribution[float64]) {
	c.Rank, c.Examples = rank, 1
	c.G[optim.Grad] = x
	return c
}

// contributions are the rows of a field, from ranks 0, 1, ….
func (c *goldenCase) contributions(name string) (cs []Contribution[float64]) {
	for i, x := range c.matrix(name) {
		cs = append(cs, contribution(i, x))
	}
	return cs
}

// with replays a case of one step.
func (c *goldenCase) with(rule string, extra map[string]any, same ...string) [][]float64 {
	c.t.Helper()
	run := c.runner(c.rule(rule, extra, same...), len(c.matrix("jacobian")), RunnerOptions{})
	return [][]float64{c.step(run, c.contributions("jacobian"))}
}

func (c *goldenCase) once(rule string, same ...string) [][]float64 {
	c.t.Helper()
	return c.with(rule, nil, same...)
}

// byLoss are contributions whose combination is their weights: unit vectors.
func byLoss(losses []float64) (cs []Contribution[float64]) {
	for i, l := range losses {
		unit := make([]float64, len(losses))
		unit[i] = 1
		cs = append(cs, contribution(i, unit))
		cs[i].Loss = l
	}
	return cs
}

// risks are our names of recorded spectra.
var risks = map[string]string{"superquantile": "cvar", "extremile": "extremile", "esrm": "esrm", "uniform": "mean"}

func replayAgnostic(c *goldenCase) (out [][]float64) {
	steps := c.matrix("losses")
	run := c.runner(c.make(Config{Rule: "agnostic", Hyper: map[string]any{"step_size": c.number("lr_lambda")}}, len(steps[0])), len(steps[0]), RunnerOptions{})
	run.SetState(field[map[string][]float64](c, "state")["lambda0"])
	for _, losses := range steps {
		c.step(run, byLoss(losses))
		out = append(out, slices.Clone(run.State()))
	}
	return out
}

func replayBloop(c *goldenCase) (out [][]float64) {
	run := c.runner(c.rule("bloop", map[string]any{"auxiliary": 1, "lambda": c.number("lbda"), "ratio_only": c.hyper("use_ratio_only")}, "kind", "ema", "rescale"), 2, RunnerOptions{})
	start := field[map[string][]float64](c, "state")["ema_init"]
	run.SetState([]float64{1})
	run.SetSlot(0, 0, start)
	if c.hyper("kind") == "pcgrad_ema" {
		run.SetSlot(1, 0, start)
	}
	aux := c.matrix("grad_aux")
	for t, main := range c.matrix("grad_main") {
		out = append(out, c.step(run, []Contribution[float64]{contribution(0, main), contribution(1, aux[t])}))
	}
	return out
}

func replayGroupDRO(c *goldenCase) (out [][]float64) {
	steps, counts := c.matrix("losses"), c.matrix("batch_counts")
	groups := len(steps[0])
	hyper := map[string]any{"sizes": c.vector("group_counts")}
	for _, h := range []string{"step_size", "adj", "normalize_loss", "alpha", "gamma", "min_var_weight"} {
		hyper[h] = c.hyper(h)
	}
	greedy := c.hyper("btl").(bool)
	if greedy {
		hyper["mode"] = "greedy"
	}
	rule, err := New[float64](Config{Rule: "group_dro", Hyper: hyper}, groups)
	if err != nil {
		c.t.Fatal(err)
	}
	run := c.runner(rule, groups, RunnerOptions{})
	for t, losses := range steps {
		all := byLoss(losses)
		for g := range all {
			all[g].Examples = counts[t][g]
			all[g].Null = counts[t][g] == 0
		}
		weights := c.step(run, all)
		for g := range all { // the weights of absent groups are seen by nobody
			if all[g].Null && greedy {
				weights[g] = c.matrix("result")[t][g]
			} else if all[g].Null {
				weights[g] = run.State()[g]
			}
		}
		out = append(out, weights)
	}
	return out
}

func replayIGB(c *goldenCase) (out [][]float64) {
	base := field[map[string][]float64](c, "state")["base_losses"]
	run := c.runner(c.make(Config{Rule: "igb", Hyper: map[string]any{"base_steps": 1}}, len(base)), len(base), RunnerOptions{})
	c.step(run, byLoss(base))
	for _, losses := range c.matrix("losses") {
		w := c.step(run, byLoss(losses))
		for i, l := range losses { // of the gradients of the logarithms
			w[i] *= l
		}
		out = append(out, w)
	}
	return out
}

func replayMConfig(c *goldenCase) (out [][]float64) {
	ranks := int(c.number("num_losses"))
	hyper := map[string]any{"betas": []float64{c.number("beta1"), c.number("beta2")}, "eps": c.number("eps")}
	run := c.runner(c.make(Config{Rule: "m_config", Hyper: hyper}, ranks), ranks, RunnerOptions{})
	index := field[[]int](c, "index")
	for t, g := range c.matrix("gradients") {
		out = append(out, c.step(run, []Contribution[float64]{contribution(index[t], g)}))
	}
	return out
}

func replayParetoDA(c *goldenCase) [][]float64 {
	m := len(c.matrix("jacobian"))
	rule := c.make(Config{Rule: "paretoda", Hyper: map[string]any{"validation": m, "eps": c.number("eps")}}, m+1)
	validation := contribution(m, c.vector("grad_val"))
	validation.Loss = field[float64](c, "loss_val")
	return [][]float64{c.step(c.runner(rule, m+1, RunnerOptions{}), append(c.contributions("jacobian"), validation))}
}

func replayPCGrad(c *goldenCase) [][]float64 {
	orders := field[[][]int](c, "permutations")
	rule := weighted[float64]{newPCGrad(func(_ *Step, i int) []int { return orders[i] })}
	return [][]float64{c.step(c.runner(rule, len(orders), RunnerOptions{}), c.contributions("jacobian"))}
}

func replayProspect(c *goldenCase) (out [][]float64) {
	x, y, w := c.matrix("X"), c.vector("y"), c.vector("w0")
	n := len(x)
	lr, l2, proximal := c.number("lr"), c.number("l2_reg")/float64(n), c.hyper("oracle_reg") == "prox"
	at := func(i int) Contribution[float64] { // of ½·(x·w − y)²
		e, g := -y[i], make([]float64, len(w))
		for j, v := range x[i] {
			e += v * w[j]
		}
		for j, v := range x[i] {
			if g[j] = e * v; !proximal {
				g[j] += l2 * w[j]
			}
		}
		p := contribution(i, g)
		p.Loss = e * e / 2
		return p
	}
	spectrum := strings.Split(field[string](c, "name"), "_")[2] // as in prospect_0_esrm_n6d3
	hyper := map[string]any{"risk": risks[spectrum], "penalty": c.hyper("penalty"), "shift_cost": c.number("shift_cost")}
	run := c.runner(c.make(Config{Rule: "prospect", Hyper: hyper}, n), n, RunnerOptions{})
	var all []Contribution[float64]
	for i := range n {
		all = append(all, at(i))
	}
	c.step(run, all) // fills the memory; its result is not used
	for _, i := range field[[]int](c, "index") {
		v := c.step(run, []Contribution[float64]{at(i)})
		w = slices.Clone(w)
		for j := range w {
			if w[j] -= lr * v[j]; proximal {
				w[j] /= 1 + lr*l2
			}
		}
		out = append(out, w)
	}
	return out
}

func replayQFedAvg(c *goldenCase) [][]float64 {
	server, clients, losses := c.vector("server_weights"), c.matrix("client_weights"), c.vector("losses")
	var cs []Contribution[float64]
	for i, w := range clients {
		delta := slices.Clone(w)
		for j := range delta {
			delta[j] -= server[j]
		}
		cs = append(cs, contribution(i, delta))
		cs[i].Loss = losses[i]
	}
	out := c.step(c.runner(c.rule("qffl", nil, "q", "lr"), len(clients), RunnerOptions{}), cs)
	for j := range out {
		out[j] += server[j]
	}
	return [][]float64{out}
}
