package plan

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"tributary/internal/core/aggregate"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

// Explain returns a description of how the job runs: its pipeline, how a step commits, the passes of its rule, its
// memory bound, when a push is acknowledged, and whether the result is bitwise reproducible (C3).
func (p *Pipeline) Explain() string {
	var b strings.Builder
	row := func(name, format string, args ...any) {
		lines := strings.Split(fmt.Sprintf(format, args...), "\n")
		for i, l := range lines {
			if i > 0 {
				name = ""
			}
			fmt.Fprintf(&b, "%-14s %s\n", name, l)
		}
	}
	s, l := p.Spec, p.Layout
	if s.HasFragments() {
		p.explainFragments(row)
		return b.String()
	}
	if p.Network != nil {
		p.explainNodes(row)
		return b.String()
	}
	if s.HasRegisteredClients() {
		row("job", "%s: %d rounds with up to %d registered clients, each on its own data; a round opens when %d are connected, and invites up to %d",
			s.Name, p.Steps/p.Phases, p.Clients, p.Registration.MinAvailable, p.Ranks)
		if p.Registration.AllSites {
			row("sites", "round 1 waits for all %d, and the job fails if one of them keeps failing", p.Clients)
		}
	} else if s.IsPrivate() {
		row("job", "%s: %d rounds; each samples up to %d of %d clients; %d workers at the start serve them", s.Name, p.Steps, p.Ranks, p.Clients, s.Workers)
	} else if s.Draws() {
		row("job", "%s: %d rounds; each asks %d of %d clients and counts %d; %d workers at the start serve them", s.Name, p.Steps/p.Phases, p.Ranks, s.Federated.Clients, s.Federated.Trained(), s.Workers)
	} else {
		row("job", "%s: %d steps, %d ranks served by %d workers at the start", s.Name, p.Steps/p.Phases, p.Ranks, s.Workers)
	}
	if s.IsFederated() && s.Model.Kind != "tensors" { // the job does not define how such workers train
		row("clients", "%s", p.clients())
	}
	row("model", "%s, split into %d chunks of %d, in %d shards on %d servers", p.parameters(), l.Chunks(), l.ChunkLen, p.Shards, p.Servers)
	if s.HasTables() {
		row("embeddings", "%s", p.embeddings())
	}
	if !s.Loss.IsZero() {
		row("objective", "%s", strings.Join(p.objective(), "\n"))
	}
	if e := s.Estimator(); e != nil {
		row("gradients", "%s", p.estimate(e))
	}
	row("pipeline", "%s", p.Path())
	row("aggregation", "%s", strings.Join(p.Agg.Spec().Describe(p.Ranks), "\n"))
	row("closing", "%s", p.closing())
	row("pushed", "%s", p.pushed())
	row("encoding", "%s", p.encodings())
	row("passes", "%s", p.passes())
	row("memory", "%s", p.memory(p.stateOwner()+"s"))
	p.explainCoding(row)
	p.explainBackups(row)
	row("flow", "%d chunks of one rank and step in flight to one shard; new parameters are %s", p.Window, p.handedOut())
	row("acknowledged", "%s", p.level())
	row("checkpoints", "%s", p.checkpoints("steps"))
	row("on loss", "%s", p.onLoss())
	row("reproducible", "%s", strings.Join(p.reproducible(), "\n"))
	return b.String() + p.explainPrivacy()
}

// ExplainAlone is Explain for a job that runs in a simulation only.
func (p *Pipeline) ExplainAlone() string {
	if p.Spec.HasFragments() {
		return p.Explain()
	}
	var b strings.Builder
	s, l := p.Spec, p.Layout
	clients := s.Federated.Clients
	if s.IsDecentralized() {
		clients = s.Decentralized.Nodes
	}
	fmt.Fprintf(&b, "%-14s %s: %d rounds with %d clients or nodes\n", "job", s.Name, p.Steps/p.Phases, clients)
	fmt.Fprintf(&b, "%-14s %v\n", "runs in", fmt.Sprintf("tributary simulate: %v", s.OnCluster()))
	fmt.Fprintf(&b, "%-14s %d parameters in %d tensors\n", "model", l.P, len(l.Tensors))
	if !s.IsDecentralized() {
		fmt.Fprintf(&b, "%-14s %d of %d train in each round; %s\n", "clients", s.Federated.Trained(), clients, p.clients())
		fmt.Fprintf(&b, "%-14s %s\n", "pipeline", p.Path())
		fmt.Fprintf(&b, "%-14s %s\n", "aggregation", strings.Join(p.Agg.Spec().Describe(p.Ranks), "\n"+strings.Repeat(" ", 15)))
	}
	return b.String() + p.explainPrivacy()
}

