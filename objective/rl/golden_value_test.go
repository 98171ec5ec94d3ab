package rl

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"tributary/internal/base/solve"
	"tributary/internal/test/golden"
	"tributary/objective"
	"tributary/tape"
)

func replayDAE(r record) {
	g, end := open(r, "dae", nil), -1
	g.b.Shape.Steps = len(r.List("rewards"))
	g.zeros(g.b.Shape.Steps, "terminated", "truncated", "bootstrap", "logp")
	for i, n := range r.Flat("lengths") {
		end += int(n)
		data(g.b, "truncated")[end], data(g.b, "bootstrap")[end] = 1, r.Flat("bootstrap_values")[i]
	}
	g.sampledBy(g.b.Get("policies").Log())
	g.check(g.loss().Scale(1/1.5), "", "advantage_outputs", "values")
	g.check(g.b.Get("value_loss"), "loss")
	r.Want("normalized_advantages", data(g.b, "normalized_advantages"))
}

func replayOffPolicyDAE(r record) {
	g, flat := open(r, "dae_offpolicy", settings{"vf_coef": 1.0}), r.Flat("segments")
	n, end := len(flat)/4, -1
	moves := g.put("moves", n, flat)
	from, next := indices(moves.Columns(0, 1)), indices(moves.Columns(3, 4))
	pairs := indices(moves.Columns(0, 1).Scale(2).Add(moves.Columns(1, 2)))
	g.zeros(n, "terminated", "truncated")
	for _, segment := range r.List("segments") {
		end += len(segment.([]any))
		data(g.b, "truncated")[end] = 1
	}
	tables := map[string]value{"advantage_outputs": g.b.Get("advantage_outputs"), "values": g.b.Get("values"), "luck_outputs": g.put("luck", 6, r.Flat("luck_outputs"))}
	for name, x := range map[string]value{"actions": moves.Columns(1, 2), "rewards": moves.Columns(2, 3), "logits": g.b.Get("target_policy").Log().Gather(from),
		"advantage_outputs": tables["advantage_outputs"].Gather(from), "values": tables["values"].Gather(from), "luck_outputs": tables["luck_outputs"].Gather(pairs),
		"dynamics_outputs": g.put("p", 6, r.Flat("transition")).Log().Gather(pairs), "next_states": g.b.Tape().Full(n, 1, 1).ScatterCols(next, 3), "bootstrap": g.b.Get("target_values").Gather(next)} {
		g.b.Put(name, x)
	}
	g.b.Shape.Steps = n
	y := g.loss()
	g.check(g.b.Get("value_loss"), "loss")
	for name, table := range tables {
		r.Want("grad_"+name, gradient(y, table).Data())
	}
}

func replayRisk(r record) {
	// settles checks that v has no gradient for these returns and their weights.
	settles := func(v float64, returns, weights []float64) {
		g := open(r, "itakura_saito", nil)
		g.zeros(len(returns), "logp", "terminated", "next_values")
		g.column("rewards", returns)
		g.column("values", slices.Repeat([]float64{v}, len(returns)))
		r.Same("gradient", 1+solve.Dot(g.grad(g.loss(), "values"), weights), 1)
	}
	switch h := r.Of("hyper"); {
	case r.Has("certainty_equivalent"):
		settles(r.Float("certainty_equivalent"), r.Flat("returns"), slices.Repeat([]float64{1}, len(r.List("returns"))))
	case r.Has("optimal_value"):
		var returns, weights []float64
		for z := -10.0; z <= 10; z += 0.25 {
			returns, weights = append(returns, r.Float("optimal_position")*(h.Float("mu")+h.Float("sigma")*z)+r.Flat("optimal_value")[1]), append(weights, math.Exp(-z*z/2))
		}
		settles(r.Flat("optimal_value")[0], returns, weights)
	default:
		for prefix, more := range map[string]settings{"": nil, "emse_": {"value_loss": "emse"}, "softplus_": {"value_loss": "softplus"}, "mse_": {"alpha": 0.0}} {
			g := open(r, "itakura_saito", more)
			g.zeros(len(r.List("values")), "logp")
			g.rename("terminated", "done")
			if r.Want(prefix+"grad", g.grad(g.loss(), "values")); prefix != "softplus_" {
				g.check(g.loss(), prefix+"loss")
			}
		}
	}
}

