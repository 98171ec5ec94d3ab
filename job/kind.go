package job

import (
	"reflect"
	"slices"

	"tributary/internal/base/mistake"
)

// Kind identifies the workload of a job: what its ranks compute in each step.
type Kind int

// The kinds of jobs. A job can combine two of them, for example a federated job whose clients sample from an
// environment. [Spec.Kind] then returns the one that comes first in this list.
const (
	KindFederated     Kind = iota + 1 // Clients train locally and push the change in their parameters.
	KindDecentralized                 // Nodes train locally and average with their neighbours.
	KindSearch                        // Each rank runs one trial of a hyperparameter search per step.
	KindCustom                        // The user's own programs push gradients for a list of tensors.
	KindRollout                       // Ranks push policy gradients of rollouts sampled from an environment.
	KindSupervised                    // Ranks push gradients of batches drawn from a data set.
)

// kinds describes each kind. The function in reports whether a job has the section that selects the kind.
var kinds = [...]struct {
	name       string
	stepsField string
	in         func(*Spec) bool
}{
	KindFederated:     {"federated", "federated.rounds", (*Spec).IsFederated},
	KindDecentralized: {"decentralized", "decentralized.rounds", (*Spec).IsDecentralized},
	KindSearch:        {"search", "search.trials", (*Spec).IsSearch},
	KindCustom:        {"custom", "steps", (*Spec).OwnWorkers},
	KindRollout:       {"rollout", "steps", (*Spec).HasWorld},
	KindSupervised:    {name: "supervised", stepsField: "steps"},
}

// Kind returns the kind of the job.
func (s *Spec) Kind() Kind {
	k := KindFederated
	for k < KindSupervised && !kinds[k].in(s) {
		k++
	}
	return k
}

// String returns the name of the kind. For federated, decentralized and search jobs it is also the name of the
// section in the job file.
func (k Kind) String() string {
	if k < KindFederated || k > KindSupervised {
		return "unknown"
	}
	return kinds[k].name
}

// HasRounds reports whether jobs of this kind run in rounds of local training instead of gradient steps.
func (k Kind) HasRounds() bool { return k == KindFederated || k == KindDecentralized }

// refusedBy maps each kind that does not allow a section to the message that the user sees: a string or an error.
type refusedBy map[Kind]any

// inRounds returns the refusals of a section that neither federated nor decentralized jobs allow.
func inRounds(message any) refusedBy {
	return refusedBy{KindFederated: message, KindDecentralized: message}
}

// and adds the refusal by kind k to r and returns r.
func (r refusedBy) and(k Kind, message string) refusedBy {
	r[k] = message
	return r
}

const (
	needsData    = "needs data, and the job has a world: leave it out"
	noServer     = "there is no server that would use it"
	ownPartition = "is for ranks of built-in models: clients and nodes have the partition of their own section"
	noCurvature  = "is measured on built-in models that servers keep: leave it out for a model of tensors, and beside decentralized"
)