// clients describes how a federated job's data is partitioned and how its clients train locally.
func (p *Pipeline) clients() string {
	f := &p.Spec.Federated
	parts := map[string]string{"iid": "uniformly at random", "classes": fmt.Sprintf("in %d pieces of one class each", f.Partition.Classes),
		"shards":             fmt.Sprintf("in pieces of %d, sorted by class", f.Partition.Shard),
		"dirichlet":          fmt.Sprintf("by shares of each class from a Dirichlet distribution, alpha %v", f.Partition.Alpha),
		"dirichlet_balanced": fmt.Sprintf("by shares of each class from a Dirichlet distribution, alpha %v, to clients of about one size", f.Partition.Alpha),
		"dirichlet_inner":    fmt.Sprintf("to clients of one size, each with classes from a Dirichlet distribution, alpha %v", f.Partition.Alpha),
		"linear":             "at random, to client i in proportion to i", "square": "at random, to client i in proportion to i²",
		"exponential": "at random, to client i in proportion to eⁱ", "natural": "by the client that the data name"}
	more := ""
	for _, x := range []struct {
		on   bool
		text string
	}{{f.Local.Mu > 0, fmt.Sprintf("with a proximal term, mu %v", f.Local.Mu)}, {f.Local.Momentum > 0, fmt.Sprintf("with momentum %v", f.Local.Momentum)},
		{f.Local.Adapt > 0, fmt.Sprintf("at points that %d step(s) of rate %v lead to", max(1, f.Local.AdaptSteps), f.Local.Adapt)},
		{f.Local.Surrogate > 0, fmt.Sprintf("each step %d steps on a surrogate of the loss", f.Local.Surrogate)},
		{f.Local.Polyak, "none longer than Polyak's"},
		{f.Local.Stragglers > 0, fmt.Sprintf("fewer epochs with a chance of %v", f.Local.Stragglers)},
		{p.Spec.KeepsClients(), "with its own state, kept between rounds"}} {
		if x.on {
			more += ", " + x.text
		}
	}
	examples := "examples partitioned " + parts[f.Partition.Kind]
	if p.HasRegisteredClients() {
		examples = "examples from each client's own file"
	}
	return fmt.Sprintf("%s; in a round (a step) each client trains on its own, epochs: %d, batch: %d, rate: %v, %s%s",
		examples, f.Local.Epochs, f.Local.Batch, f.Local.LR, f.Local.Schedule.Describe(), more)
}

// Path returns a one-line description of the stages that a contribution passes through, from decoding to the
// publication of new parameters.
func (p *Pipeline) Path() string {
	s := p.Spec
	bad := "stop the job if not"
	if p.NullBad {
		bad = "ignore the gradient if not"
	}
	by := s.Aggregate.Weighs()
	if s.HasFragments() {
		if bad = "drop the update if not"; by == aggregate.ByExamples {
			by = "tokens²/steps"
		}
	}
	weigh := ""
	if s.Aggregate.Clip > 0 {
		weigh = fmt.Sprintf("clip each to norm %v → ", s.Aggregate.Clip)
	}
	if by != "" {
		weigh += "weigh by " + by + " → "
	}
	if s.IsPrivate() {
		weigh = fmt.Sprintf("clip each (norm: %v) → add noise → ", s.Privacy.Clip)
	}
	if s.HasSecureSum() {
		return fmt.Sprintf("%smask at each site → validate (shape, CRC-32C) → add → check the masks → %s, %s → publish",
			weigh, p.Rule.Spec().Name, s.Optimizer.Schedule.Describe())
	}
	order := " in rank order"
	if p.Agg.Spec().Fixed {
		order = ""
	}
	return fmt.Sprintf("decode %s → validate (shape, CRC-32C, finite; %s) → %s%s%s → %s → publish",
		s.Encoding.Push, bad, weigh, s.Aggregate.Name(), order, p.describeUpdate())
}

// describeUpdate returns the part of [Pipeline.Path] that turns the aggregate into new parameters.
func (p *Pipeline) describeUpdate() string {
	if p.Rule.Spec().External {
		return "publish the mean → the workers' optimizer"
	}
	return p.Rule.Spec().Name + ", " + p.Spec.Optimizer.Schedule.Describe()
}

