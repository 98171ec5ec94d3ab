package faults

import (
	"fmt"

	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/round"
	"tributary/job"
	"tributary/layout"
	"tributary/measure"
)

// Registered is a flag bit of a seed that selects a federated job in which each worker registers as one client. Every
// sixteenth seed that has no flag bit also gets such a job.
const Registered = 1 << 63

// drawRegistered makes each worker a registered client, if the seed selects that (see [Registered]). The faults stay.
func (p *Plan) drawRegistered(d *dice) {
	if p.Seed&Registered == 0 && (p.Seed >= Nodes || p.Seed%16 != 13) {
		return
	}
	p.Steps, p.CutEvery, p.Phases, p.EvalEvery = p.Steps/p.Phases, p.CutEvery/p.Phases, 1, 0
	p.Rule, p.LR, p.Hyper, p.Aggregate = []string{"sgd", "adamw", "lamb"}[d.pick(0, 2)], 0.01, nil, aggregate.Config{}
	p.Closing = round.Closing{Who: round.Decided, Sums: p.Rule == "lamb"}
	p.Staleness, p.Pinned, p.Sparse, p.Broadcast, p.Recompute, p.Old, p.OnLoss = 0, false, false, false, true, false, job.Reassign
	p.Push, p.Waits, p.Invite, p.Tickets = []job.EncodingName{job.F32, job.F32, job.Int8}[d.pick(0, 2)], job.Closing{}, 1, 0
	p.Workers = d.pick(1, 5)
	p.Clients, p.Ranks, p.MinAvailable = p.Workers+p.Late+d.pick(0, 1), d.pick(1, p.Workers), d.pick(1, p.Workers)
	if d.chance(0.3) {
		p.Invite = 1.5
	}
	if d.chance(0.5) {
		p.drawPatience(d)
	}
	if d.chance(0.3) && p.mayTicket() {
		p.Tickets = d.pick(1, 3)
		for i := range p.Tensors {
			if p.Tensors[i].Buffer {
				p.Tensors[i].Merge = layout.Keep
			}
		}
	}
}

// registeredRecord configures s for registered clients, which evaluate after every round, if the plan has such clients.
func (p *Plan) registeredRecord(s *job.Spec) {
	if p.MinAvailable > 0 {
		s.Data.Name, s.Eval.Every, s.Federated.Local.Batch = job.LocalData, 1, job.DefaultLocalBatch
		s.Federated.MinAvailableNodes, s.Federated.FractionEvaluate = p.MinAvailable, 0.7
		s.Federated.Steered = p.Study.Steered
	}
	if p.AllSites {
		s.Federated.AllSites, s.Federated.FractionTrain = true, 1
	}
	if p.Secure {
		s.SecureSum.Roster, s.Federated.FractionTrain = p.siteKeys(0).Roster, 1
	}
}

// register registers the process as a client, if the job has registered clients. For even seeds the coordinator assigns
// the client's ID, unless the plan loses the store or restores a backup, which would forget assigned IDs.
func (x *worker) register() {
	p, number := &x.w.plan, x.node.id
	if p.MinAvailable == 0 {
		return
	}
	if p.Seed%2 == 0 && p.Faults.StoreLost == 0 && p.Faults.Backup == 0 {
		number = client.AnyNumber
	}
	x.session.Register(number, x.clock())
}

// answer replies to a request to evaluate the model, with fixed metrics.
func (x *worker) answer() {
	x.w.counts.Evaluated++
	x.busy = false
	x.do(x.session.Answer(measure.Answer{Examples: 1, Loss: 1, Metrics: map[string]float64{fmt.Sprint("m", x.node.id): 1}}, x.clock()))
}

// ownClient checks that a registered client only gets work for its own client number.
func (a *audit) ownClient(x *worker, work *client.Work) {
	if a.ownConfig(x, work); a.w.plan.MinAvailable == 0 || x.node == a.w.study.banned { // A banned worker may not have heard of its removal yet.
		return
	}
	for _, number := range work.Clients {
		if name := x.session.Ledger().ClientName(number); name != x.name {
			a.w.fail("%s trains for client %d, which is %s", x.name, number, name)
		}
	}
}
