package jobfile

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"tributary/job"
)

// Combined is a job together with the values that the user gave for it.
type Combined struct {
	Spec    *job.Spec
	given   []setting
	builtIn *job.Spec // see YieldDefaults; nil if it was not called
}

// Combine applies assignments such as "optimizer.hyper.lr=0.01" to a copy of base, all at once. Their order does not matter, except that the last
// one wins among several for the same field. file is the job file that base was parsed from, or nil if all values of base are defaults.
//
// When a rule, model or strategy changes, only defaults give way. Every value of the file and of the assignments stays in the job, so
// [job.Spec.Validate], which the caller runs, refuses one that no longer applies. The value null removes a hyper-parameter.
// Combine ignores the values that [Outdated] lists.
func Combine(base *job.Spec, file []byte, assignments []string) (*Combined, error) {
	root, err := parseNode(file)
	if err != nil {
		return nil, job.Problems{{Text: err.Error()}}
	}
	(&decoder{}).normalize(root)
	dropOutdated(root)
	return combine(base, withoutRepeats(base, flatten(root, nil, "")), assignments, "--set ", true)
}

// Apply is [Combine] for a job without a file: it changes s, unless an assignment is refused. It ignores no value.
func Apply(s *job.Spec, assignments ...string) error {
	c, err := combine(s, nil, assignments, "--set ", false)
	if err == nil {
		*s = *c.Spec
	}
	return err
}

// setting is the value of one field or hyper-parameter. A list is one value.
type setting struct {
	keys       []string
	value      *yaml.Node
	assignment string // the assignment that it comes from; empty for a file
}

func (x setting) path() string { return strings.Join(x.keys, ".") }

// flatten returns the settings in n, which is the value under the given keys.
func flatten(n *yaml.Node, keys []string, assignment string) (all []setting) {
	if n == nil || len(keys) == 0 && len(n.Content) == 0 {
		return nil
	}
	if n.Kind != yaml.MappingNode || len(n.Content) == 0 {
		return []setting{{keys, n, assignment}}
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		all = append(all, flatten(n.Content[i+1], append(slices.Clip(keys), n.Content[i].Value), assignment)...)
	}
	return all
}

// write stores the setting's value in s and changes no other field.
func (x setting) write(s *job.Spec) job.Problems {
	d := &decoder{removes: true, quiet: true}
	d.value(nest(x.keys, x.value), reflect.ValueOf(s).Elem(), "")
	return d.problems
}

// choose stores the setting's value in s, together with the defaults that it implies for other fields. A value that
// cannot be stored changes nothing; [setting.write] reports it.
func (x setting) choose(s *job.Spec) {
	_ = assign(s, x.keys, nest(x.keys, x.value), &decoder{removes: true, quiet: true})
}

// holdsIn reports whether s already has the setting's value.
func (x setting) holdsIn(s *job.Spec) bool {
	c := clone(s)
	return x.write(c) == nil && reflect.DeepEqual(c, s)
}

// choices are the sections and fields that bring defaults for other fields. Each may replace the defaults of those before it.
var choices = []string{"world.name", "objective.rule", "federated", "decentralized", "diloco", "learners", "embeddings", "search", "strategy", "estimate.rule",
	"optimizer.rule", "aggregate.rule", "data.name", "model.kind", "distill.kind", "optimizer.schedule.kind", "encoding.push"}

// rank returns the index of the setting in choices, or len(choices) if it implies no defaults.
func (x setting) rank() int {
	path := x.path()
	if i := slices.IndexFunc(choices, func(c string) bool { return within(path, c) }); i >= 0 {
		return i
	}
	return len(choices)
}

// within reports whether path is the field or lies inside it.
func within(path, field string) bool {
	rest, ok := strings.CutPrefix(path, field)
	return ok && (rest == "" || rest[0] == '.' || rest[0] == '[')
}

func sortSettings(all []setting) {
	slices.SortFunc(all, func(a, b setting) int { return cmp.Or(a.rank()-b.rank(), slices.Compare(a.keys, b.keys)) })
}

// withoutRepeats leaves out the values of a file that only repeat what its strategy or estimate sets, as a printed job does. They count as defaults:
// otherwise another strategy would change nothing but the name.
func withoutRepeats(s *job.Spec, file []setting) []setting {
	sortSettings(file)
	implied := job.Default()
	for _, x := range file {
		if x.rank() < slices.Index(choices, "optimizer.rule") && !ofStrategy(s.Strategy, x.path()) {
			x.choose(implied)
		}
	}
	return slices.DeleteFunc(file, func(x setting) bool {
		byStrategy := s.IsFederated() && (ofStrategy(s.Strategy, x.path()) || x.path() == "federated.invite" || x.path() == "closing.late")
		return (byStrategy || x.keys[0] == "aggregate") && x.holdsIn(implied)
	})
}

