package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"tributary/checkpoint"
	"tributary/curves"
	"tributary/internal/shell"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/search"
	"tributary/watch"
	"tributary/worker"
)

// Files of a search beside those of any run.
const (
	trialsFile   = "trials.csv"
	settingsFile = "settings.png"
	bestFile     = "best.yaml"
)

// moreTrials is said where other jobs can be made longer: the size of a table is fixed.
const moreTrials = "More trials take a new search"

// tuneCmd searches the settings of a job.
type tuneCmd struct {
	jobFlags
	Over     []string `help:"A field to search: a range as in optimizer.hyper.lr=0.001..1, or values as in optimizer.rule=adamw,lion; may be repeated." sep:"none" placeholder:"FIELD=RANGE"`
	Trials   *int     `help:"Number of trials (default: 40); at most one for each point of the search space." placeholder:"N"`
	By       string   `help:"How the next trial is chosen: config, improvement, random, grid, race, swarm or consensus (default: config)." placeholder:"WAY"`
	Steps    uint64   `help:"Length of a trial (default: that of the job)." placeholder:"N"`
	Minimise string   `help:"What the best trial has least of: loss, error, seconds, parameters, or a measure of the job; of one that is better the higher, most (default: loss, or what the job is judged by)." placeholder:"MEASURE"`
	Keep     []string `help:"A limit, as in --keep 'seconds < 20'; may be repeated." sep:"none" placeholder:"LIMIT"`
	runFlags
}

// Run searches, and saves the best job.
func (c *tuneCmd) Run(ctx context.Context) error {
	spec, err := c.search()
	if err != nil {
		return err
	}
	if c.Print {
		return printJob(spec)
	}
	up := &upCmd{jobFlags: c.jobFlags, runFlags: c.runFlags}
	u, err := up.prepare(spec)
	if err != nil {
		return err
	}
	return u.begin(ctx, c.Dir)
}

// tunePrefix begins the names of searches that ps tune makes.
const tunePrefix = "tune-"

