package jobfile

import (
	"maps"
	"reflect"

	"go.yaml.in/yaml/v3"

	"tributary/aggregate"
	"tributary/estimate"
	"tributary/fedopt"
	"tributary/job"
	"tributary/optim"
	"tributary/search"
)

// expand sets what the words `strategy`, `federated` and `decentralized` of a
// job file, or of one assignment, say about other fields. It comes before the
// file itself is read, so what the file says wins, and the job holds the
// result. A strategy's hyper-parameters belong to its rule: they go when the
// file chooses another one.
func expand(s *job.Spec, root *yaml.Node) {
	name := valueAt(root, "strategy")
	if !s.IsFederated() && nodeAt(root, "federated") != nil {
		s.Federated = defaultFederated
		if l := &s.Federated.Local; s.HasWorld() { // rollouts are used as before
			l.Epochs, l.Batch = s.World.Epochs, s.Batch
		}
		byRounds(s)
		if name == "" {
			name = "FedAvg"
		}
	}
	expandDecentralized(s, root)
	expandEstimate(s, root)
	expandProblem(s, root)
	expandDiLoCo(s, root)
	expandWorld(s, root)
	expandData(s, root)
	if !s.IsSearch() && nodeAt(root, "search") != nil {
		s.Search = DefaultSearch
	}
	if s.Data.Partition == (job.Partition{}) && nodeAt(root, "data", "partition") != nil {
		s.Data.Partition = defaultFederated.Partition
	}
	if st, err := fedopt.Find(name); err == nil && s.IsFederated() { // else Validate complains
		s.Optimizer.Rule, s.Optimizer.Hyper = st.Rule, nil
		if rule := valueAt(root, "optimizer", "rule"); rule == "" || rule == st.Rule {
			s.Optimizer.Hyper = make(map[string]any, len(st.Hyper))
			for k, v := range st.Hyper {
				s.Optimizer.Hyper[k] = v
			}
		}
		takeOver(s, root, st)
	}
}

// takeOver sets what a strategy says of clients, aggregation and schedule, and of who is
// waited for. What the strategy
// before said of them goes with it.
func takeOver(s *job.Spec, root *yaml.Node, st *fedopt.Strategy) {
	l, o := &s.Federated.Local, &st.LocalWork
	l.Mu, l.Momentum, l.Adapt, l.Loss = o.Mu, o.Momentum, o.Adapt, job.LossOfSteps
	if o.LossAtStart {
		l.Loss = job.LossAtStart
	}
	l.AdaptSteps, l.SecondOrder = o.AdaptSteps, o.SecondOrder
	before, err := fedopt.Find(s.Strategy)
	if err != nil {
		before = &fedopt.Strategy{}
	}
	plain := job.Default()
	switch rule := valueAt(root, "aggregate", "rule"); {
	case rule != "" && rule != st.Aggregate.Rule:
		s.Aggregate = plain.Aggregate // the strategy's settings are another rule's
	case st.Aggregate.Rule != "":
		s.Aggregate = st.Aggregate
		s.Aggregate.Hyper = maps.Clone(st.Aggregate.Hyper)
	case reflect.DeepEqual(s.Aggregate, before.Aggregate):
		s.Aggregate = plain.Aggregate
	}
	if kind := valueAt(root, "optimizer", "schedule", "kind"); st.Schedule != "" && (kind == "" || kind == st.Schedule) {
		s.Optimizer.Schedule = optim.ScheduleSpec{Kind: st.Schedule}
	} else if before.Schedule != "" && s.Optimizer.Schedule.Kind == before.Schedule {
		s.Optimizer.Schedule = plain.Optimizer.Schedule
	}
	if st.Invite > 0 {
		s.Federated.Invite, s.Closing.Late = st.Invite, job.LateCounts
	} else if before.Invite > 0 {
		s.Federated.Invite, s.Closing.Late = defaultFederated.Invite, plain.Closing.Late
	}
}

