package federated

import (
	"fmt"
	"slices"
	"strings"

	"tributary/job"
)

// amendable lists the fields and sections that may change when a [Custom] run resumes, besides its rounds. Other
// fields define the experiment, and a difference in them more likely means that the folder is the wrong one.
var amendable = []string{"federated.max_examples", "federated.max_delta", "on_bad", "memory_budget", "timeouts"}

// Amend returns was, the job of a stored run, with those differences of c.Record that a resumed run accepts. The run
// can resume if no other difference is left. Amend returns an error if the job rules out one of these changes.
func (c *Custom) Amend(was *job.Record) (*job.Record, error) {
	from, to := was.Spec, c.Record.WithFormerDefaults(was).Spec
	grows := len(c.Sites) > from.Federated.Clients
	extends := to.Federated.Rounds > from.Federated.Rounds || to.Decentralized.Rounds > from.Decentralized.Rounds
	changes := slices.DeleteFunc(from.Changes(to), func(x job.Change) bool {
		switch x.Path() {
		case from.StepsField():
			return !extends
		case "federated.min_available_nodes": // Its default follows the number of sites, and it has no effect on them.
			return !grows
		case "closing.deadline", "closing.quorum": // In a simulation they are a part of the experiment.
			return len(c.Sites) == 0
		case "federated.all_sites": // Its default follows closing.
			return false
		case "federated.fraction_evaluate": // A run of zero rounds has another default.
			return !extends || from.StepCount() > 0
		}
		section, _, _ := strings.Cut(x.Path(), ".")
		return !slices.Contains(amendable, x.Path()) && !slices.Contains(amendable, section)
	})
	if len(changes) == 0 && !grows || from.Kind() != to.Kind() {
		return was, nil
	}
	amended := *was
	amended.Spec = from.With(changes)
	if err := from.CheckAmendment(amended.Spec); err != nil {
		return nil, err
	}
	if extends && amended.Spec.StepCount() == from.StepCount() {
		return nil, fmt.Errorf("its privacy budget ends after round %d: keep federated.rounds at %d", from.StepCount(), from.Federated.Rounds)
	}
	if !grows {
		return &amended, nil
	}
	amended.Spec.Federated.Clients = len(c.Sites)
	return &amended, checkGrowth(from, amended.Spec)
}

// checkGrowth returns an error if the state of the job's aggregation rule does not fit a larger number of clients.
func checkGrowth(from, to *job.Spec) error {
	before, err := from.NewAggregate()
	if err != nil {
		return err
	}
	after, err := to.NewAggregate()
	if err != nil {
		return err
	}
	a, b := before.Spec(), after.Spec()
	if a.State != b.State || a.SlotVectors(from.RankCount()) != b.SlotVectors(to.RankCount()) {
		return fmt.Errorf("aggregate.rule %s keeps a state for a fixed number of sites, so none can be appended: "+
			"start a new run with this run's model as initial_parameters=", from.Aggregate.Rule)
	}
	return nil
}

// amendments describes how the period now differs from the period was.
func (c *Custom) amendments(was, now period) (all []string) {
	for _, change := range was.Spec.Changes(now.Spec) {
		all = append(all, change.String())
	}
	if was.Spec.StepCount() > 0 && stretchesSchedule(was.Spec, now.Spec) {
		all = append(all, "the learning rate follows its schedule over the new number of rounds")
	}
	for number, name := range c.Sites {
		switch isNew, left := number >= was.Spec.Federated.Clients, now.Absent[number]; {
		case isNew && left:
			all = append(all, fmt.Sprintf("site %s is new and absent", name))
		case isNew:
			all = append(all, fmt.Sprintf("site %s is new", name))
		case left && !was.Absent[number]:
			all = append(all, fmt.Sprintf("site %s is absent", name))
		case !left && was.Absent[number]:
			all = append(all, fmt.Sprintf("site %s is back", name))
		}
	}
	return all
}

// stretchesSchedule reports whether the job to has other learning rates in the last round of the job from.
func stretchesSchedule(from, to *job.Spec) bool {
	rates := func(s *job.Spec) (both [2]any) {
		if lr, err := s.NewSchedule(); err == nil && s.IsFederated() {
			both[0] = lr(from.StepCount())
		}
		if config, err := s.ClientConfig(0, from.StepCount()); err == nil {
			both[1] = config["lr"]
		}
		return both
	}
	return rates(from) != rates(to)
}
