package jobflags

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tributary/fedopt"
	"tributary/internal/base/shell"
)

// Suggestion is the command that the user has probably meant, in place of one that is valid.
type Suggestion struct {
	reason string
	flags  Flags
}

// Suggest returns the command that was probably meant instead of the loaded one, or nil. It suggests only valid jobs,
// and nothing to a user who has chosen a learning rate, and therefore knows the rule.
func (f *Flags) Suggest() *Suggestion {
	if f.Combined == nil || f.Saved || f.Combined.Spec.IsSearch() || f.Combined.Given("optimizer.hyper.lr") || !f.canReload() {
		return nil
	}
	x := f.suggestOtherKind()
	if x == nil {
		x = f.suggestDataFlag()
	}
	if x == nil {
		return nil
	}
	if _, err := x.flags.Load(); err != nil {
		return nil
	}
	return x
}

// canReload reports whether the job's files can be read a second time, which is not true of pipes.
func (f *Flags) canReload() bool {
	info, err := os.Stat(f.File)
	fromFile := slices.ContainsFunc(f.Set, func(set string) bool { return strings.Contains(set, "=@") })
	return !fromFile && (f.File == "" || err == nil && info.Mode().IsRegular())
}

// suggestOtherKind handles an optimizer.rule whose name usually stands for another kind of job.
func (f *Flags) suggestOtherKind() *Suggestion {
	s := f.Combined.Spec
	rule := s.Optimizer.Rule
	if !slices.ContainsFunc(f.Set, assigns("optimizer.rule")) {
		return nil
	}
	other := f.without("optimizer.rule", "steps", "batch", "ranks", "strategy", "federated")
	if _, err := fedopt.FindNetworkRule(rule); err == nil {
		other.Set = append(other.Set, "decentralized.rule="+rule)
		return &Suggestion{fmt.Sprintf("optimizer.rule=%s updates one model on the servers; for nodes that average with their neighbours", rule), other}
	}
	if strategy, err := fedopt.Find(rule); err == nil && !s.IsFederated() {
		other.Set = append(other.Set, "strategy="+strategy.Name)
		return &Suggestion{fmt.Sprintf("optimizer.rule=%s is only the server's part of %s; for clients that train locally", rule, strategy.Name), other}
	}
	ofStrategy := slices.ContainsFunc(fedopt.Strategies, func(st fedopt.Strategy) bool { return st.Rule == rule })
	if !s.IsFederated() || ofStrategy || f.File != "" {
		return nil
	}
	other = f.without("strategy", "federated")
	other.Simulated = false
	return &Suggestion{fmt.Sprintf("optimizer.rule=%s makes only one update in each federated round, and may need a larger optimizer.hyper.lr; "+
		"for an update after each batch", rule), other}
}

// suggestDataFlag handles a user's file in the job that was made to compare strategies on skewed clients.
func (f *Flags) suggestDataFlag() *Suggestion {
	s := f.Combined.Spec
	if f.File != "" || f.Data != "" || s.Data.Path == "" || s.Federated.Partition.Kind != "dirichlet" || f.Combined.Given("federated.partition") {
		return nil
	}
	other := f.without("data.path", "data.name")
	other.Set = slices.DeleteFunc(other.Set, func(set string) bool { return set == "data="+s.Data.Path })
	other.Data = s.Data.Path
	return &Suggestion{"this built-in job gives each client a skewed part of the rows; for equal parts, which train a better model", other}
}

// without returns the command line of f without the assignments to the given fields and sections.
func (f *Flags) without(fields ...string) Flags {
	other := Flags{File: f.File, Set: slices.Clone(f.Set), Data: f.Data, Label: f.Label, Simulated: f.Simulated}
	for _, field := range fields {
		other.Set = slices.DeleteFunc(other.Set, assigns(field))
	}
	return other
}

// assigns returns a function that reports whether an assignment sets the field, or one inside it.
func assigns(field string) func(set string) bool {
	return func(set string) bool { return strings.HasPrefix(set, field+"=") || strings.HasPrefix(set, field+".") }
}

// Local returns the warning for a job that runs on this machine. It ends with the command.
func (x *Suggestion) Local() string {
	if x.flags.Simulated {
		return x.text("simulate", x.flags)
	}
	return x.text("up", x.flags)
}

// Submitted is like [Suggestion.Local] for a cluster, in which the given job name is taken now.
func (x *Suggestion) Submitted(taken string) string {
	other := x.flags.without("name")
	other.Set = append(other.Set, fmt.Sprintf("name=%.60s-2", taken))
	return x.text("submit", other)
}

func (x *Suggestion) text(command string, f Flags) string {
	words := []string{command}
	if f.File != "" {
		words = append(words, f.File)
	}
	if f.Data != "" {
		words = append(words, "--data", f.Data)
	}
	if f.Label != "" {
		words = append(words, "--label", f.Label)
	}
	for _, set := range f.Set {
		words = append(words, "--set", set)
	}
	return fmt.Sprintf("%s, run: %s %s", x.reason, shell.Program, shell.Join(words))
}

var dataExtensions = []string{".csv", ".tsv", ".tab", ".parquet", ".xlsx", ".jsonl", ".ndjson", ".libsvm", ".svm", ".svmlight"}

// explainDataFile replaces err, the reason why File is no job file, if File seems to hold data.
func (f *Flags) explainDataFile(err error) error {
	extension := filepath.Ext(strings.TrimSuffix(strings.ToLower(f.File), ".gz"))
	if _, missing := os.Stat(f.File); missing != nil || !slices.Contains(dataExtensions, extension) {
		return err
	}
	return fmt.Errorf("%s is a data file, not a job file: train on it with --data %s", f.File, shell.Quote(f.File))
}
