package search

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"tributary/internal/base/arguments"
)

// Seconds is the measure that holds the duration of a trial.
const Seconds = "seconds"

// RunsCommand reports whether each trial runs a user's command instead of training a built-in model.
func (c *Config) RunsCommand() bool { return len(c.Command) > 0 }

// GoalField is the field of a job file that names the measure to minimise.
const GoalField = "search.minimise"

// NamesGoal reports whether the user named the measure of a command's search, and with it the direction.
func (c *Config) NamesGoal() bool {
	return c.Minimise != "loss" || !slices.Contains(c.Defaults, GoalField)
}

// nameForm is the form of the names of a command's settings and measures. No such name can be taken for an option or a path.
var nameForm = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_./@-]{0,62}$`)

// CheckNames returns an error unless the settings and measures of a command's search have valid and distinct names.
func (c *Config) CheckNames() error {
	var seen []string
	for _, column := range c.Columns() {
		name, _ := Shown(column)
		switch {
		case !nameForm.MatchString(name) || name != column && !slices.Contains(c.Measured(), column):
			return fmt.Errorf("%q is no name: want a letter followed by letters, digits or _ - . / @, as in --over lr=0.0001..1", column)
		case slices.Contains(seen, variable(name)):
			return fmt.Errorf("%q names two of the settings, measures and columns of the search (%s)", name, strings.Join(c.Columns(), ", "))
		}
		seen = append(seen, variable(name))
	}
	return nil
}

// isFlag reports whether the dimension chooses between no argument and options such as --amp.
func (o *Dimension) isFlag() bool {
	return slices.Contains(o.Values, "") && !slices.ContainsFunc(o.Values, func(v Value) bool { return v != "" && v[0] != '-' })
}

// Trial is one run of a search's command.
type Trial struct {
	*Config
	Number   int
	Seed     uint64
	Settings []float32 // one for each of Config.Over
}

// assignment is a value that a command receives.
type assignment struct {
	name, value string
	passed      bool // whether it is an argument unless it has a placeholder
	flag        bool // whether it is an option without a value, which is present or absent
}

// assignments returns the trial's settings, then its budget, seed and number unless a setting has the same name.
func (t *Trial) assignments() (all []assignment) {
	for i := range t.Over {
		o := &t.Over[i]
		all = append(all, assignment{o.Field, o.Text(t.Settings[i]), true, t.Version >= StrictVersion && o.isFlag()})
	}
	more := []assignment{{"seed", strconv.FormatUint(t.Seed, 10), false, false}, {"trial", strconv.Itoa(t.Number), false, false}}
	if t.Steps > 0 {
		more = append(more, assignment{"steps", strconv.FormatUint(t.Steps, 10), true, false})
	}
	for _, a := range more {
		if !slices.ContainsFunc(all, func(b assignment) bool { return variable(b.name) == variable(a.name) }) {
			all = append(all, a)
		}
	}
	return all
}

// argument returns the argument that passes the value to a command. The values of a flag are the flag itself and "".
func (a assignment) argument() string {
	if a.flag {
		return a.value
	}
	return "--" + a.name + "=" + a.value
}

// Arguments returns command with the trial's values. They replace placeholders such as {lr}. The settings and the
// budget that have no placeholder become further arguments, such as --lr=0.01. The program itself, command[0], is never
// changed.
func (t *Trial) Arguments(command []string) []string {
	var pairs, further []string
	words, placed := slices.Clone(command), false
	for _, a := range t.assignments() {
		placeholder := "{" + a.name + "}"
		pairs = append(pairs, placeholder, a.value)
		switch {
		case !a.passed:
		case mentions(command, placeholder):
			placed = true
		case a.argument() != "":
			further = append(further, a.argument())
		}
		if a.flag && a.value == "" {
			words = append(words[:1], slices.DeleteFunc(words[1:], func(word string) bool { return word == placeholder })...)
		}
	}
	replacer := strings.NewReplacer(pairs...)
	for i := 1; i < len(words); i++ {
		words[i] = replacer.Replace(words[i])
	}
	switch at := shellScript(command); {
	case t.Version < StrictVersion && placed:
		return words
	case t.Version >= StrictVersion && at == len(command)-1 && len(further) > 0 && !strings.Contains(command[at], "$0"):
		words = append(words, command[0]) // The shell takes the next word for its own name, and leaves it out of "$@".
	}
	return append(words, further...)
}

// mentions reports whether an argument of command contains text.
func mentions(command []string, text string) bool {
	return slices.ContainsFunc(command[1:], func(word string) bool { return strings.Contains(word, text) })
}

var shellCall = regexp.MustCompile(`^(?:ba|da|z|k)?sh -[a-z]*c$`)

// shellScript returns the index of the script in a command such as sh -c SCRIPT, or -1 for other commands.
func shellScript(command []string) int {
	if len(command) > 2 && shellCall.MatchString(path.Base(command[0])+" "+command[1]) {
		return 2
	}
	return -1
}

var readsArguments = regexp.MustCompile(`\$\{?[0-9@*]`)

// unreached returns a warning for each value that a shell script is given and never mentions.
func (c *Config) unreached() (all []string) {
	if at := shellScript(c.Command); at < 0 || !arguments.IsWhole(c.Command) || readsArguments.MatchString(c.Command[at]) {
		return nil
	}
	for _, a := range (&Trial{Config: c, Settings: make([]float32, len(c.Over))}).assignments() {
		if a.passed && !mentions(c.Command, "{"+a.name+"}") && !mentions(c.Command, variable(a.name)) {
			all = append(all, fmt.Sprintf(`the shell script does not pass %s on: write {%[1]s} or "$@" in it, unless the program reads %s`, a.name, variable(a.name)))
		}
	}
	return all
}

// Environment returns the trial's values as environment variables, such as TRIBUTARY_TRIAL_LR=0.01.
func (t *Trial) Environment() (all []string) {
	for _, a := range t.assignments() {
		all = append(all, variable(a.name)+"="+a.value)
	}
	return all
}

var notInVariable = regexp.MustCompile(`[^A-Z0-9]`)

func variable(name string) string {
	if name == "trial" {
		return "TRIBUTARY_TRIAL"
	}
	return "TRIBUTARY_TRIAL_" + notInVariable.ReplaceAllString(strings.ToUpper(name), "_")
}
