// Package jobflags builds a job from a job file and from command-line flags such as --set and --data.
package jobflags

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/dataset"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/worker"
)

// Flags are the command-line arguments that select a job file and override its fields.
type Flags struct {
	File  string   `arg:"" optional:"" help:"Job file (YAML), - for standard input; without one, a built-in job of the kind that --set chooses." placeholder:"JOB.yaml"`
	Set   []string `help:"Change a field, as in --set optimizer.hyper.lr=0.01, strategy=FedAdam or decentralized.rule=dsgd; may be repeated. KEY=@FILE takes the value from a file." sep:"none" placeholder:"KEY=VALUE"`
	Data  string   `help:"Train on this: digits, mnist, fashion-mnist, a CSV, Parquet, Excel, JSON or libsvm file, or a folder of parts." placeholder:"NAME"`
	Label string   `help:"The column to predict; short for --set data.label=…" placeholder:"COLUMN" env:"-"`
	Print bool     `help:"Print the job with all its fields and exit."`

	BuiltIn   []byte `kong:"-"` // BuiltIn is the job to use without a file; with nil, the settings select it.
	Simulated bool   `kong:"-"` // Simulated makes the built-in job federated, unless the settings select another kind.
	Saved     bool   `kong:"-"` // Saved is true if File is the copy that an earlier run saved in its folder.

	// Load sets the following fields.
	text        []byte
	assignments []string          // the assignments of --data, --label and --set, with each @FILE replaced by its content
	Combined    *jobfile.Combined `kong:"-"`
	// detectedRegression says that [Flags.DetectRegression] has set data.regression.
	detectedRegression bool
	// Unsized is the built-in job before it got the defaults for the size of its table, or nil if it got none.
	Unsized *job.Spec `kong:"-"`
	sizable bool      // the job is [DigitsJob], whose defaults follow the size of a table
	table   table     // zero until the table has been read
}

// PrintOrigins prints the main settings of the loaded federated job, each with its value and the source that set it.
func (f *Flags) PrintOrigins() error {
	all, err := jobfile.Origins(filepath.Base(f.File), f.text, f.assignments)
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprint(w, "\nfield\tvalue\tset by\n")
	for _, o := range all {
		fmt.Fprintf(w, "%s\t%s\t%s\n", o.Path, o.Value, o.By)
	}
	return w.Flush()
}

// Load reads the job file, applies the overrides and validates the job. The error lists all problems, each prefixed
// with the file's name.
func (f *Flags) Load() (*job.Spec, error) {
	return f.LoadChecked(func(s *job.Spec) error {
		if err := s.Validate(); err != nil || f.Saved {
			return err
		}
		return f.Combined.PrepareSearch()
	})
}

// LoadChecked is like [Flags.Load], but calls check instead of the standard validation, so that a command can fill in
// missing fields before it validates the job.
func (f *Flags) LoadChecked(check func(*job.Spec) error) (*job.Spec, error) {
	s, name, err := f.loadBase()
	if err != nil {
		return nil, err
	}
	text := f.text
	if f.File == "" || f.Saved {
		text = nil // The values of a built-in or saved job do not count as given by the user.
	}
	steps := s.StepCount()
	if f.Combined, err = jobfile.Combine(s, text, f.assignments); err != nil {
		return nil, err
	}
	warnOfOutdated(name, text, f.assignments)
	if builtIn, err := jobfile.Parse(DigitsJob); err == nil && text != nil {
		f.Combined.YieldDefaults(builtIn)
	}
	s = f.Combined.Spec
	tooLong := s.Optimizer.Schedule.Warmup > s.Trial().StepCount() && !f.Combined.Given("optimizer.schedule.warmup")
	if f.File == "" && (tooLong || !f.Combined.Given("optimizer.schedule")) {
		s.Optimizer.Schedule.ShortenWarmup(steps, s.Trial().StepCount())
	}
	if !f.Saved {
		f.findFiles(s)
		if s.Data.Name == "csv" && !f.Combined.Given("data.name") { // "csv" was only inferred, so detect the format from the file's content.
			if format, err := dataset.Guess(s.Data.Path); err == nil { // An error is reported later, when the data are read.
				s.Data.Name = format
			}
		}
		if shaped, err := worker.WithStoredShape(s); err == nil { // An error is reported later, when the file is read.
			s.World = shaped.World
		}
		if s.IsSearch() {
			f.DetectRegression(s)
		}
	}
	if err := rundir.ReadRoster(s); err != nil {
		return nil, PrefixError(name, err)
	}
	if err := cmp.Or(check(s), f.Combined.CheckHoldout()); err != nil {
		return nil, PrefixError(name+" with --set", f.Combined.Explain(err))
	}
	return s, f.sizeForTable(s)
}

// loadBase collects the assignments, and returns the job that they apply to and its name in messages.
func (f *Flags) loadBase() (s *job.Spec, name string, err error) {
	if f.File != "" {
		if s, name, err = f.parseFile(); err != nil {
			return nil, "", f.explainDataFile(err)
		}
		return s, name, f.readAssignments(s.Data)
	}
	if err := f.readAssignments(job.Data{}); err != nil {
		return nil, "", err
	}
	name = "built-in job"
	if s, err = f.builtIn(); err != nil {
		return nil, "", PrefixError(name, err)
	}
	return s, name, nil
}

