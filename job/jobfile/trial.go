package jobfile

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"tributary/internal/builtin/search"
	"tributary/job"
)

// Trial returns the job of one trial of the search s. settings has a value for each field of search.over. The error
// names the settings that make the job invalid.
func Trial(s *job.Spec, settings []float32) (*job.Spec, error) {
	if s.Search.Version == 0 {
		return trialOfVersion0(s, settings)
	}
	t, err := fullLength(s, assignmentsOf(s, settings))
	if err != nil {
		return nil, err
	}
	return t, shorten(s, t)
}

func assignmentsOf(s *job.Spec, settings []float32) (all []string) {
	for i, o := range s.Search.Over {
		all = append(all, o.Field+"="+o.Text(settings[i]))
	}
	return all
}

// settingsOf returns every field value of the job as a list of settings.
func settingsOf(s *job.Spec) ([]setting, error) {
	b, err := Marshal(s)
	if err != nil {
		return nil, err
	}
	root, err := parseNode(b)
	(&decoder{}).normalize(root)
	return flatten(root, nil, ""), err
}

// fullLength returns the searched job with the assignments applied, not yet shortened or validated. All values of s
// count as given by the user, except those that search.defaults lists.
func fullLength(s *job.Spec, assignments []string) (*job.Spec, error) {
	given, err := settingsOf(s.Trial())
	if err != nil {
		return nil, err
	}
	given = slices.DeleteFunc(given, func(x setting) bool {
		return slices.ContainsFunc(s.Search.Defaults, func(field string) bool { return within(x.path(), field) })
	})
	c, err := combine(s.Trial(), given, assignments, "", false)
	if err != nil {
		return nil, err
	}
	return c.Spec, nil
}

func searches(s *job.Spec, field string) bool {
	return slices.ContainsFunc(s.Search.Over, func(o search.Dimension) bool { return within(o.Field, field) })
}

// shorten gives the full-length job t the length of a trial of the search s, scales its schedule with it, and validates it.
func shorten(s, t *job.Spec) error {
	length := t.Steps
	switch {
	case !searches(s, "steps"):
		if s.Search.Steps > 0 {
			length = s.Search.Steps
		}
	case !searches(s, "optimizer.schedule"): // the schedule was written for the length of the job
		t.Steps = s.Steps
	}
	if length > 0 && length < t.Steps {
		if err := t.Validate(); err != nil {
			return err
		}
		t.Optimizer.Schedule = t.Optimizer.Schedule.Shortened(t.Steps, length)
	}
	t.Steps = length
	return t.Validate()
}

// trialOfVersion0 is Trial for searches that were stored before search.version existed. A searched rule drops all hyper-parameters there, and only
// the job's own warm-up is scaled.
func trialOfVersion0(s *job.Spec, settings []float32) (*job.Spec, error) {
	t := s.Trial()
	if s.Search.Steps > 0 {
		t.Optimizer.Schedule.ShortenWarmup(t.Steps, s.Search.Steps)
		t.Steps = s.Search.Steps
	}
	all := assignmentsOf(s, settings)
	slices.SortStableFunc(all, func(a, b string) int {
		a, _, _ = strings.Cut(a, "=")
		b, _, _ = strings.Cut(b, "=")
		return first(a) - first(b)
	})
	for _, a := range all {
		if err := Set(t, a); err != nil {
			return nil, err
		}
	}
	if err := t.Validate(); err != nil {
		return nil, err
	}
	return t, nil
}

// probe is a point of a search at which one field has one of its listed values, or one end of its range. The others are in their middle.
type probe struct {
	over       int    // index of that field
	assignment string // of that field
	settings   []float32
}

// probes returns a probe for every listed value and for both ends of every range.
func probes(s *job.Spec) (all []probe) {
	middle := make([]float32, len(s.Search.Over))
	for i, o := range s.Search.Over {
		middle[i] = o.At(0.5)
	}
	for i, o := range s.Search.Over {
		values := []float32{o.At(0), o.At(1)}
		if len(o.Values) > 0 {
			values = nil
			for k := range o.Values {
				values = append(values, float32(k))
			}
		}
		for _, v := range values {
			p := probe{i, o.Field + "=" + o.Text(v), slices.Clone(middle)}
			p.settings[i] = v
			all = append(all, p)
		}
	}
	return all
}

