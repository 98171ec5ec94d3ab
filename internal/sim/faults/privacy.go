package faults

import (
	"slices"
	"strings"
	"time"

	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/core/round"
	"tributary/internal/server/coord"
	"tributary/job"
	"tributary/layout"
)

// Private is a flag bit of a seed that selects a job with differential privacy. Every sixteenth seed that
// has no flag bit also gets such a job.
const Private = 1 << 52

// drawPrivacy gives the plan a job with differential privacy, if its seed selects one (see [Private]). The faults stay.
// A round samples only one or two clients on average, so that many rounds are empty.
func (p *Plan) drawPrivacy(d *dice) {
	if p.Seed&Private == 0 && (p.Seed >= Private || p.Seed%16 != 9) {
		return
	}
	p.Privacy = job.Privacy{Epsilon: 8, Delta: 1e-3, Clip: []job.ClipNorm{1, 3, job.AdaptiveClip}[d.pick(0, 2)]}
	if d.chance(0.5) { // Give the job enough budget to repeat rounds after a rollback.
		p.Privacy.Epsilon, p.Privacy.Noise = 1e4, 1
	}
	if p.Clients = d.pick(3, 6); p.MinAvailable > 0 { // Every worker is a registered client.
		p.Clients = max(p.Clients, p.Workers+p.Late)
	}
	p.Ranks, p.Sampled, p.Workers = p.Clients, d.pick(1, 2), min(p.Workers, p.Clients)
	p.Phases, p.Steps, p.CutEvery, p.EvalEvery = 1, uint64(d.pick(6, 20)), uint64(d.pick(1, 4)), 0
	p.Closing, p.Waits = round.Closing{Who: round.Decided, Sums: true}, job.Closing{}
	if d.chance(0.3) && p.Faults.Link == 0 {
		p.Waits = job.Closing{Deadline: job.Duration(time.Duration(d.pick(100, 3000)) * time.Millisecond), Late: job.LateDropped}
	}
	p.DiLoCo, p.Nodes, p.Stride = job.DiLoCo{}, job.Decentralized{}, 0
	p.Staleness, p.Pinned, p.Sparse, p.RankState, p.Recompute, p.Resume = 0, false, false, false, true, false
	p.Invite, p.Tickets, p.Push, p.Pull = 1, 0, job.F32, job.F32
	p.Rule, p.LR, p.Hyper, p.Aggregate = []string{"sgd", "adamw", "lamb"}[d.pick(0, 2)], 0.01, nil, aggregate.Config{}
	p.Tensors = slices.Clone(p.Tensors)
	for i, t := range p.Tensors {
		p.Tensors[i] = layout.Tensor{Name: t.Name, Shape: t.Shape, Init: t.Init}
	}
}

func (p *Plan) isPrivate() bool { return p.Privacy != job.Privacy{} }

// secret returns the key of the privacy noise. All processes share it, so that the audit can draw the same noise.
func (p *Plan) secret() privacy.Key { return privacy.SimulationKey(p.Seed) }

// auditBudget counts the rounds that commit in any timeline. It checks that the ledger has charged all earlier rounds
// to the privacy budget, and that a round which d commits does not exceed the budget.
func (a *audit) auditBudget(led *ledger.State, d *ledger.Decision) {
	p := a.w.pipe.Privacy
	if p == nil {
		return
	}
	if n := led.Spent.Charged(); n != a.charged {
		a.w.fail("the privacy budget counts %d rounds, and %d have committed", n, a.charged)
	}
	if led.Uncounted && d.Kind == ledger.Open {
		a.w.fail("round %d opens after a restore, before the spent rounds are stated", d.Step+1)
	}
	if d.Kind == ledger.Charge {
		a.charged += d.Charged.Rounds
	}
	if d.Kind != ledger.Close {
		return
	}
	if a.charged++; p.Report(&privacy.Spent{Rounds: a.charged}).Epsilon > p.Epsilon {
		a.w.fail("round %d exceeds the privacy budget", d.Step+1)
	}
}

// auditRestoredBudget checks that the privacy budget still counts the rounds up to the restored checkpoint. If the
// restore has asked all servers, the budget must count every round that ever committed.
func (a *audit) auditRestoredBudget(to *ledger.State, all bool) {
	if a.w.pipe.Privacy == nil {
		return
	}
	if n := to.Spent.Charged(); n < to.Base.Step || all && n < a.charged {
		a.w.fail("the privacy budget counts %d rounds after the restore at step %d, and %d have committed", n, to.Base.Step, a.charged)
	}
	a.charged = to.Spent.Charged()
}

// stateSpent runs `tributary resume --spent-rounds` for a private job that was restored, until the job has that word.
func (w *world) stateSpent() {
	if led := &w.auth.led; led.Uncounted {
		rounds := led.Spent.Charged() + w.plan.Seed%2
		w.ask(func(c *coord.Coordinator, now time.Duration) []coord.Out {
			outs, _, _ := c.RequestCharge(rounds, now) // The coordinator may be one of the lost store.
			return outs
		})
		w.after(time.Second, w.stateSpent)
	}
}

// wasUncounted reports whether the job has halted for that word.
func (w *world) wasUncounted() bool {
	return w.auth.led.Halted && strings.Contains(w.auth.led.Reason, "--spent-rounds")
}
