package faults

import (
	"slices"
	"time"

	"tributary/internal/core/aggregate"
	"tributary/internal/core/round"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

// drawRounds makes some jobs federated, with rounds that sample their clients. About half of the federated jobs, and
// some other jobs, also get a policy that commits steps without waiting for stragglers.
func (p *Plan) drawRounds(d *dice) {
	if p.Invite = 1; p.Closing.Who == round.Each || p.Phases > 1 {
		return
	}
	spec := aggregate.Spec{}
	if p.Aggregate.Rule != "" {
		agg, err := aggregate.New[float32](p.Aggregate, 100)
		if err != nil || len(agg.Spec().Named) > 0 { // The aggregation needs two ranks, or singles out certain ranks.
			return
		}
		spec = *agg.Spec()
	}
	if d.chance(0.25) { // Switch to settings that allow rounds, because few plans have them by chance.
		p.Rule, p.LR, p.Hyper, p.Sparse, p.EvalEvery, p.Staleness, p.Pinned = "adamw", 0.01, nil, false, 0, 0, false
		p.Closing.Sums = p.Aggregate.Rule != "" && !spec.Streams()
	}
	if p.Staleness != 0 || p.Sparse || p.EvalEvery > 0 {
		return
	}
	byRank := slices.ContainsFunc(spec.Slots, func(s aggregate.Slot) bool { return s.ByRank })
	switch {
	case !byRank && (p.Rule == "sgd" || p.Rule == "adamw" || p.Rule == "lamb" || p.Rule == "scaffold" || p.Rule == allSums) && d.chance(0.6):
		p.Clients = p.Ranks + d.pick(0, 6)
		if p.Push == job.TopK || p.Push == job.Sign { // These keep an error-feedback residual per rank, but a rank's client changes.
			p.Push = job.F32
		}
		if d.chance(0.3) {
			p.Invite = 1.5
		}
	case p.Closing.Who != round.Decided && !d.chance(0.3):
		return
	}
	if d.chance(0.6) {
		p.drawPatience(d)
	}
	if p.Clients > p.Ranks || p.Waits.Impatient() {
		p.Closing.Who = round.Decided
	} else {
		p.Clients, p.Invite = 0, 1
	}
	if p.Clients > 0 && p.Waits.MaxLag > 0 && p.Seed%2 == 0 { // Test that a restarted coordinator remembers stragglers.
		p.Faults.CoordRestart = 2 * time.Second
	}
	if p.Clients > 0 && d.chance(0.5) && p.mayTicket() {
		p.Tickets = d.pick(1, 3)
		for i := range p.Tensors { // With tickets, shards keep only a running sum, so they cannot merge buffer tensors.
			if p.Tensors[i].Buffer {
				p.Tensors[i].Merge = layout.Keep
			}
		}
	}
}

func (p *Plan) drawPatience(d *dice) {
	w := &p.Waits
	if d.chance(0.5) {
		p.Push = job.F32 // Only float32 pushes let the audit recompute the results; see [Plan.Twin].
	}
	w.Quorum = d.pick(1, p.Ranks)
	if d.chance(0.7) {
		w.Grace = job.Duration(time.Duration(d.pick(1, 800)) * time.Millisecond)
	}
	if d.chance(0.5) && p.Faults.Link == 0 { // On a slow link, no push might ever meet the deadline.
		w.Deadline = job.Duration(d.seconds(2, 6))
		if d.chance(0.5) {
			w.Spread = 3
		}
	}
	rule, err := optim.New[float32](p.Rule, p.hyper())
	feedback := job.Encoding{Push: p.Push}.Feedback()
	if w.Late = job.LateDropped; err == nil && !feedback && rule.Spec().Beside == "" && rule.Spec().Optional == nil && rule.Spec().History() == 0 && d.chance(0.6) {
		w.Late, w.MaxLag = job.LateCounts, uint64(d.pick(1, 5))
	}
}

// rounds sets the straggler policy of s, and turns s into a federated job if the plan has clients.
func (p *Plan) rounds(s *job.Spec) {
	if s.Closing = p.Waits; s.Closing.Late == "" {
		s.Closing = job.Default().Closing
	}
	if p.Clients == 0 {
		return
	}
	s.Federated = job.Federated{Clients: p.Clients, Rounds: s.Steps, FractionTrain: 1e-9, MinTrainNodes: p.Ranks, Invite: p.Invite, MinEvaluateNodes: 1, MinAvailableNodes: 1, MaxDelta: 1e3, MaxExamples: 1 << 20,
		Partition: job.Partition{Kind: "iid", Alpha: 1, Classes: 1, Shard: 1, MinSize: 1}, Local: job.Local{Epochs: 1, Batch: 1, LR: 1, Loss: job.LossOfSteps}}
	s.Steps, s.Ranks, s.Batch = 0, 0, 0
	if p.isPrivate() {
		s.Privacy, s.Federated.MinTrainNodes = p.Privacy, p.Sampled
	}
}

// mayTicket reports whether the plan may limit how many clients push at once.
func (p *Plan) mayTicket() bool { return p.Waits.Deadline == 0 || !p.NoTickets }