// sections lists the sections and fields of a job file that some kinds do not allow. A kind allows everything that
// this table does not refuse for it. The function set reports whether the job uses the section or field.
var sections = []struct {
	path    string
	set     func(*Spec) bool
	refused refusedBy
}{
	{"decentralized", (*Spec).IsDecentralized, refusedBy{KindFederated: "a job is federated or decentralized, not both", KindRollout: needsData}},
	{"search", func(s *Spec) bool { return s.Kind().HasRounds() },
		refusedBy{KindSearch: "trials are jobs with steps, and this one has rounds: compare those with tributary simulate"}},
	{"search", (*Spec).OwnWorkers, refusedBy{KindSearch: "trials train built-in models, and this one is a list of tensors: want another model.kind"}},
	{"diloco", (*Spec).HasFragments, inRounds(learnersUseGradients)},

	{"steps", func(s *Spec) bool { return s.Steps != 0 },
		refusedBy{KindFederated: "leave it out: federated.rounds says it", KindDecentralized: "leave it out: decentralized.rounds says it"}},
	{"ranks", func(s *Spec) bool { return s.Ranks != 0 },
		refusedBy{KindFederated: "leave it out: federated.clients says it", KindDecentralized: "leave it out: decentralized.nodes says it"}},
	{"batch", func(s *Spec) bool { return s.Batch != 0 },
		refusedBy{KindFederated: "leave it out: federated.local.batch says it", KindDecentralized: "leave it out: decentralized.local.batch says it"}},
	{"staleness", func(s *Spec) bool { return s.Staleness != 0 }, refusedBy{
		KindFederated:     "rounds are synchronous: leave it out beside federated",
		KindDecentralized: "rounds are synchronous: leave it out beside decentralized",
		KindSearch:        "trials wait for all ranks in every step: want 0"}},
	{"closing", func(s *Spec) bool { return s.Closing.isSet() },
		refusedBy{KindDecentralized: "leave it out: nodes without a server wait for their neighbours"}},

	{"model.kind", func(s *Spec) bool { return s.Model.Kind != "mlp" && s.Model.Kind != "softmax" },
		refusedBy{KindRollout: "the policy of a world is mlp or softmax"}},
	{"model.adapters", func(s *Spec) bool { return s.Model.Adapters != Adapters{} },
		refusedBy{KindCustom: mistake.NoMeaningFor("kind tensors"), KindRollout: needsData}},
	{"distill.teacher", func(s *Spec) bool { return s.Distill.Teacher != "" }, refusedBy{KindRollout: needsData}},
	{"eval.curvature", func(s *Spec) bool { return s.Eval.Curvature },
		refusedBy{KindDecentralized: noCurvature, KindCustom: noCurvature, KindRollout: needsData}},

	{"data", func(s *Spec) bool { return !reflect.DeepEqual(s.Data, Data{Name: noData}) },
		refusedBy{KindRollout: "a job has data or a world: leave out data to train a policy, or world to train on data"}},
	{"data", func(s *Spec) bool { return s.Data.Tail != 0 || s.Data.Balance || len(s.Data.Columns) > 0 },
		refusedBy{KindCustom: "tail, balance and columns have no meaning for a model of tensors: its workers bring their own data"}},
	{"data.name", func(s *Spec) bool { return s.Data.Name != noData && !s.HasRegisteredClients() },
		refusedBy{KindCustom: "workers of a model of tensors bring their own data: want none"}},
	{"data.name", func(s *Spec) bool { return s.Data.traits().Overlapping },
		refusedBy{KindSearch: "examples of a text overlap, so none can be held out for trials: want other data"}},
	{"data.partition", func(s *Spec) bool { return s.Data.Partition != Partition{} }, inRounds(ownPartition).and(KindCustom, ownPartition)},
	{"data.upsample", func(s *Spec) bool { return s.Data.Upsample != "" }, refusedBy{
		KindCustom: mistake.NoMeaningFor("a model of tensors"),
		KindSearch: "would train trials on some of the examples that they are evaluated on: leave it out"}},

	{"objective", func(s *Spec) bool { return !s.Loss.IsZero() },
		refusedBy{KindCustom: mistake.NoMeaningFor("a model of tensors: its workers bring their own loss")}},
	{"objective.ranks", func(s *Spec) bool { return len(s.Loss.Ranks) > 0 },
		inRounds(mistake.NoMeaningFor("clients and nodes, which all take the objective: leave it out")).and(KindRollout, needsData)},
	{"estimate.rule", func(s *Spec) bool { return s.Estimator() != nil }, refusedBy{KindRollout: needsData}},

	{"optimizer", func(s *Spec) bool { return !reflect.DeepEqual(s.Optimizer, serverless.Optimizer) },
		refusedBy{KindDecentralized: noServer + ": decentralized.rule and decentralized.local.lr say how nodes move"}},
	{"optimizer.project", func(s *Spec) bool { return s.Optimizer.Project != "" },
		refusedBy{KindDecentralized: "is done by servers, and decentralized jobs have none: leave it out"}},
	{"aggregate", func(s *Spec) bool { return !reflect.DeepEqual(s.Aggregate, serverless.Aggregate) },
		refusedBy{KindDecentralized: noServer + ": decentralized.topology says how nodes average"}},
	{"encoding", func(s *Spec) bool { return s.Encoding != serverless.Encoding }, refusedBy{KindDecentralized: noServer}},
	{"encoding", func(s *Spec) bool { return !s.Encoding.Exact() }, refusedBy{KindSearch: "trials have no network to save: want f32 or seeds"}},
	{"encoding.push", func(s *Spec) bool { return s.Encoding.Push == Seeds },
		inRounds("seeds sends the directions of one estimate, and clients push what many steps added up to: want int8, bf16 or f32")},

	{"federated.fraction_evaluate", func(s *Spec) bool { return s.Federated.FractionEvaluate > 0 }, refusedBy{KindRollout: needsData}},
	{"federated.holdout", func(s *Spec) bool { return s.Federated.Holdout > 0 }, refusedBy{KindRollout: needsData}},
	{"federated.local.surrogate", func(s *Spec) bool { return s.Federated.Local.Surrogate > 0 && s.OwnWorkers() },
		refusedBy{KindFederated: "replaces gradient descent on the cross-entropy of a built-in model: leave it out for a model of tensors"}},
	{"world.epochs", func(s *Spec) bool { return s.World.Epochs != 0 }, refusedBy{KindFederated: "leave it out: federated.local.epochs says it"}},
	{"world.replay", func(s *Spec) bool { return s.World.Replay != 0 },
		refusedBy{KindFederated: "clients keep no rollout from round to round: leave out replay or federated"}},
}

// checkSections reports each entry of [sections] that the job uses and that one of the kinds it combines does not
// allow. It considers only the kinds in among, and reports whether all sections are allowed.
func (s *Spec) checkSections(c *checker, among ...Kind) (allowed bool) {
	among = slices.DeleteFunc(slices.Clone(among), func(k Kind) bool { return !kinds[k].in(s) })
	allowed = true
	for _, section := range sections {
		i := slices.IndexFunc(among, func(k Kind) bool { return section.refused[k] != nil })
		if i >= 0 && section.set(s) {
			c.bad(section.path, "%v", section.refused[among[i]])
			allowed = false
		}
	}
	return allowed
}