// parseFile returns the job in File, and the file's name in messages.
func (f *Flags) parseFile() (s *job.Spec, name string, err error) {
	if f.text, name, err = readJob(f.File); err == nil && len(bytes.TrimSpace(f.text)) == 0 {
		err = fmt.Errorf("%s is empty: leave it out for the built-in job", name)
	}
	if err != nil {
		return nil, "", fmt.Errorf("job file: %w", err)
	}
	parse := jobfile.Parse
	if f.Saved {
		parse = rundir.ParseJob
	}
	if s, err = parse(f.text); err != nil {
		return nil, "", PrefixError(name, err)
	}
	return s, name, nil
}

// readAssignments collects the assignments that --data, --label and --set make to a job with the data old.
func (f *Flags) readAssignments(old job.Data) error {
	f.assignments = nil
	if f.Data != "" {
		data, err := dataSets(rundir.ExpandHome(f.Data))
		if err != nil {
			return err
		}
		if f.File == "" { // The built-in job's name would be wrong for other data, so derive one from --data.
			data = append(data, "name="+strconv.Quote(NameFrom(f.Data)))
		}
		if old.Path != "" && data[0] != "data.name="+old.Name {
			f.assignments = []string{"data.path="} // The job file's path belongs to another data set or format, so it is cleared.
		}
		f.assignments = append(f.assignments, data...)
	}
	if f.Label != "" {
		f.assignments = append(f.assignments, "data.label="+strconv.Quote(f.Label))
	}
	var errs []error
	for _, set := range f.Set {
		value, err := fromFile(set)
		if err != nil {
			errs = append(errs, fmt.Errorf("--set %s: %w", set, err))
		}
		f.assignments = append(f.assignments, value)
	}
	return errors.Join(errs...)
}

// fromFile expands an assignment KEY=@FILE with the file's content, which is YAML or JSON.
func fromFile(set string) (string, error) {
	key, file, ok := strings.Cut(set, "=@")
	if !ok || strings.Contains(key, "=") {
		return set, nil
	}
	b, err := cli.ReadSettings(rundir.ExpandHome(file))
	return key + "=" + string(b), err
}

// readJob reads a job file. The name "-" means standard input.
func readJob(file string) (text []byte, name string, err error) {
	if file != "-" {
		text, err = cli.ReadSettings(file)
		return text, file, err
	}
	text, err = io.ReadAll(io.LimitReader(os.Stdin, jobfile.MaxSpecBytes+1))
	return text, "standard input", err
}

// dataSets translates the value of --data into --set assignments: data.name, and data.path for a file or folder.
func dataSets(data string) ([]string, error) {
	info, err := os.Stat(data)
	if err != nil || info.IsDir() && slices.Contains(dataset.Names, data) {
		if strings.ContainsAny(data, "./") {
			return nil, fmt.Errorf("--data %s: no such file", data)
		}
		return []string{"data.name=" + data}, nil
	}
	format, err := dataset.Guess(data)
	if err != nil {
		return nil, err
	}
	path, err := json.Marshal(data) // A JSON string is valid YAML, whatever characters the name has.
	return []string{"data.name=" + format, "data.path=" + string(path)}, err
}

// NameFrom derives a job's name from the name of its data file.
func NameFrom(file string) string {
	base, _, _ := strings.Cut(filepath.Base(file), ".")
	name := strings.Trim(strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, strings.ToLower(base)), "-")
	if name == "" {
		return "data"
	}
	return name[:min(len(name), 40)]
}

// PrefixError prefixes err with the given file name. If err holds several [job.Problems], each gets the prefix.
func PrefixError(file string, err error) error {
	var ps job.Problems
	if !errors.As(err, &ps) {
		return fmt.Errorf("%s: %w", file, err)
	}
	errs := make([]error, len(ps))
	for i, p := range ps {
		errs[i] = fmt.Errorf("%s: %s", file, p)
	}
	return errors.Join(errs...)
}

// PrintSubmitted is like [Print], and shows the intervals that a new job of large nodes gets at submission.
func (f *Flags) PrintSubmitted(s *job.Spec) error { return Print(f.withNodeIntervals(s)) }

// withNodeIntervals returns s with the defaults of large nodes, which depend on the size of the model. If the data
// cannot be read here, that size is unknown, and it returns s.
func (f *Flags) withNodeIntervals(s *job.Spec) *job.Spec {
	if !s.IsDecentralized() {
		return s
	}
	rec, err := worker.NewRecord(s)
	if err != nil {
		return s
	}
	submitted := plan.WithNodeIntervals(rec, f.Combined.Given).Spec
	c := *s
	c.Checkpoint.Every = submitted.Checkpoint.Every
	c.Eval.Every = submitted.Eval.Every
	return &c
}

// Print writes s to standard output as a job file.
func Print(s *job.Spec) error {
	b, err := jobfile.Marshal(s)
	if err != nil {
		return err
	}
	_, err = os.Stdout.Write(b)
	return err
}
