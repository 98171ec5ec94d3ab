package compare

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/gonum/stat"

	"tributary/cmd/internal/commands/bench/stats"
	"tributary/internal/base/shell"
	"tributary/internal/builtin/curves"
	"tributary/measure"
)

// print prints the table of results, and the command that repeats the best run.
func (x *comparison) print() {
	fmt.Printf("\n**%s**\n\n", x.Title)
	fields := x.fields()
	head := []string{""}
	for _, f := range fields {
		head = append(head, "`"+f+"`")
	}
	scale, number, unit := x.format()
	spread := number + " ± " + number + unit
	columns := []string{x.measure().Title, "at the end", "median of the grid"}
	if x.Target > 0 {
		columns = []string{fmt.Sprintf("rounds to %v %%", 100*x.Target)}
	} else if len(fields) == 0 {
		columns = columns[:2]
	}
	head = append(head, columns...)
	fmt.Printf("| %s |\n| --- |%s\n", strings.Join(head, " | "), strings.Repeat(" ---: |", len(head)-1))
	best := &x.Variants[0]
	for i := range x.Variants {
		v := &x.Variants[i]
		row := []string{v.Name}
		for _, set := range v.best {
			_, value, _ := strings.Cut(set, "=")
			row = append(row, value)
		}
		if x.Target > 0 {
			row = append(row, spreadOf(v.runs, 1, "%.0f ± %.0f", func(r *curve) float64 { return r.rounds(x.Target) }))
		} else {
			row = append(row, spreadOf(v.runs, scale, spread, (*curve).settled), spreadOf(v.runs, scale, spread, (*curve).last))
			if len(v.tuned) > 0 {
				row = append(row, fmt.Sprintf(number+unit, scale*stats.Median(valuesOf(v.tuned, (*curve).settled))))
			} else if len(fields) > 0 {
				row = append(row, "not tuned")
			}
		}
		fmt.Printf("| %s |\n", strings.Join(row, " | "))
		if x.measure().Beats(x.mean(v), x.mean(best)) {
			best = v
		}
	}
	command := "tributary up"
	if x.rounds && x.Job != "" {
		command = "tributary simulate"
	}
	if x.Job != "" {
		command += " " + shell.Quote(x.Job)
	}
	fmt.Printf("\n    %s", command)
	for _, set := range append(x.sets(best, best.best), fmt.Sprint("seed=", x.Seeds[0])) {
		fmt.Printf(" --set %s", shell.Quote(set))
	}
	fmt.Printf(" --seeds %d    # %s\n", len(x.Seeds), best.Name)
}

// measure returns the metric by which the variants are judged.
func (x *comparison) measure() measure.Measure { return x.Variants[0].runs[0].measure() }

// format returns the scale, the format and the unit with which the metric is printed.
func (x *comparison) format() (scale float64, number, unit string) {
	switch {
	case x.measure().Unit == measure.Percent:
		return 100, "%.1f", " %%"
	case slices.ContainsFunc(x.Variants, func(v variant) bool { return math.Abs(x.mean(&v)) >= 100 }):
		return 1, "%.0f", ""
	}
	return 1, "%.3f", ""
}

// mean returns the score that orders the variants: the mean of [curve.settled] over v's runs or, if there is a target,
// the negated mean number of rounds to reach it.
func (x *comparison) mean(v *variant) float64 {
	if x.Target > 0 {
		return -stat.Mean(valuesOf(v.runs, func(r *curve) float64 { return r.rounds(x.Target) }), nil)
	}
	return stat.Mean(valuesOf(v.runs, (*curve).settled), nil)
}

func valuesOf(runs []*curve, f func(*curve) float64) (out []float64) {
	for _, r := range runs {
		out = append(out, f(r))
	}
	return out
}

// spreadOf formats the mean and the standard deviation of f over the runs, both multiplied by scale.
func spreadOf(runs []*curve, scale float64, format string, f func(*curve) float64) string {
	mean, deviation := stat.MeanStdDev(valuesOf(runs, f), nil)
	if math.IsInf(mean, 0) {
		return "not reached by all"
	}
	return fmt.Sprintf(format, scale*mean, scale*deviation)
}

// draw plots the mean curve of each variant, up to the end of its shortest run.
func (x *comparison) draw(path string) error {
	var all []curves.Measured
	for _, v := range x.Variants {
		m := curves.Measured{Name: v.Name, Of: x.measure().Title, AccSteps: v.runs[0].AccSteps}
		for _, r := range v.runs {
			m.AccSteps = m.AccSteps[:min(len(m.AccSteps), len(r.AccSteps))]
		}
		for i := range m.AccSteps {
			m.Acc = append(m.Acc, stat.Mean(valuesOf(v.runs, func(r *curve) float64 { return r.Acc[i] }), nil))
		}
		all = append(all, m)
	}
	unit := "steps"
	if x.rounds {
		unit = "rounds"
	}
	return curves.Compare(path, unit, all)
}