func replayRobust(r record) {
	if r.Has("delta") {
		for _, kind := range []string{"huber", "absolute", "squared"} {
			g := open(r, "robust_bellman", settings{"error": kind})
			r.Want("argmax_h_"+kind, influence(g.b, g.b.Get("delta")).Data())
			r.Want("huber", huber(g.b.Get("delta"), 1).Data())
		}
	}
	for _, v := range r.Each("variants") {
		more, w, h := settings{"error": strings.Fields(v.Text("variant"))[0]}, make([]float64, 4), make([]float64, 4)
		if strings.HasSuffix(v.Text("name"), "saddlepoint") {
			more["form"] = "saddlepoint"
		}
		for i, move := range r.Each("stream") {
			g := open(v, "robust_bellman", more)
			g.zeros(1, "actions", "terminated", "secondary.b0")
			g.column("secondary.w0", h)
			g.column("rewards", move.Flat("reward"))
			g.column("importance", move.Flat("rho"))
			g.b.Put("outputs", g.put("observations", 1, move.Flat("x")).Dot(g.column("w", w)))
			g.b.Put("next_outputs", g.put("next", 1, move.Flat("x_next")).Dot(g.b.Get("w")))
			y, rate, after := g.loss(), v.Of("hyper").Float("alpha"), v.Each("after")[i]
			byW, byH := g.grad(y, "w"), g.grad(y, "secondary.w0")
			after.Want("w", addScaled(w, -rate, byW))
			after.Want("h", addScaled(h, -rate, byH))
		}
	}
}

func replayOrchestrated(r record) {
	if r.Has("x") {
		for _, kind := range []string{"log", "loglin"} {
			g := open(r, "orchestrated_value", settings{"maps": kind})
			c := channels(g.l.Hyper())[0]
			r.Want(kind, mapped(g.b.Get("x"), c.apply).Data())
			r.Want("x", mapped(g.b.Get(kind), c.inverse).Data())
		}
		return
	}
	h := r.Of("hyper")
	h["maps"] = strings.Join(golden.Get[[]string](h, "maps"), "+")
	g := open(r, "orchestrated_value", settings{"underflow": true})
	sideBySide := func(name string) (x []float64) {
		for row := range r.List("rewards") {
			for _, head := range golden.Get[[][][]float64](r.Values, name) {
				x = append(x, head[row]...)
			}
		}
		return x
	}
	g.b.Shape.Outputs = 3
	g.rename("terminated", "done")
	g.put("target.next_outputs", 6, sideBySide("mapped_next_q"))
	r.Want("q", orchestrate(g.b, g.put("outputs", 6, sideBySide("mapped_q"))).Data())
	g.check(g.loss(), "loss")
	r.Same("grads", g.grad(g.loss(), "outputs"), sideBySide("grads"))
}

func replayOffPolicyMDPO(r record) {
	g := open(r, "mdpo_off", settings{"temperature": r.Of("hyper")["lambda_"]})
	g.rename("values", "v", "next_values", "v_next")
	g.check(g.loss().Plus(-r.Float("q_loss")-r.Float("v_loss")), "policy_loss", "q1", "v", "logp_pi", "q1_pi")
	for _, x := range r.Each("log_q") {
		if q := x.Float("q"); q != 1 {
			x.Want("log_q", logQ(g.b.Tape().Number(x.Float("x")).Log(), q).Data())
		}
	}
}

// torchNetworks returns the tensors of a case's actor and critics by our names, transposed.
func torchNetworks(r record, suffix string) map[string][]float64 {
	all := map[string][]float64{}
	for ours, theirs := range map[network][2]string{"actor": {"actor", "policy_net"}, "q1": {"critic", "q_net1"}, "q2": {"critic", "q_net2"}} {
		for i := range 3 {
			of, name := r.In(theirs[0]+suffix), fmt.Sprint(theirs[1], ".", 2*i)
			w, b := of.Flat(name+".weight"), of.Flat(name+".bias")
			all[ours.name(".w", i)], all[ours.name(".b", i)] = new(tape.Tape).Matrix(len(b), len(w)/len(b), w).T().Data(), b
		}
	}
	return all
}

// replayARO follows the authors' order: critics first, then in some steps actor and targets.
func replayARO(r record) {
	const actor network = "actor"
	w, target, h, moves := torchNetworks(r.In("init"), ""), torchNetworks(r.In("init"), ""), r.Of("hyper"), map[string]func([]float64){}
	w["rho"] = r.In("init").Flat("rho")
	for name, x := range w {
		moves[name] = adam(x, h.Float("lr"), 1e-8)
	}
	update := func(step record, ofActor bool) {
		g := open(r, "aro_ddpg", nil).on(step.In("batch"))
		g.rename("observations", "state", "next_observations", "next_state", "actions", "action", "rewards", "reward", "terminated", "done")
		for name, x := range w {
			rows := len(x) / len(w[strings.Replace(name, ".w", ".b", 1)])
			g.put(name, rows, slices.Clone(x))
			g.put(objective.Target+name, rows, target[name])
		}
		g.b.Put("logits", g.l.Policy.Act(g.b, actor.of(g.b, g.b.Get("state"))))
		g.b.Put("target.next_logits", g.l.Policy.Act(g.b, actor.target(g.b, g.b.Get("next_state"))))
		y := g.loss()
		for name, move := range moves {
			if strings.HasPrefix(name, "actor") == ofActor {
				move(g.grad(y, name))
			}
		}
	}
	steps := r.Each("steps")
	for _, step := range steps {
		update(step, false)
		if step.Want("rho", w["rho"]); step.Bool("actor_updated") {
			update(step, true)
			for name, x := range target {
				target[name] = addScaled(scaled(h.Float("polyak"), x), 1-h.Float("polyak"), w[name])
			}
		}
	}
	for suffix, got := range map[string]map[string][]float64{"": w, "_target": target} {
		for name, want := range torchNetworks(steps[len(steps)-1], suffix) {
			r.Same(name+suffix, got[name], want)
		}
	}
}