// search makes the search of the job.
func (c *tuneCmd) search() (*job.Spec, error) {
	s, err := c.loadChecked(func(s *job.Spec) error { return s.Trial().Validate() }) // the search is not whole yet
	if err != nil {
		return nil, err
	}
	x := &s.Search
	if !s.IsSearch() {
		*x = jobfile.DefaultSearch
	}
	if len(x.Over) == 0 { // else the file is a search already
		s.Name = tunePrefix + s.Name[:min(len(s.Name), 63-len(tunePrefix))]
		if x.Minimise == jobfile.DefaultSearch.Minimise {
			x.Minimise = s.Searched()[0]
		}
	}
	var errs []error
	for _, text := range c.Over {
		o, err := jobfile.Over(s, text)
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
		errs = append(errs, errors.New("--over says what to search: try --over optimizer.hyper.lr=0.0001..1"))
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
		for _, m := range s.Measures() { // accuracy, too, though it is to be high
			if m.Name == c.Minimise {
				x.Minimise = job.Minimised(m)
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if err := s.Validate(); err != nil {
		return nil, named("search", err)
	}
	if err := c.combined.PrepareSearch(); err != nil {
		return nil, named("search", err)
	}
	if err := jobfile.Misspelled(s); err != nil {
		return nil, fmt.Errorf("--over %w", err)
	}
	// Further trials would repeat others bit for bit. With a quorum they make up for rows that stay empty.
	if size := x.Size(); size < float64(x.Trials) && x.Version > 0 && !x.Repeats() && !s.Closing.Impatient() {
		if c.Trials != nil || c.combined.Given("search.trials") {
			fmt.Fprintf(os.Stderr, "the search space has only %.0f points: %.0f trials in place of %d\n", size, size, x.Trials)
		}
		x.Trials = int(size)
	}
	return s, nil
}

// searched reports how a search ended, with its files saved.
func (u *up) searched(s *watch.Status, o *outcome, took time.Duration) error {
	u.show.say("%s after %.1f s", s.State, took.Seconds())
	best, err := saveSearch(u.dir+string(filepath.Separator), u.task, o.params, u.show.say)
	if s.State == watch.Stopped {
		u.show.say("resume with    %s", u.again())
	}
	if best == nil {
		return err
	}
	o.Measures, u.result = worker.JudgedAs(u.spec, best), o
	u.log.Info("ended", "state", s.State, "best", best.Number, "took", took)
	u.show.say("digest         %s", checkpoint.Digest(o.params))
	return errors.Join(err, saveModel(filepath.Join(u.dir, modelFile), u.pipe.Layout, o.params, u.rec),
		o.saveSummary(filepath.Join(u.dir, summaryFile), s, took))
}

// saveSearch writes the files of a search, whose names begin with prefix, and says what it found.
// It returns the best trial, also if that misses a limit.
func saveSearch(prefix string, task *worker.Task, params []float32, say func(string, ...any)) (*search.Row, error) {
	x, table := &task.Spec.Search, task.Spec.Rows().Table(params)
	rows := table.Rows()
	reasons := make([]string, len(rows))
	for i := range rows {
		reasons[i] = task.WhyFailed(&rows[i])
	}
	if err := saveTrials(prefix+trialsFile, x, rows, reasons); err != nil {
		return nil, err
	}
	if sayTrials(x, rows, reasons, prefix+trialsFile, say); len(rows) == 0 {
		return nil, nil
	}
	best, feasible := table.Best(task.Spec.Seed)
	if best == nil {
		return nil, fmt.Errorf("all %d trials failed, the last one: %s", len(rows), reasons[len(rows)-1])
	}
	if err := drawTrials(prefix+settingsFile, x, rows, best.Number); err != nil {
		return best, err
	}
	if say("settings       %s", prefix+settingsFile); !feasible {
		return best, fmt.Errorf("infeasible: no trial keeps %s; the nearest is trial %d with %s (%s)", limits(x), best.Number, settingsText(x, best), measuredText(x, best))
	}
	job, err := bestJob(task.Spec, best.Settings)
	if err != nil {
		return best, err
	}
	text, err := jobfile.Marshal(job)
	if err != nil {
		return best, err
	}
	say("best           trial %d: %s", best.Number, settingsText(x, best))
	say("held out       %s", measuredText(x, best))
	say("train it with  ps up %s", shell.Quote(prefix+bestFile))
	return best, checkpoint.WriteFile(prefix+bestFile, text)
}

// bestJob is the job with the settings of a trial, as long as the job itself.
func bestJob(s *job.Spec, settings []float32) (*job.Spec, error) {
	whole := *s
	whole.Search.Steps = 0
	t, err := jobfile.Trial(&whole, settings)
	if err != nil {
		return nil, err
	}
	t.Name = strings.TrimPrefix(t.Name, tunePrefix)
	return t, nil
}

func limits(x *search.Config) string {
	var all []string
	for _, l := range x.Keep {
		all = append(all, l.String())
	}
	return strings.Join(all, ", ")
}

func settingsText(x *search.Config, r *search.Row) string {
	var all []string
	for i := range x.Over {
		all = append(all, x.Over[i].Field+"="+x.Over[i].Text(r.Settings[i]))
	}
	return strings.Join(all, " ")
}

func measuredText(x *search.Config, r *search.Row) string {
	var all []string
	for _, name := range x.Measured() {
		shown, sign := search.Shown(name)
		all = append(all, shown+" "+strconv.FormatFloat(sign*r.Measured[name], 'g', 4, 64))
	}
	return strings.Join(all, ", ")
}

// saveTrials writes what was tried and what came out, a line for each trial.
func saveTrials(path string, x *search.Config, rows []search.Row, reasons []string) error {
	head := []string{"trial"}
	for i := range x.Over {
		head = append(head, x.Over[i].Field)
	}
	for _, name := range x.Measured() {
		shown, _ := search.Shown(name)
		head = append(head, shown)
	}
	lines := [][]string{append(head, "failed")}
	for i := range rows {
		r := &rows[i]
		line := []string{strconv.Itoa(r.Number)}
		for k := range x.Over {
			line = append(line, x.Over[k].Text(r.Settings[k]))
		}
		for _, name := range x.Measured() {
			cell := ""
			if _, sign := search.Shown(name); r.Fault == search.Fine {
				cell = strconv.FormatFloat(sign*r.Measured[name], 'g', -1, 32)
			}
			line = append(line, cell)
		}
		lines = append(lines, append(line, reasons[i]))
	}
	return saveTable(path, lines)
}

// drawTrials draws the result over each setting.
func drawTrials(path string, x *search.Config, rows []search.Row, number int) error {
	var results []float64
	best := -1
	shown, sign := search.Shown(x.Minimise)
	tried := make([]curves.Tried, len(x.Over))
	for k := range x.Over {
		o := &x.Over[k]
		tried[k] = curves.Tried{Name: o.Field, Log: o.Log}
		for _, v := range o.Values {
			tried[k].Words = append(tried[k].Words, string(v))
		}
	}
	for i := range rows {
		r := &rows[i]
		if r.Fault != search.Fine {
			continue
		}
		if r.Number == number {
			best = len(results)
		}
		results = append(results, sign*r.Measured[x.Minimise])
		for k := range tried {
			tried[k].X = append(tried[k].X, float64(r.Settings[k]))
		}
	}
	return curves.Scatter(path, shown, results, best, sign > 0, tried)
}
