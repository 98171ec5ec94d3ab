// Package lab implements the research commands tune, landscape, curvature and play.
package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"tributary/cmd/internal/commands/up"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/frontend/results"
	"tributary/internal/builtin/search"
	"tributary/job"
	"tributary/job/jobfile"
)

// TuneCmd is the command `tune`, which searches the hyperparameters of a job.
type TuneCmd struct {
	jobflags.Flags
	Over     []string      `help:"A field to search: a range as in optimizer.hyper.lr=0.001..1, or values as in optimizer.rule=adamw,lion. For a command, amp=flag tries it with and without --amp. May be repeated." sep:"none" placeholder:"FIELD=RANGE"`
	Trials   *int          `help:"Number of trials (default: 40); at most one for each point of the search space." placeholder:"N"`
	By       string        `help:"How the next trial is chosen: config, improvement, random, grid, race, swarm or consensus (default: config)." placeholder:"WAY"`
	Steps    uint64        `help:"Length of a trial (default: the job's length)." placeholder:"N"`
	Minimise string        `help:"Quantity to minimize: loss, error, seconds, parameters, or a measure of the job. A measure for which higher is better is maximized (default: loss, a script's validation loss, or the job's main measure)." placeholder:"MEASURE"`
	Maximise string        `help:"Measure to maximize instead." placeholder:"MEASURE"`
	Timeout  time.Duration `help:"Time after which a trial of the command after -- has failed (default: an hour without output)." placeholder:"DURATION" env:"-"`
	Keep     []string      `help:"Constraint on the best trial, as in --keep 'seconds < 20'; may be repeated." sep:"none" placeholder:"LIMIT"`
	up.RunFlags
}

// Help returns the text that `tune --help` adds to the summary.
func (c *TuneCmd) Help() string {
	return `To tune your own script, put its command after --. Each trial runs it with arguments such as --lr=0.01, and reads a line such as loss=0.25 from its output:

    tributary tune --over lr=0.0001..1 --trials 20 -- python train.py`
}

// Run runs the search on this machine and saves the job file of the best trial.
func (c *TuneCmd) Run(ctx context.Context) error {
	spec, err := c.search()
	if err != nil {
		return err
	}
	if c.Print {
		return jobflags.Print(spec)
	}
	up := &up.Cmd{Flags: c.Flags, RunFlags: c.RunFlags}
	u, err := up.Prepare(spec)
	if err != nil {
		return err
	}
	return u.Begin(ctx, c.Dir)
}

func (c *TuneCmd) load() (*job.Spec, error) {
	switch {
	case c.Minimise != "" && c.Maximise != "":
		return nil, errors.New("--minimise and --maximise both name the goal: keep one, and limit the other measure with --keep")
	case len(c.Command) > 0:
		return c.loadCommandSearch()
	case c.Timeout != 0:
		return nil, errors.New("--timeout limits the trials of a command, as in: tributary tune --over lr=0.0001..1 --timeout 10m -- python train.py")
	}
	return c.LoadChecked(func(s *job.Spec) error { // Skip the search's settings: flags such as --over come later.
		if s.Search.RunsCommand() {
			return nil
		}
		if !s.IsSearch() { // Loading a search has done this.
			c.DetectRegression(s)
		}
		return s.Trial().Validate()
	})
}

// search returns the search job that the flags describe.
func (c *TuneCmd) search() (*job.Spec, error) {
	s, err := c.load()
	if err != nil {
		return nil, err
	}
	loaded := *s
	if _, err = c.addSearch(s); err == nil {
		return s, nil
	}
	if *s = loaded; c.KeepClasses(s) { // A flag such as --maximise accuracy may need classes.
		if _, again := c.addSearch(s); again == nil {
			return s, nil
		}
	}
	return nil, err
}

// addSearch applies the flags to the search of s, and returns s.
func (c *TuneCmd) addSearch(s *job.Spec) (*job.Spec, error) {
	x := &s.Search
	if !s.IsSearch() {
		*x = jobfile.DefaultSearch
	}
	if len(x.Over) == 0 { // Otherwise the job file already describes a search.
		s.Name = results.SearchPrefix + s.Name[:min(len(s.Name), 63-len(results.SearchPrefix))]
		if x.Minimise == jobfile.DefaultSearch.Minimise && !x.RunsCommand() {
			x.Minimise = s.Searched()[0]
		}
	}
	parse := func(text string) (search.Dimension, error) { return jobfile.Over(s, text) }
	example := "optimizer.hyper.lr=0.0001..1"
	if x.RunsCommand() {
		parse, example = commandDimension, "lr=0.0001..1"
	}
	var errs []error
	for _, text := range c.Over {
		o, err := parse(text)
		if err != nil {
			errs = append(errs, fmt.Errorf("--over %w", err))
		}
		x.Over = append(x.Over[:len(x.Over):len(x.Over)], o)
	}
	for _, text := range c.Keep {
		var l search.Limit
		if err := l.UnmarshalText([]byte(text)); err != nil {
			errs = append(errs, fmt.Errorf("--keep %w", err))
		}
		x.Keep = append(x.Keep[:len(x.Keep):len(x.Keep)], l)
	}
	if len(x.Over) == 0 {
		errs = append(errs, errors.New("--over is missing, which names the settings to search: try --over "+example))
	}
	if c.Trials != nil {
		x.Trials = *c.Trials
	}
	if c.Steps != 0 {
		x.Steps = c.Steps
	}
	if c.By != "" {
		x.By = c.By
	}
	if x.Minimise = cmp.Or(c.Minimise, x.Minimise); c.Minimise != "" {
		for _, m := range s.Trial().Measures() { // If higher is better, as for accuracy, --minimise maximizes.
			if m.Name == c.Minimise {
				x.Minimise = job.Minimised(m)
			}
		}
	}
	if c.Maximise != "" {
		x.Minimise = "-" + c.Maximise
	}
	if x.RunsCommand() { // Write spaces in measure names as _, which matches any separator in the command's output.
		x.Minimise = strings.ReplaceAll(x.Minimise, " ", "_")
		for i := range x.Keep {
			x.Keep[i].Measure = strings.ReplaceAll(x.Keep[i].Measure, " ", "_")
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if err := s.Validate(); err != nil {
		return nil, jobflags.PrefixError("search", err)
	}
	if err := c.Combined.PrepareSearch(); err != nil {
		return nil, jobflags.PrefixError("search", err)
	}
	if c.Minimise != "" || c.Maximise != "" {
		x.Defaults = slices.DeleteFunc(x.Defaults, func(field string) bool { return field == search.GoalField })
	}
	if err := jobfile.Misspelled(s); err != nil {
		return nil, fmt.Errorf("--over %w", err)
	}
	// Run at most one trial per point of the search space, because more would be exact repeats. A job with a quorum or
	// a deadline keeps the extra trials, which replace those that are dropped for being slow.
	if size := x.Size(); size < float64(x.Trials) && x.Version > 0 && !x.Repeats() && !s.Closing.Impatient() {
		if c.Trials != nil || c.Combined.Given("search.trials") {
			fmt.Fprintf(os.Stderr, "the search space has only %.0f points: %.0f trials in place of %d\n", size, size, x.Trials)
		}
		x.Trials = int(size)
	}
	return s, nil
}
