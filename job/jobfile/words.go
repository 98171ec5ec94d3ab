package jobfile

import (
	"maps"
	"reflect"

	"go.yaml.in/yaml/v3"

	"tributary/fedopt"
	"tributary/internal/builtin/search"
	"tributary/internal/core/aggregate"
	"tributary/internal/research/estimate"
	"tributary/job"
	"tributary/optim"
)

// expand sets the defaults that choices in a job file or assignment, such as strategy, federated or world, imply for
// other fields. It runs before the file is decoded, so the file's own values win. A strategy's hyper-parameters belong
// to its rule, and are dropped if the file chooses another rule.
func expand(s *job.Spec, root *yaml.Node) {
	name := valueAt(root, "strategy")
	if !s.IsFederated() && nodeAt(root, "federated") != nil {
		s.Federated = defaultFederated
		if l := &s.Federated.Local; s.HasWorld() { // The clients keep the world's epochs and the batch size.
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
	expandEmbeddings(s, root)
	expandWorld(s, root)
	expandData(s, root)
	expandRegistered(s, root)
	expandHoldout(s, root)
	expandPrivacy(s, root)
	expandSecureSum(s, root)
	if !s.IsSearch() && nodeAt(root, "search") != nil {
		s.Search = DefaultSearch
	}
	if nodeAt(root, "search", "command") != nil {
		s.Model, s.Data = job.Model{Kind: job.NoModel}, job.Data{Name: "none"}
	}
	if s.Data.Partition == (job.Partition{}) && nodeAt(root, "data", "partition") != nil {
		s.Data.Partition = defaultFederated.Partition
	}
	if st, err := fedopt.Find(name); err == nil && s.IsFederated() { // Validate reports an unknown strategy.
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

// takeOver applies the settings of the strategy st for local training, aggregation, the schedule and stragglers, and
// removes those of the job's previous strategy.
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

// expandEstimate selects the aggregation rule that the file's gradient estimator needs, unless the file names a rule
// itself.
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

// expandDecentralized sets the defaults of the section decentralized if the file has it. Choosing another rule also
// resets the step sizes to that rule's defaults.
func expandDecentralized(s *job.Spec, root *yaml.Node) {
	d := &s.Decentralized
	if nodeAt(root, "decentralized") == nil {
		return
	}
	if !s.IsDecentralized() {
		*d = defaultDecentralized
		byRounds(s)
		s.Eval.Every = 10 // An evaluation covers every node.
		s.Optimizer = job.Default().Optimizer
		s.Optimizer.Rule = "sgd" // Nodes do not use it.
	}
	if name := valueAt(root, "decentralized", "rule"); name != d.Rule {
		if r, err := fedopt.FindNetworkRule(name); err == nil { // Validate reports an unknown rule.
			setRule(d, r)
		}
	}
}

// byRounds clears the fields that a job with rounds does not use, and sets its default checkpoint and evaluation
// intervals.
func byRounds(s *job.Spec) {
	s.Ranks, s.Steps, s.Batch, s.Staleness, s.World.Epochs = 0, 0, 0, 0, 0
	s.Checkpoint.Every, s.Eval.Every = job.DefaultCheckpointRounds, 1
	if s.HasRegisteredClients() {
		s.Checkpoint.Every = 1
	}
}

// defaultFederated holds the defaults of the section federated.
var defaultFederated = job.Federated{Clients: 10, Rounds: 30, FractionTrain: 1, MinTrainNodes: 2, Invite: 1, MinEvaluateNodes: 2,
	MinAvailableNodes: 2, MaxDelta: job.DefaultMaxDelta, MaxExamples: job.DefaultMaxExamples,
	Partition: job.Partition{Kind: "iid", Alpha: 0.5, Classes: 2, Shard: 20, MinSize: 1},
	Local:     job.Local{Epochs: 1, Batch: job.DefaultLocalBatch, LR: 0.05, Loss: job.LossOfSteps}}

// DefaultSearch holds the defaults of the section search.
var DefaultSearch = search.Config{Trials: 40, By: "config", Parallel: 4, Minimise: "loss", Holdout: 0.2, Version: search.HeldOutVersion}

// defaultDecentralized holds the defaults of the section decentralized.
var defaultDecentralized = func() job.Decentralized {
	d := job.Decentralized{Topology: "ring", Nodes: 16, Edges: 0.3, Rounds: 300,
		Partition: defaultFederated.Partition, Local: job.Local{Epochs: 1, Batch: job.DefaultNodeBatch, Loss: job.LossOfSteps}}
	setRule(&d, fedopt.NetworkRules[0])
	return d
}()

// setRule copies the name, the step size and mixing schedules, and the noise of the rule r into the section d.
func setRule(d *job.Decentralized, r fedopt.NetworkRule) {
	d.Rule, d.Local.LR, d.Power, d.K0, d.Mix, d.MixPower, d.Noise = r.Name, r.LR, r.Power, r.K0, r.Mix, r.MixPower, r.Noise
}

// nodeAt returns the value under the path of keys in n, or nil if there is none.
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
