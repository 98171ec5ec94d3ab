package job

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"tributary/internal/builtin/search"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/measure"
	"tributary/optim"
)

// IsSearch reports whether the job is a hyperparameter search. The other fields then describe one trial.
func (s *Spec) IsSearch() bool { return s.Search.By != "" }

// Trial returns the job that a search tunes: a copy of s without the search and its straggler policy.
func (s *Spec) Trial() *Spec {
	t := *s
	t.Search = search.Config{}
	t.Closing = Default().Closing // that of the search
	return &t
}

// Rows returns the search's configuration with Trials set to the number of rows in its results table, one per rank and
// step. With a quorum, slow ranks leave rows empty, so the table gets extra steps; ranks stop once it has search.trials
// results.
func (s *Spec) Rows() *search.Config {
	c := s.Search
	if q := s.Closing.Quorum; q > 0 && q < c.Parallel {
		c.Trials = (c.Trials + q - 1) / q * c.Parallel
	}
	return &c
}

// Served returns the job that servers run. That is s itself, except for a search: its parameters are the results table,
// to which every step adds the rows that the ranks push.
func (s *Spec) Served() *Spec {
	if !s.IsSearch() {
		return s
	}
	t := *s
	t.Steps, t.Ranks = s.StepCount(), s.RankCount()
	t.Search, t.Distill = search.Config{}, Default().Distill
	t.Loss, t.Estimate, t.Encoding = Default().Loss, Default().Estimate, Default().Encoding
	t.Optimizer = Optimizer{Rule: "sgd", Hyper: map[string]any{"lr": 1.0}, Schedule: optim.ScheduleSpec{Kind: "constant"}}
	if s.Search.RunsCommand() { // The table's tensors are in the record, so any valid model will do.
		t.Model, t.Data, t.resolved = Default().Model, Default().Data, &Resolved{Measures: s.commandMeasures()}
	}
	t.Aggregate = aggregate.Config{Rule: "sum"}
	t.Checkpoint.Every, t.Eval.Every = min(1, s.Checkpoint.Every), min(1, s.Eval.Every) // counted in steps of the search
	return &t
}

// maxTrials limits a search, because search methods read all results before they propose each trial.
const maxTrials = 10000

// Unsearched returns the reason why a field cannot be searched. It returns "" if the field can be searched or does not
// exist.
func Unsearched(field string) string {
	section, _, _ := strings.Cut(field, ".")
	known := false
	for t, i := reflect.TypeFor[Spec](), 0; i < t.NumField(); i++ {
		name, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ",")
		known = known || name == section
	}
	switch {
	case !known:
		return ""
	case section == "model" || section == "optimizer" || section == "objective" || section == "estimate" || section == "aggregate" || section == "distill" || strings.HasPrefix(field, "data.partition"),
		section == "batch" || section == "steps" || section == "ranks" || section == "on_bad":
		return ""
	case section == "data":
		return "all trials have the same data"
	case section == "seed":
		return "that would find the luckiest seed, not the best job: tributary up --seeds shows how much seeds differ"
	case section == "name" || section == "search":
		return "it says what the search is"
	case section == "federated" || section == "decentralized" || section == "strategy":
		return "trials are jobs with steps: compare rounds with tributary simulate"
	}
	return "the result of a trial does not depend on it"
}

