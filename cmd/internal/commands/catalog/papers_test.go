package catalog

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"tributary/cmd/internal/bridge/losses"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/fedopt"
	"tributary/internal/builtin/dataset"
	"tributary/internal/builtin/search"
	"tributary/internal/core/aggregate"
	"tributary/internal/research/estimate"
	"tributary/internal/test/pagetest"
	"tributary/objective"
	"tributary/optim"
	"tributary/worker"
)

const (
	builtInProblem = "built-in problem"

	papersHead = `# Papers

This table lists every method that comes from a paper. Its links lead to the formulas and to smaller differences from the papers.
[Research workloads](README.md) links to the experiments, which show whether a paper's claim is reproduced here.

* **Status.** *Full* means that every algorithm of the paper's abstract runs, in this row or in others with the same title. It does not include the paper's
  models or experiments. *Simplified* says what is missing or changed. *Recalled* means that a part could not be checked against the paper's text.
* **Takes.** *PyTorch* is your own model, through [the optimizer](../pytorch.md), [a loss](python-losses.md), [a federated client](../federated.md) or
  [a tuned script](../search.md). *Data file* is [your data](../data.md) with a built-in model. *Built-in problem* is one of our small environments or data sets.
* **Command.** It runs the method on a built-in problem, from the root of the repository. [Other commands make its FILE](#files). ` + "`make long-papers`" + ` runs
  all commands, and checks [their results](../../cmd/internal/commands/catalog/testdata/papers.yaml).

| method | kind | paper | command | status | takes |
| --- | --- | --- | --- | --- | --- |
`
)

// paperSection is an element of testdata/papers.yaml, which describes its fields.
type paperSection struct {
	Kind, Command, Input, Expect                   string
	Full                                           []string
	Simplified, Commands, Settings, Sources, Takes map[string]string
	Expects, Switches, Unchanged                   map[string]string
	Files                                          []paperFile
	Others                                         []paperRow
}

// paperFile is the file for which FILE stands in some rows, with the commands that make it.
type paperFile struct {
	Path           string
	Rows, Commands []string
}

func (f paperFile) markdown() string {
	commands := "the method's own command"
	if len(f.Commands) > 0 {
		commands = "`" + strings.Join(f.Commands, "`, then `") + "`"
	}
	return fmt.Sprintf("| %s | `%s` | %s |\n", strings.Join(f.Rows, ", "), f.Path, commands)
}

// file returns the row's file, or the zero value if the row has none.
func (s *paperSection) file(r paperRow) paperFile {
	for _, f := range s.Files {
		if slices.Contains(f.Rows, r.key()) {
			return f
		}
	}
	return paperFile{}
}

func (s *paperSection) expectation(r paperRow) string { return cmp.Or(s.Expects[r.key()], s.Expect) }

// checkRunnable returns an error unless the section says how to run and judge exactly these rows.
func (s *paperSection) checkRunnable(rows []paperRow) error {
	for _, r := range rows {
		if r.Absent == "" && !expectation.MatchString(s.expectation(r)) {
			return fmt.Errorf("%s: %s has no valid expectation", s.Kind, r.key())
		}
		if strings.Contains(r.Command, "FILE") != (s.file(r).Path != "") {
			return fmt.Errorf("%s: %s must be listed in files exactly if its command has FILE", s.Kind, r.key())
		}
	}
	for _, names := range []map[string]string{s.Expects, s.Switches, s.Unchanged} {
		for name := range names {
			if !slices.ContainsFunc(rows, func(r paperRow) bool { return r.key() == name }) {
				return fmt.Errorf("%s: %s has a check but no row", s.Kind, name)
			}
		}
	}
	return nil
}

// paperRow is a row of docs/research/papers.md. It is the full method if Simplified and Absent are empty.
type paperRow struct{ Name, Source, Command, Takes, Simplified, Absent string }

// registered is what a registry says about one of its entries.
type registered struct{ page, source, world, takes string }

