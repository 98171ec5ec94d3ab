package faults

import (
	"math"
	"slices"

	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/job"
	"tributary/optim"
)

// Timing may affect which ranks' gradients a step includes, but must not affect the result for a given set of ranks.
// The coordinator's decisions record those ranks, and the version of the parameters on which each rank computed. A
// job's twin is a reference computation: a plain training loop that reads only the decisions, and must reach the same
// parameters as the job.

// step holds the decisions about one step.
type step struct {
	round *ledger.Round // the federated clients invited for the step; nil if each rank is always the same client
	close *ledger.Decision
}

// follow keeps a.path, the list of committed steps that the current model includes, up to date with the decision d. A
// commit (Close) appends a step, and a rollback (Begin) removes the steps after its checkpoint.
func (a *audit) follow(led *ledger.State, d *ledger.Decision) {
	switch d.Kind {
	case ledger.Close:
		a.path = append(a.path, step{led.Round, d})
	case ledger.Begin:
		a.path = a.path[:min(uint64(len(a.path)), d.Step)]
	}
}

// Twin reports whether the coordinator's decisions alone determine the parameters, so that the audit can recompute
// them. That requires that recomputing a gradient gives a bitwise identical result, and that no push depends on state
// that only its worker has.
func (p *Plan) Twin() bool {
	return p.Closing.Who == round.Decided && p.Staleness == 0 && p.Phases == 1 && p.Recompute && p.Push == job.F32 && !p.Sparse && (p.Clients > 0 || !p.RankState)
}

// twin computes all versions of the parameters from the steps that the job has committed.
func (a *audit) twin() [][]float32 {
	w, p := a.w, &a.w.plan
	ranks := max(w.pipe.Ranks, p.Clients)
	x := initialState(w).f32["params"]
	run := optim.NewRunner(w.pipe.Rule, w.layout, x, optim.RunnerOptions{Seed: p.Seed})
	agg := aggregate.NewRunner(w.twinAggregation(), w.layout, aggregate.RunnerOptions{Ranks: ranks, Seed: p.Seed})
	versions, states := [][]float32{x}, map[int][]byte{}
	beside := [][]float32{nil}
	if name := w.pipe.Rule.Spec().Beside; name != "" {
		beside[0] = run.Slot(name)
	}
	for t, s := range a.path {
		var sent []aggregate.Contribution[float32]
		var overrides []optim.Override // The lowest rank that has a gradient sets them.
		next := map[int][]byte{}
		for rank, m := range s.close.Ranks {
			if m.Worker == "" {
				continue
			}
			on := uint64(t)
			if s.close.Pulled != nil {
				on = s.close.Pulled[rank]
			}
			who := rank
			if s.round != nil {
				who = s.round.Client(rank)
			}
			_, params := w.handedOut(versions[on])
			work := client.Work{Step: on, Version: on, Params: params, Roles: w.pipe.Rule.Spec().Roles(0, on+1), Ranks: []int{rank}, Clients: []int{who}}
			if on > 0 {
				_, work.Prev = w.handedOut(versions[on-1])
			}
			c := p.contribution(w, &work, rank, states[who])
			if p.fails(s.close.Timeline, on) || p.isBroken(s.close.Timeline, who) || p.repeatsFailedRounds() && s.close.ListsFailure(rank) {
				dropUpdate(&c)
			}
			next[who] = c.State
			addBeside(&c, beside[on])
			x := aggregate.Contribution[float32]{Meta: aggregate.Meta{Rank: rank, Examples: c.Examples, Loss: c.Loss, Staleness: uint64(t) - on}, Null: c.Null}
			for role, g := range c.Extra {
				x.G[role] = g
			}
			if c.Grad != nil {
				x.G[optim.Grad] = c.Grad
			}
			if !slices.ContainsFunc(sent, func(x aggregate.Contribution[float32]) bool { return !x.Null }) {
				overrides = c.Overrides
			}
			sent = append(sent, x)
		}
		agg.SetSecret(p.secret().ForTimeline(s.close.Timeline))
		in, err := agg.Step(sent)
		if err != nil {
			w.fail("twin: step %d: %v", t, err)
			return nil
		}
		in.LR = w.pipe.LR(uint64(t) + 1)
		in.Overrides = overrides
		run.Step(in)
		versions, beside = append(versions, run.Params()), append(beside, nil)
		if name := w.pipe.Rule.Spec().Beside; name != "" {
			beside[t+1] = run.Slot(name)
		}
		for who, state := range next {
			states[who] = state
		}
	}
	return versions
}

// twins compares each checkpoint that the job still keeps with the parameters that twin computes for its step.
func (a *audit) twins() {
	w := a.w
	if len(a.rotten) > 0 || !w.plan.Twin() {
		return
	}
	versions := a.twin()
	for _, id := range w.auth.led.Cuts {
		st, err := w.readCut(id)
		if err != nil || w.fault != "" {
			return // Another check reports this.
		}
		if id.Step >= uint64(len(versions)) {
			w.fail("the checkpoint at step %d is beyond the %d steps that the audit saw committed", id.Step, len(versions)-1)
			return
		}
		w.counts.Twins++
		for i, x := range versions[id.Step] {
			if got := st.f32["params"][i]; math.Float32bits(got) != math.Float32bits(x) {
				w.fail("the checkpoint at step %d: params[%d] is %v, and %v follows from the decisions", id.Step, i, got, x)
				return
			}
		}
	}
}