// checkSearch checks the section search, and the other fields as the job of a trial.
func (s *Spec) checkSearch(c *checker) {
	x := &s.Search
	t := s.Trial()
	var method search.Method
	if s.resolved == nil {
		if !x.RunsCommand() {
			t.check(c)
		}
		method = checkSearchMethod(c, x.By)
	}
	c.between("search.trials", x.Trials, 1, maxTrials)
	c.between("search.parallel", x.Parallel, 1, ledger.MaxRanks)
	if s.resolved != nil { // Servers run no trials, and only add up the results table.
		if len(c.problems) == 0 {
			s.Served().check(c)
		}
		return
	}
	c.between("search.version", x.Version, 0, search.HeldOutVersion)
	c.between("search.defaults", len(x.Defaults), 0, maxPatterns)
	if x.Timeout != 0 && !x.RunsCommand() {
		c.bad("search.timeout", "limits the trials of a command: leave it out for a built-in model")
	}
	if p := &x.Landscape; !p.IsZero() && !x.RunsCommand() {
		if !(p.Points >= 2 && p.Examples > 0 && p.Range > 0 && x.Trials == p.Points*p.Points) || s.Closing.Impatient() {
			c.bad("search.landscape", "want points, examples, a range, a trial for every point and no quorum, as tributary landscape --cluster submits it")
		}
		return
	}
	measures := t.Searched()
	if x.RunsCommand() {
		measures = x.Measured()
	}
	c.word("search.minimise", x.Minimise, measures)
	c.steps("search.steps", x.Steps, 0)
	for i := range x.Keep {
		l, path := x.Keep[i], fmt.Sprintf("search.keep[%d]", i)
		if turned := (search.Limit{Measure: strings.TrimPrefix("-"+l.Measure, "--"), Most: -l.Most}); slices.Contains(measures, turned.Measure) {
			c.bad(path, "%s rules out the better trials: want %s", l, turned)
			continue
		}
		c.word(path, l.Measure, measures)
	}
	if !(x.Holdout > 0 && x.Holdout <= 0.9) {
		c.bad("search.holdout", "got %v, want a share of the training examples, above 0 and up to 0.9", x.Holdout)
	}
	if len(x.Over) == 0 {
		c.bad("search.over", "want the fields to search, such as {field: optimizer.hyper.lr, from: 0.001, to: 1, log: true}")
	}
	fields := map[string]bool{}
	for i := range x.Over {
		o, path := &x.Over[i], fmt.Sprintf("search.over[%d]", i)
		if why := Unsearched(o.Field); why != "" && !x.RunsCommand() {
			c.bad(path+".field", "%s cannot be searched: %s", o.Field, why)
		}
		if fields[o.Field] {
			c.bad(path+".field", "%s is there twice", o.Field)
		}
		fields[o.Field] = true
		if err := o.Check(); err != nil {
			c.bad(path, "%s: %v", o.Field, err)
		}
	}
	switch {
	case !s.checkSections(c, KindSearch):
	case x.Parallel < method.MinParallel:
		c.bad("search.parallel", "got %d, and a %s is between trials of one step: want %d or more", x.Parallel, x.By, method.MinParallel)
	case s.Closing.Quorum > 0 && method.WholeSteps:
		c.bad("closing.quorum", "a %s needs all trials of each step: leave it out, or search by config", x.By)
	case s.Closing.Quorum > 0 && s.Closing.Grace == 0 && s.Closing.Deadline == 0:
		c.bad("closing.grace", "without it a step waits for the slowest trial, whatever the quorum: want a time such as 1s")
	case x.RunsCommand():
		s.checkCommand(c)
	default:
		s.Served().checkClosing(c, nil)
	}
}

// Searched returns the names of the metrics that a search of this job can minimize, with the usual one first.
func (s *Spec) Searched() (names []string) {
	all := s.Measures()
	if slices.Contains(all, measure.TestLoss) {
		names = append(names, "loss")
	}
	if slices.Contains(all, measure.Accuracy) {
		names = append(names, "error")
	}
	for _, m := range all {
		names = append(names, Minimised(m))
	}
	return append(names, "seconds", "parameters")
}

// Minimised returns the name under which a search minimizes the metric m: its name, after a minus sign if higher values
// are better.
func Minimised(m measure.Measure) string {
	if m.Better == measure.Higher {
		return "-" + m.Name
	}
	return m.Name
}

// checkSearchMethod returns the search method with the given name. If there is none, it reports that and returns the
// zero value.
func checkSearchMethod(c *checker, name string) (method search.Method) {
	var names []string
	for _, w := range search.Methods() {
		if names = append(names, w.Name); w.Name == name {
			method = w
		}
	}
	c.word("search.by", name, names)
	return method
}
