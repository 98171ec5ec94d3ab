package results

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"tributary/checkpoint"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/shell"
	"tributary/internal/builtin/curves"
	"tributary/internal/builtin/search"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/worker"
)

// SearchPrefix is the prefix of the names of the jobs that `tributary tune` creates.
const SearchPrefix = "tune-"

// SaveSearch writes the list of trials, the plot and the best job of a hyperparameter search to files whose names begin
// with prefix, and reports the result through say. It returns the best trial, even if that trial violates a constraint.
func SaveSearch(prefix string, task *worker.Task, params []float32, say func(string, ...any)) (*search.Row, error) {
	x, history := &task.Spec.Search, task.Spec.Rows().Table(params)
	rows := history.Rows()
	reasons := make([]string, len(rows))
	for i := range rows {
		reasons[i] = task.WhyFailed(&rows[i])
	}
	if err := saveTrials(prefix+rundir.TrialsFile, x, rows, reasons); err != nil {
		return nil, err
	}
	if sayTrials(x, rows, reasons, prefix+rundir.TrialsFile, say); len(rows) == 0 {
		return nil, nil
	}
	if x.RunsCommand() {
		sayFailedOutput(prefix, rows, say)
		sayUnusedSettings(x, rows, say)
	}
	best, feasible := history.Best(task.Spec.Seed)
	if best == nil {
		return nil, fmt.Errorf("all %d trials failed, the last one: %s", len(rows), reasons[len(rows)-1])
	}
	if err := drawTrials(prefix+rundir.SettingsFile, x, rows, best.Number); err != nil {
		return best, err
	}
	if say("settings       %s", prefix+rundir.SettingsFile); !feasible {
		return best, fmt.Errorf("infeasible: no trial satisfies %s; the nearest is trial %d with %s (%s)", limits(x), best.Number, settingsText(x, best), measuredText(x, best))
	}
	if x.RunsCommand() {
		return best, saveBestCommand(prefix, task.Spec, best, say)
	}
	job, err := bestJob(task.Spec, best.Settings)
	if err != nil {
		return best, err
	}
	if task.LabelDoubt() != "" && worker.KeepsClasses(task.Spec) { // Without the search's goal, these numbers might be amounts.
		job.Data.Words = append(slices.Clone(job.Data.Words), task.Summary.Label)
	}
	text, err := jobfile.Marshal(job)
	if err != nil {
		return best, err
	}
	say("best           trial %d: %s", best.Number, settingsText(x, best))
	say("held out       %s", measuredText(x, best))
	say("train it with  tributary up %s", shell.Quote(prefix+rundir.BestFile))
	return best, checkpoint.WriteFile(prefix+rundir.BestFile, text)
}

// bestJob returns the job that trains with a trial's settings for the job's full length, not a trial's length.
func bestJob(s *job.Spec, settings []float32) (*job.Spec, error) {
	whole := *s
	whole.Search.Steps = 0
	t, err := jobfile.Trial(&whole, settings)
	if err != nil {
		return nil, err
	}
	t.Name = strings.TrimPrefix(t.Name, SearchPrefix)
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
	return rundir.SaveTable(path, lines)
}

// drawTrials plots the trials' results against each setting. The argument number identifies the best trial.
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