// expandEstimate joins what ranks push as the estimate wants it, unless the file says how.
func expandEstimate(s *job.Spec, root *yaml.Node) {
	before, now := s.Estimator(), (&job.Spec{Estimate: estimate.Config{Rule: valueAt(root, "estimate", "rule")}}).Estimator()
	if now == nil || valueAt(root, "aggregate", "rule") != "" || s.Kind().HasRounds() {
		return
	}
	if plain := job.Default().Aggregate; now.Join != "" {
		s.Aggregate = aggregate.Config{Rule: now.Join}
	} else if before != nil && before.Join == s.Aggregate.Rule {
		s.Aggregate = plain
	}
}

// expandDecentralized is the part of expand for the section `decentralized`. In
// it `rule` is a word for the rates too: another rule drops those given before,
// which were the other rule's.
func expandDecentralized(s *job.Spec, root *yaml.Node) {
	d := &s.Decentralized
	if nodeAt(root, "decentralized") == nil {
		return
	}
	if !s.IsDecentralized() {
		*d = defaultDecentralized
		byRounds(s)
		s.Eval.Every = 10 // of every node
		s.Optimizer = job.Default().Optimizer
		s.Optimizer.Rule = "sgd" // unread
	}
	if name := valueAt(root, "decentralized", "rule"); name != d.Rule {
		if r, err := fedopt.FindNetworkRule(name); err == nil { // else Validate complains
			setRule(d, r)
		}
	}
}

// byRounds clears the fields whose place rounds and clients take.
func byRounds(s *job.Spec) {
	s.Ranks, s.Steps, s.Batch, s.Staleness, s.World.Epochs = 0, 0, 0, 0, 0
	s.Checkpoint.Every, s.Eval.Every = 10, 1
}

// defaultFederated is what the section holds before it is read.
var defaultFederated = job.Federated{Clients: 10, Rounds: 30, FractionTrain: 1, MinTrainNodes: 2, Invite: 1, MinEvaluateNodes: 2, MinAvailableNodes: 2, MaxDelta: 1e3, MaxExamples: 1 << 20,
	Partition: job.Partition{Kind: "iid", Alpha: 0.5, Classes: 2, Shard: 20, MinSize: 1},
	Local:     job.Local{Epochs: 1, Batch: 10, LR: 0.05, Loss: job.LossOfSteps}}

// DefaultSearch is what the section search holds before it is read.
var DefaultSearch = search.Config{Trials: 40, By: "config", Parallel: 4, Minimise: "loss", Holdout: 0.2, Version: search.Version}

// defaultDecentralized is what the section holds before it is read.
var defaultDecentralized = func() job.Decentralized {
	d := job.Decentralized{Topology: "ring", Nodes: 16, Edges: 0.3, Rounds: 300, Partition: defaultFederated.Partition, Local: job.Local{Epochs: 1, Batch: 16, Loss: job.LossOfSteps}}
	setRule(&d, fedopt.NetworkRules[0])
	return d
}()

// setRule takes over a rule with its rates.
func setRule(d *job.Decentralized, r fedopt.NetworkRule) {
	d.Rule, d.Local.LR, d.Power, d.K0, d.Mix, d.MixPower, d.Noise = r.Name, r.LR, r.Power, r.K0, r.Mix, r.MixPower, r.Noise
}

// nodeAt is the value under the keys, nil if there is none.
func nodeAt(n *yaml.Node, keys ...string) *yaml.Node {
	for _, key := range keys {
		var next *yaml.Node
		for i := 0; n != nil && n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
			if n.Content[i].Value == key {
				next = n.Content[i+1]
			}
		}
		n = next
	}
	return n
}

func valueAt(n *yaml.Node, keys ...string) string {
	if n = nodeAt(n, keys...); n != nil && n.Kind == yaml.ScalarNode {
		return n.Value
	}
	return ""
}