func replayVagram(r record) {
	h := r.Of("hyper")
	g := open(r, "vagram", settings{"mode": strings.TrimSuffix(h.Text("mode"), "-weighted"), "clip_quantile": cmp.Or(h.Float("clip_quantile"), 1)})
	var gradients []value
	for x := range slices.Chunk(r.Flat("value_gradients"), 18) {
		gradients = append(gradients, g.put("g", 6, x))
	}
	errs := g.b.Get("prediction").Sub(g.b.Get("target"))
	g.check(valueAware(g.b, errs.Columns(0, 3), gradients...).Add(square(errs.Columns(3, 4)).Mean()), "loss", "prediction")
}

func replayBoost(r record) {
	if h := r.Of("hyper"); r.Has("after") {
		each := h.Int("samples_per_learner")
		for _, after := range r.Each("after")[1:] {
			n, room := after.Int("learners"), h.Int("capacity")/each
			for age, w := range boostWeights(n, room, h.Float("eta")) {
				r.Same("weight", w/float64(each), after.Flat("weights")[(n-1-age)%room*each])
			}
		}
		return
	}
	g := open(r, "ailboost", nil)
	g.b.Put("discriminator.w0", g.b.Get("weights").Scatter([]int{0, 1, 2}, 4)) // without a bias
	g.rename("discriminator.w1", "out")
	g.check(discriminatorLoss(g.b, g.b.Get("expert"), g.b.Get("replay"), g.b.Tape().Full(5, 1, 1)).Plus(-r.Float("penalty")), "loss", "weights", "out")
	r.Want("rewards", discriminate(g.b, g.b.Get("replay")).Data())
}

// replayMahalo follows the authors' order: critics, reward and temperature, then the policy.
func replayMahalo(r record) {
	h, first := r.Of("hyper"), r.In("init")
	w := map[string][]float64{"log_alpha": {h.Float("initial_log_alpha")}}
	for name := range first.Values {
		w[name] = first.Flat(name)
	}
	update := func(rate float64, names ...string) {
		g := open(r, "mahalo", settings{"gamma": h["discount"], "ratio": h["alpha_beta_ratio"], "layers": 0, "max_value": cmp.Or(h.Float("Vmax"), 1e6), "max_reward": cmp.Or(h.Float("rmax"), 1e6)}).on(r.In("batch"))
		for name, x := range w {
			g.column(name, slices.Clone(x))
		}
		g.b.Shape.Continuous = true
		g.zeros(1, "q1.b0", "q2.b0", "target.q1.b0", "target.q2.b0", "reward.b0")
		g.rename("q1.w0", "q1", "q2.w0", "q2", "target.q1.w0", "q1", "target.q2.w0", "q2", "reward.w0", "reward_weights", "terminated", "terminals", "rewards", "rewards_r")
		g.b.Put("labelled", g.b.Get("observations_r").ConcatCols(g.b.Get("next_observations_r")).ConcatCols(g.b.Get("terminals_r")))
		for prefix, noise := range map[string]string{"": "noise_new_actions", "next_": "noise_next_actions"} {
			g.column(prefix+"noise", r.Flat(noise))
			g.b.Put(prefix+"logits", gaussianOf(g.b.Get(prefix+"observations").Dot(g.b.Get("policy_weights")), g.b.Get("log_std")))
		}
		y := g.loss()
		for _, name := range names {
			addScaled(w[name], -rate, g.grad(y, name))
		}
	}
	update(h.Float("q_lr"), "q1", "q2", "reward_weights", "log_alpha")
	update(h.Float("policy_lr"), "policy_weights", "log_std")
	r.In("info").Want("alpha", math.Exp(w["log_alpha"][0]))
	for name := range first.Values {
		r.In("after").Want(name, w[name])
	}
}

func replayOPPO(r record) {
	g, mask := open(r, "oppo", nil), r.Flat("mask")
	n := int(solve.Sum(mask))
	g.b.Shape = objective.Shape{Steps: 1, Continuous: true}
	g.b.Put("phi", g.b.Get("phi1").T().ConcatCols(g.b.Get("phi2").T()).T())
	g.put("context", 1, r.Flat("context"))
	g.column("rewards", append(r.Flat("return1"), r.Flat("return2")...))
	g.b.Put("conditioned", g.put("prediction", n, where(mask, r.Flat("predicted_actions"))).ConcatCols(g.put("actions", n, where(mask, r.Flat("target_actions")))))
	y := g.loss()
	if !r.Has("total") { // no pair
		r.Same("total", y.Float(), r.Float("recon_loss")+0.1*r.Float("norm_loss"))
		return
	}
	g.check(y, "total", "phi1", "phi2", "context")
	r.Same("prediction", g.grad(y, "prediction"), where(mask, r.Flat("grad_prediction")))
}