// registries returns all registered methods, by kind and name.
func registries() map[string]map[string]registered {
	all := map[string]map[string]registered{}
	add := func(kind, name string, r registered) {
		if all[kind] == nil {
			all[kind] = map[string]registered{}
		}
		r.source, _, _ = strings.Cut(r.source, ";")
		all[kind][name] = r
	}
	for _, name := range optim.Names() {
		d, _ := optim.Lookup(name)
		add("optimizer", name, registered{page: "reference/optimizers.md#" + name, source: d.Paper})
	}
	for _, name := range aggregate.Names() {
		d, _ := aggregate.Lookup(name)
		add("aggregation", name, registered{page: "reference/aggregation.md#" + name, source: d.Paper})
	}
	for i := range fedopt.Strategies {
		if x := describeStrategy(&fedopt.Strategies[i]); x.From != "" { // The others are another library's settings for one of these.
			add("federated", x.Name, registered{page: "reference/strategies.md", source: x.From})
		}
	}
	for _, name := range estimate.Names() {
		d, _ := estimate.Lookup(name)
		add("zeroth order", name, registered{page: "reference/estimates.md#" + name, source: d.Paper})
	}
	for _, m := range search.Methods() {
		add("search", m.Name, registered{page: "search.md", source: m.Paper})
	}
	for _, name := range objective.Names() {
		d, _ := objective.Lookup(name)
		kind, r := "loss", registered{page: "reference/objectives.md#" + name, source: d.Paper, takes: objectiveTakes(&d)}
		if d.Policy != nil {
			r.world = d.Policy.World
		}
		switch {
		case r.world == "letters" || r.world == "points":
			kind = "preferences"
		case d.Policy != nil || d.Library:
			kind = "reinforcement learning"
		}
		add(kind, name, r)
	}
	return all
}

// objectiveTakes returns the inputs with which an objective works.
func objectiveTakes(d *objective.Def) string {
	needsCopies := slices.ContainsFunc(d.Columns, func(name string) bool {
		_, copies := dataset.Made(name)
		return copies
	})
	takes := "data file"
	if d.Policy != nil || d.Alone || d.Library || needsCopies {
		takes = builtInProblem
	}
	if losses.SignatureOf(d).Refused == "" {
		return "PyTorch, " + takes
	}
	return takes
}

// rows returns the section's rows, or an error if the section and its registry do not name the same methods.
func (s *paperSection) rows(registry map[string]registered) ([]paperRow, error) {
	listed := slices.AppendSeq(slices.Clone(s.Full), maps.Keys(s.Simplified))
	slices.Sort(listed)
	for name := range registry {
		if !slices.Contains(listed, name) {
			return nil, fmt.Errorf("%s: %s is registered: list it as full or simplified", s.Kind, name)
		}
	}
	for _, names := range []map[string]string{s.Commands, s.Settings, s.Sources, s.Takes} {
		for name := range names {
			if !slices.Contains(listed, name) {
				return nil, fmt.Errorf("%s: %s has details but no row", s.Kind, name)
			}
		}
	}
	var rows []paperRow
	for i, name := range listed {
		r, ok := registry[name]
		if !ok || i > 0 && listed[i-1] == name {
			return nil, fmt.Errorf("%s: %s is not registered, or is listed twice", s.Kind, name)
		}
		takes := cmp.Or(s.Takes[name], r.takes, s.Input)
		if r.takes != "" && strings.HasPrefix(takes, "PyTorch") != strings.HasPrefix(r.takes, "PyTorch") {
			return nil, fmt.Errorf("%s: %s is said to take %q, and its signature says %q", s.Kind, name, takes, r.takes)
		}
		command := strings.NewReplacer("NAME", name, "WORLD", r.world).Replace(cmp.Or(s.Commands[name], s.Command))
		rows = append(rows, paperRow{Name: fmt.Sprintf("[`%s`](../%s)", name, r.page), Source: cmp.Or(s.Sources[name], r.source), Takes: takes, Simplified: s.Simplified[name],
			Command: strings.TrimSpace(command + " " + s.Settings[name])})
	}
	for _, r := range s.Others {
		if r.Absent == "" {
			r.Takes = cmp.Or(r.Takes, s.Input, builtInProblem)
		}
		rows = append(rows, r)
	}
	return rows, nil
}

func (r *paperRow) markdown(kind string) string {
	command, status := "`"+r.Command+"`", "full"
	if r.Absent != "" {
		command, status = "", "**not built**: "+r.Absent
	} else if r.Simplified != "" {
		status = "simplified: " + r.Simplified
	}
	return fmt.Sprintf("| %s | %s | %s | %s | %s | %s |\n", r.Name, kind, r.Source, command, status, r.Takes)
}

var setFlag = regexp.MustCompile(`--set (?:'([^']*)'|(\S+))`)