func (p *Pipeline) closing() string {
	who := [...]string{
		round.Everybody: "a step includes every rank",
		round.Decided:   "the coordinator decides which ranks a step includes, because of " + p.whyDecision(),
		round.Each:      "there are no steps: a gradient is applied when a shard has all of it",
	}[p.Closing.Who]
	switch {
	case p.Closing.Sums:
		who += "; it waits for " + p.waitsFor() + ", and commits on all shards or none"
		if p.Preaggregate {
			who += "\na chunk is aggregated as soon as every rank has pushed it, and only the aggregate waits for the sums"
		}
		who += p.explainPreviews()
	case !p.Closing.Atomic():
		who += "; a chunk is applied as soon as they have pushed it: element-wise optimizer, gradients combined by coordinate, ranks that can be recomputed"
	}
	if p.Privacy != nil {
		who += "\n" + p.privatePatience()
	} else if p.Spec.Chooses() {
		who += "\n" + p.patience()
	}
	if p.Tickets > 0 {
		who += fmt.Sprintf("\n%d clients push at a time; each update is added to the sum once the coordinator has accepted it", p.Tickets)
	}
	return strings.TrimSuffix(p.Closing.String()+": "+who+"\n"+p.Warning, "\n")
}

// patience describes the job's straggler policy: how many contributions a step waits for, and for how long.
func (p *Pipeline) patience() string {
	x := p.Spec.StragglerPolicy()
	s := fmt.Sprintf("it waits for %d gradients", cmp.Or(x.Enough, p.Ranks))
	if x.Quorum > 0 && x.Quorum < cmp.Or(x.Enough, p.Ranks) {
		s += fmt.Sprintf(", or for %d", x.Quorum)
		switch {
		case x.Grace > 0:
			s += fmt.Sprintf(" and %v more", x.Grace)
		case x.Deadline == 0 && x.Spread == 0:
			s += " if the others are lost (closing.grace and closing.deadline say how long it waits for those that are slow)"
		default:
			s += " when its time is up"
		}
	}
	switch {
	case x.Deadline > 0 && x.Spread > 0:
		s += fmt.Sprintf("; at most %v, or less if they usually come sooner", x.Deadline)
	case x.Deadline > 0:
		s += fmt.Sprintf("; at most %v", x.Deadline)
	case x.Spread > 0:
		s += "; not much longer than they usually take"
	}
	if x.Late {
		return s + fmt.Sprintf("; a late gradient counts in a later step, up to %d steps later", x.MaxLag)
	}
	return s + "; late gradients are dropped"
}

func (p *Pipeline) waitsFor() string {
	switch solved := !p.Agg.Spec().Streams(); {
	case solved && p.Rule.Spec().Reductions() > 0:
		return "the weights of its gradients and sums over all shards"
	case solved:
		return "the weights of its gradients"
	}
	return "sums over all shards"
}

func (p *Pipeline) whyDecision() string {
	switch {
	case p.Spec.Draws():
		return "rounds that sample clients or drop the slowest"
	case p.Spec.Closing.Impatient():
		return "the straggler policy in closing"
	case p.Spec.OnLoss == job.Shrink:
		return "on_loss: shrink"
	}
	if p.Spec.Encoding.Feedback() {
		return "error feedback, which a worker that takes a rank over does not have"
	}
	if p.Spec.Recompute {
		return "a staleness that is not pinned"
	}
	return "recompute: false"
}

func (p *Pipeline) passes() string {
	spec := p.Rule.Spec()
	if spec.Reductions() == 0 && len(spec.Phases) == 1 {
		return "1, without sums over shards"
	}
	var lines []string
	op := map[optim.Op]string{optim.Sum: "sum", optim.Max: "maximum", optim.Gather: "gather"}
	over := map[optim.Class]string{optim.Row: "each row", optim.Column: "each column", optim.Tensor: "each tensor", optim.Model: "the model",
		optim.LastRow: "each row of the last two dimensions", optim.LastColumn: "each column of the last two dimensions"}
	for ph := range spec.Phases {
		prefix, ps := "", spec.Phases[ph].Passes
		if len(spec.Phases) > 1 {
			prefix = fmt.Sprintf("push %d, ", ph+1)
		}
		lines = append(lines, fmt.Sprintf("%s%d", prefix, len(ps)))
		for i, pass := range ps {
			for _, r := range pass.Reduce {
				lines = append(lines, fmt.Sprintf("%spass %d: %s %q over %s, blocks added in global order", prefix, i+1, op[r.Op], r.Name, over[r.Over]))
			}
		}
	}
	return strings.Join(lines, "\n")
}