// combine implements [Combine] for a file that has already been flattened into settings. Error messages quote an
// assignment after the given flag. With dropsOutdated, it ignores the [outdated] values of assignments.
func combine(base *job.Spec, file []setting, assignments []string, flag string, dropsOutdated bool) (*Combined, error) {
	byPath := map[string]setting{}
	for _, x := range file {
		byPath[x.path()] = x
	}
	var errs []error
	refuse := func(assignment string, err error) {
		line, _, _ := strings.Cut(assignment, "\n")
		errs = append(errs, fmt.Errorf("%s%.120s: %w", flag, line, err))
	}
	for _, a := range assignments {
		keys, root, err := parseAssignment(a)
		if err == nil {
			err = assign(clone(base), keys, root, &decoder{removes: true}) // which also normalizes root
		}
		if err != nil {
			refuse(a, err)
			continue
		}
		if dropsOutdated {
			dropOutdated(root)
		}
		for _, x := range flatten(root, nil, a) {
			// What a short form implies replaces a value of the file, but not that of another assignment.
			if old := byPath[x.path()]; !isImplied(x.value) || old.assignment == "" || isImplied(old.value) {
				byPath[x.path()] = x
			}
		}
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	c := &Combined{Spec: clone(base)}
	for _, x := range byPath {
		c.given = append(c.given, x)
	}
	if sortSettings(c.given); len(assignments) == 0 {
		return c, nil
	}
	for _, x := range c.given { // first the defaults that the choices bring
		if x.assignment != "" || x.rank() < len(choices) && !x.holdsIn(c.Spec) {
			x.choose(c.Spec)
		}
	}
	for _, x := range c.given { // then every given value, over those defaults
		if ps := x.write(c.Spec); ps != nil {
			refuse(cmp.Or(x.assignment, x.path()), withoutLines(ps))
		}
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	settleAllSites(c.Spec, c.Given)
	return c, nil
}

// Given reports whether the user gave a value for the field, or for one inside it.
func (c *Combined) Given(field string) bool {
	return slices.ContainsFunc(c.given, func(x setting) bool { return within(x.path(), field) && !isImplied(x.value) })
}

// GivenIn returns [Combined.Given] for a job file without assignments.
func GivenIn(file []byte) func(field string) bool {
	root, _ := withoutOutdated(file)
	return (&Combined{given: flatten(root, nil, "")}).Given
}

// Explain annotates the validation problems in err. A problem about a value from the file gets its line number, and an
// assignment that removes the value.
func (c *Combined) Explain(err error) error {
	var ps job.Problems
	if !errors.As(err, &ps) {
		return err
	}
	ps = slices.Clone(ps)
	for i := range ps {
		p := &ps[i]
		at := slices.IndexFunc(c.given, func(x setting) bool { return x.assignment == "" && within(p.Path, x.path()) })
		if at < 0 {
			continue
		}
		x := c.given[at]
		if p.Line = x.value.Line; x.path() != p.Path {
			continue
		}
		if s, assignment := c.without(p.Path); s != nil {
			p.Text += "; remove it from the file, or add --set " + assignment
		}
	}
	return ps
}

// without returns a copy of the job in which the field is empty and causes no problem, and the assignment that makes it so. The job is nil if
// there is no such assignment.
func (c *Combined) without(path string) (s *job.Spec, assignment string) {
	for _, empty := range []string{"null", "0", "false", ""} {
		s, assignment = clone(c.Spec), path+"="+empty
		keys, root, err := parseAssignment(assignment)
		if err == nil && (setting{keys: keys, value: nodeAt(root, keys...)}).write(s) == nil && !hasProblemAt(s, path) {
			return s, assignment
		}
	}
	return nil, ""
}

func hasProblemAt(s *job.Spec, path string) bool {
	return slices.ContainsFunc(problemsOf(s), func(p job.Problem) bool { return within(p.Path, path) })
}

// YieldDefaults removes the values of the file that no longer apply and that only repeat those of builtIn. A file that began as the printed
// built-in job thus takes another model or rule as that job does.
func (c *Combined) YieldDefaults(builtIn *job.Spec) {
	c.builtIn = builtIn
	for _, p := range problemsOf(c.Spec) {
		if !c.repeatsBuiltIn(p.Path) {
			continue
		}
		if s, _ := c.without(p.Path); s != nil {
			*c.Spec = *s
		}
	}
}

// repeatsBuiltIn reports whether the file gives the field the value that it has in the built-in job.
func (c *Combined) repeatsBuiltIn(path string) bool {
	return c.builtIn != nil && slices.ContainsFunc(c.given, func(x setting) bool { return x.assignment == "" && x.path() == path && x.holdsIn(c.builtIn) })
}

func problemsOf(s *job.Spec) (ps job.Problems) {
	errors.As(s.Validate(), &ps)
	return ps
}