// checkCommand returns an error if a command names a missing example, or a job that is invalid. Only TestPapersCommands
// checks a job that needs a file.
func checkCommand(command string) error {
	words := strings.Fields(command)
	switch {
	case len(words) < 3:
		return fmt.Errorf("the command has %d words", len(words))
	case words[0] == "go":
		main, err := os.ReadFile(words[2] + "/main.go")
		if err == nil && words[2] == "./examples/search" && !bytes.Contains(main, []byte(`"`+words[3]+`":`)) {
			err = fmt.Errorf("there is no example %q", words[3])
		}
		return err
	case words[1] == "run": // The script follows the flag -n and its value.
		_, err := os.Stat(words[4])
		return err
	case words[0] == "python3": // The script must exist, and know the name that it is given.
		script, err := os.ReadFile(words[1])
		if err == nil && !bytes.Contains(script, []byte(`"`+words[2]+`"`)) {
			err = fmt.Errorf("the script does not have %q", words[2])
		}
		return err
	case words[1] != "up" && words[1] != "simulate" || strings.Contains(command, "FILE"):
		return nil
	}
	var flags jobflags.Flags
	if words[2] != "--set" {
		flags.File = words[2]
	}
	for _, m := range setFlag.FindAllStringSubmatch(command, -1) {
		flags.Set = append(flags.Set, m[1]+m[2])
	}
	spec, err := flags.Load()
	if err != nil || spec.Loss.IsZero() {
		return err
	}
	task, err := worker.NewTask(spec) // The data must have the objective's columns.
	if err == nil {
		_, err = task.NewModel()
	}
	return err
}

func readSections(t *testing.T) []paperSection {
	text, err := os.ReadFile("testdata/papers.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var sections []paperSection
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&sections); err != nil {
		t.Fatal(err)
	}
	return sections
}

// docs/research/papers.md has a row for every registered method, and its commands describe valid jobs.
func TestPapersPage(t *testing.T) {
	sections, titles := readSections(t), readTitles(t)
	t.Chdir("../../../..")
	all, page := registries(), papersHead
	files := "\n## Files\n\n| methods | FILE | made by |\n| --- | --- | --- |\n"
	var full, simplified, absent int
	for _, s := range sections {
		rows, err := s.rows(all[s.Kind])
		if err != nil {
			t.Error(err)
		}
		if err := s.checkRunnable(rows); err != nil {
			t.Error(err)
		}
		for _, f := range s.Files {
			files += f.markdown()
		}
		delete(all, s.Kind)
		for _, r := range rows {
			if r.Source, err = titles.cite(s.Kind, r); err != nil {
				t.Error(err)
			}
			switch page += r.markdown(s.Kind); {
			case r.Absent != "":
				absent++
				continue
			case r.Simplified != "":
				simplified++
			default:
				full++
			}
			if err := checkCommand(r.Command); err != nil {
				t.Errorf("%s: %v", r.Command, err)
			}
		}
	}
	for kind := range all {
		t.Errorf("testdata/papers.yaml has no section of the kind %s", kind)
	}
	if rows := titles.unused(); len(rows) > 0 {
		t.Errorf("testdata/titles.yaml names rows that do not exist: %q", rows)
	}
	page += fmt.Sprintf("\nOf these %d rows, %d are full, %d simplified and %d not built. A paper may have several rows.\n", full+simplified+absent, full, simplified, absent)
	pagetest.Keep(t, "docs/research/papers.md", page+files+papersWithoutRows)
}

func TestPapersChecksCanFail(t *testing.T) {
	registry := map[string]registered{"a": {takes: "data file"}}
	for what, s := range map[string]paperSection{
		"a missing method":       {},
		"an unknown method":      {Full: []string{"a", "b"}},
		"two statuses":           {Full: []string{"a"}, Simplified: map[string]string{"a": "smaller"}},
		"a stray command":        {Full: []string{"a"}, Commands: map[string]string{"b": "tributary up"}},
		"a false PyTorch column": {Full: []string{"a"}, Takes: map[string]string{"a": "PyTorch"}},
	} {
		if _, err := s.rows(registry); err == nil {
			t.Errorf("%s was not noticed", what)
		}
	}
	files := []paperFile{{Path: "model", Rows: []string{"a"}}}
	for what, s := range map[string]paperSection{
		"a missing expectation": {Files: files},
		"a missing file":        {Expect: "loss <= 1"},
		"a stray switch":        {Expect: "loss <= 1", Files: files, Switches: map[string]string{"b": "--set steps=1"}},
	} {
		if s.checkRunnable([]paperRow{{Name: "a", Command: "tributary landscape FILE"}}) == nil {
			t.Errorf("%s was not noticed", what)
		}
	}
	for _, command := range []string{
		"go run ./examples/none", "tributary up --set optimizer.rule=none_such", "tributary up --set objective=ctr_welfare --set data.name=digits",
		"python3 examples/papers/pytorch/claims.py none", "go run ./examples/search none", "tributary run -n 1 examples/pytorch/none.py",
	} {
		if checkCommand(command) == nil {
			t.Errorf("%s was accepted", command)
		}
	}
}