// pushed describes what a contribution contains and at which parameters workers compute it.
func (p *Pipeline) pushed() string {
	spec := p.Rule.Spec()
	var lines []string
	for ph := range spec.Phases {
		var names []string
		for _, r := range spec.Roles(ph, optionalStep(spec)) {
			names = append(names, r.String())
		}
		line := strings.Join(names, ", ") + " at the parameters"
		if ph > 0 {
			line = strings.Join(names, ", ") + " at the point that the shards publish after the previous push, on the same examples"
		}
		if ph > 0 && spec.External {
			line = "the parameters that rank 0's optimizer computes from the mean gradient, and each rank's share of its state"
			if p.Closing.Who == round.Everybody {
				line += "; only their checksums, where a worker on the server's machine has computed the same bytes"
			}
		}
		lines = append(lines, line)
	}
	if spec.Perturb != nil {
		lines[0] = "grad, by each rank at its own point: " + spec.Perturb.Text
	}
	if spec.Optional != nil {
		var names []string
		for _, r := range spec.AllRoles() {
			names = append(names, r.String())
		}
		lines = append(lines, "by step, among "+strings.Join(names, ", "))
	}
	lines = append(lines, p.RuleWarnings()...)
	if agg := p.Agg.Spec(); spec.NeedsLoss || agg.NeedsLoss || agg.NeedsNamedLoss {
		lines = append(lines, "the loss of the batch, which the optimizer uses")
	}
	if spec.Eval != "" {
		lines = append(lines, "evaluated and exported: the slot "+spec.Eval+" in place of the parameters")
	}
	if spec.Shadow != nil && spec.Beside != "" {
		when := "once"
		if spec.BesideChanges() {
			when = fmt.Sprintf("every %d updates", spec.Shadow.Period/p.Phases)
		}
		lines = append(lines, "workers get the shadow as their reference, "+when)
	}
	if !p.Dense {
		lines = append(lines, "row-sparse gradients are supported: rows that no rank pushes keep their parameters and state")
	}
	return strings.Join(lines, "\n")
}

// optionalStep returns a typical step number, in which a rule requests none of its periodic extra roles.
func optionalStep(*optim.Spec) uint64 { return 2 }

func (p *Pipeline) handedOut() string {
	if p.Broadcast {
		return "broadcast"
	}
	return "pulled chunk by chunk, first chunk first"
}

func (p *Pipeline) level() string {
	if p.Spec.Level == "durable" {
		return "durable: when the step is in a recorded checkpoint"
	}
	if p.Spec.HasBackups() {
		return "applied: when the primary has applied it in memory, and the backup has received it; durable later, when a checkpoint is recorded"
	}
	return "applied: when the shard's server has applied it in memory (one replica); durable later, when a checkpoint is recorded"
}

// timedCheckpoints says when a job with checkpoint.after or checkpoint.extra takes checkpoints.
func (p *Pipeline) timedCheckpoints(unit string) string {
	c := p.Spec.Checkpoint
	var when []string
	if c.Every > 0 {
		when = append(when, fmt.Sprintf("every %d %s", c.Every, unit))
	}
	switch {
	case c.After > 0 && p.Spec.CanCheckpointWhileTraining():
		when = append(when, fmt.Sprintf("after %v without one", time.Duration(c.After)))
	case c.After > 0:
		when = append(when, fmt.Sprintf("with a pause after %v without one", time.Duration(c.After)))
	case c.Every == 0:
		when = append(when, "at the end")
	}
	text := fmt.Sprintf("%s, %d kept", strings.Join(when, ", and "), c.Keep)
	if c.Extra {
		text += fmt.Sprintf("; an extra one after %d times the duration of the last, and at least %v",
			protocol.ExtraCheckpointFactor, protocol.ExtraCheckpointWait)
	}
	return text
}

func (p *Pipeline) checkpoints(unit string) string {
	c := p.Spec.Checkpoint
	if c.After > 0 || c.Extra {
		return fmt.Sprintf("%s; %s takes the job back to the newest", p.timedCheckpoints(unit), p.onServerLoss())
	}
	if c.Every == 0 {
		return "only at the end: " + p.onServerLoss() + " rolls the job back to its start"
	}
	return fmt.Sprintf("every %d %s without stopping, %d kept; %s rolls the job back to the latest one", c.Every, unit, c.Keep, p.onServerLoss())
}