// PrepareSearch completes a new search whose job is valid, and does nothing for other jobs. It records in search.defaults the values that the user
// did not give and that a searched rule or model replaces. It refuses the search if a given value does not apply to one of those, or if the schedule
// does not fit into a trial. The error is a [job.Problems].
func (c *Combined) PrepareSearch() error {
	s := c.Spec
	if x := &s.Search; x.RunsCommand() && x.Version >= search.StrictVersion && x.NamesGoal() && x.Minimise == DefaultSearch.Minimise && !c.Given(search.GoalField) {
		x.Defaults = append(slices.Clip(x.Defaults), search.GoalField)
	}
	if s.Search.Version == 0 || s.Search.RunsCommand() {
		return nil
	}
	if s.Search.Steps > 0 && searches(s, "steps") {
		return job.Problems{{Path: "search.steps", Text: "has no meaning if steps is searched: leave out one of them"}}
	}
	values, err := settingsOf(s.Trial())
	if err != nil {
		return job.Problems{{Path: "search", Text: err.Error()}}
	}
	assigned := func(field string) bool {
		return slices.ContainsFunc(c.given, func(x setting) bool { return x.assignment != "" && within(x.path(), field) })
	}
	if !assigned("search.defaults") { // an assignment makes a default of the file's search a given value
		s.Search.Defaults = slices.DeleteFunc(slices.Clone(s.Search.Defaults), assigned)
	}
	all := probes(s)
	for _, p := range all {
		t := s.Trial()
		if len(s.Search.Over[p.over].Values) == 0 || Apply(t, p.assignment) != nil || reflect.DeepEqual(t, s.Trial()) {
			continue
		}
		for _, x := range values {
			path := x.path()
			if searches(s, path) || slices.Contains(s.Search.Defaults, path) || x.holdsIn(t) {
				continue
			}
			if kept := clone(t); !c.Given(path) || c.repeatsBuiltIn(path) && x.write(kept) == nil && hasProblemAt(kept, path) {
				s.Search.Defaults = append(slices.Clip(s.Search.Defaults), path)
			}
		}
	}
	for _, p := range all {
		if err := checkProbe(s, p); err != nil {
			return err
		}
	}
	return nil
}

// checkProbe refuses a point that fails only because of a given value, or only because its trial is short. Other points fail as trials.
func checkProbe(s *job.Spec, p probe) error {
	assignments := assignmentsOf(s, p.settings)
	t, err := fullLength(s, assignments)
	if err != nil {
		return nil
	}
	ps := problemsOf(t)
	if len(ps) == 0 {
		if errors.As(shorten(s, t), &ps) && s.Search.Steps > 0 {
			return job.Problems{{Path: "search.steps", Text: fmt.Sprintf("the job does not fit into trials of %d steps (%s): want longer trials", t.Steps,
				ps[0])}}
		}
		return nil
	}
	if plain := s.Trial(); Apply(plain, assignments...) != nil || plain.Validate() != nil {
		return nil
	}
	for i := range ps {
		field, _, _ := strings.Cut(ps[i].Path, "[")
		ps[i].Text += fmt.Sprintf("; remove the value, or let it give way in trials with %s: --set search.defaults=[%s]",
			strings.Join(assignments, " "), strings.Join(append(slices.Clip(s.Search.Defaults), field), ","))
	}
	return ps
}

// SearchWarnings says in which ways a search will cover less than it names: too few trials, values that are refused, and values that give the
// same trial.
func SearchWarnings(s *job.Spec) []string {
	warnings := s.Search.Gaps()
	if s.Search.RunsCommand() {
		return warnings
	}
	var refused, same []string
	seen := map[string]string{}
	for _, p := range probes(s) {
		t, err := Trial(s, p.settings)
		if err != nil {
			reason, _, _ := strings.Cut(err.Error(), "\n")
			text := fmt.Sprintf("trials with %s will fail: %s", strings.Join(assignmentsOf(s, p.settings), " "), reason)
			if !slices.Contains(refused, text) {
				refused = append(refused, text)
			}
		} else if b, err := Marshal(t); err == nil {
			key := fmt.Sprint(p.over, string(b))
			if other := seen[key]; other != "" {
				same = append(same, fmt.Sprintf("%s and %s give the same trial of %d steps", other, p.assignment, t.Steps))
			}
			seen[key] = p.assignment
		}
	}
	const most = 3
	for _, list := range [][]string{refused, same} {
		if len(list) > most {
			list = append(list[:most], fmt.Sprintf("the same holds for %d more values", len(list)-most))
		}
		warnings = append(warnings, list...)
	}
	return warnings
}