func (p *Pipeline) onLoss() string {
	if p.Spec.HasSecureSum() {
		return "the job waits for a lost site, and all sites then train the round again"
	}
	if p.HasRegisteredClients() {
		return "a lost client counts as failed; a round that then lacks its quorum is opened again with the connected clients"
	}
	switch p.Spec.OnLoss {
	case job.Wait:
		return "wait: the job waits until the lost worker is back"
	case job.Shrink:
		return "shrink: steps close without the ranks of a lost worker until another one takes them"
	}
	return "reassign: others take over the ranks of a lost worker and compute the open step again"
}

// reproducible returns the lines that state whether, and under which conditions, the job's result is bitwise
// reproducible.
func (p *Pipeline) reproducible() []string {
	s := p.Spec
	if s.IsPrivate() {
		return []string{"no: on a cluster, samples and noise come from secret random keys"}
	}
	var why []string
	if p.Closing.Who == round.Each {
		why = append(why, "no: asynchronous updates are applied as they come")
	}
	if s.Staleness > 0 && !s.Pinned {
		why = append(why, "no: a rank may compute on any of the last versions (pinned: true would fix which)")
	}
	if s.OnLoss == job.Shrink {
		why = append(why, "while no worker is lost; the steps that a lost worker misses lack its ranks")
	}
	if s.HasRegisteredClients() {
		why = append(why, "given the clients' numbers and data, and which clients are connected when each round opens")
	}
	if s.Chooses() {
		why = append(why, "given the ranks that count in each step, which depend on timing and are recorded in decisions.jsonl")
	}
	if !s.Recompute {
		why = append(why, "only if workers compute the same gradients again after a failure (recompute: false says they may not)")
	}
	if s.Encoding.Feedback() {
		why = append(why, "while no worker is lost between two checkpoints: the residuals of its ranks restart at 0 (ef_resets in tributary status)")
	}
	if len(why) == 0 && s.OwnWorkers() {
		why = append(why, "bit for bit if your script meets the conditions below: for any number of shards, servers and workers, any order of arrival, retries and crashes")
	} else if len(why) == 0 {
		why = append(why, "yes, bit for bit: for any number of shards, servers and workers, any order of arrival, retries and crashes")
	}
	sum := fmt.Sprintf("ranks (%d)", p.Ranks)
	if s.HasBundles() {
		sum += fmt.Sprintf(", bundle (%d), bundle_parts (%d)", p.Bundle, max(1, p.BundleParts))
	}
	if s.HasBundles() || s.CanRoundAggregate() {
		sum += fmt.Sprintf(", encoding (%s)", s.Encoding.Push)
	}
	if s.CanRoundAggregate() {
		sum += fmt.Sprintf(", round_aggregate (%t)", s.RoundAggregate)
	}
	return append(why, fmt.Sprintf("server side, numerics version %d; the bits depend on %s, batch, seed and chunk length (%d)", p.Numerics, sum, p.Layout.ChunkLen),
		p.workerConditions())
}

// workerConditions returns the lines that state what the workers' code must do for a reproducible result. The servers
// cannot see whether a script does.
func (p *Pipeline) workerConditions() string {
	if !p.Spec.OwnWorkers() {
		return "gradients of the built-in models: the same on all processors of one architecture (x86-64 with AVX2)"
	}
	return "your script must compute the same update whenever it repeats a step, in any process; it needs:\n" +
		"- seeded initial weights, and random numbers that follow from the rank (or client) and the step\n" +
		"- data that is the same when it is read again\n" +
		"- no state that a restart loses (in Python, keep it in store= or client_state())\n" +
		"- deterministic kernels, the same number of threads, and one kind of processor or GPU"
}

// Tensors returns a table of the model's tensors, one per line, with their shapes, shards and optimizer settings.
func (p *Pipeline) Tensors() string {
	var b strings.Builder
	shards := p.Layout.Shards(p.Shards)
	for i := range p.Layout.Tensors {
		t := &p.Layout.Tensors[i]
		lo, hi := t.Offset/p.Layout.ChunkLen, (t.Offset+t.Len-1)/p.Layout.ChunkLen
		how := ""
		switch {
		case t.Buffer:
			how = ", not trained"
		case t.NoDecay:
			how = ", no decay"
		}
		if t.Group > 0 {
			how += fmt.Sprintf(", optimizer.groups[%d]", t.Group-1)
		}
		fmt.Fprintf(&b, "%-24s %-16s %9d parameters in shards %d to %d%s\n", t.Name, fmt.Sprint(t.Shape), t.Len, holder(shards, lo), holder(shards, hi), how)
	}
	return b.String()
}

func holder(shards []layout.Range, chunk int) int {
	for k, r := range shards {
		if chunk < r.Hi {
			return k
		}
	}
	return len(shards) - 1
}
