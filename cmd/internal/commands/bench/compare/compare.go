// Package compare implements the command bench compare, which runs variants of federated jobs and compares their
// results.
package compare

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/local/proc"
	"tributary/cmd/internal/local/rundir"
	"tributary/job"
	"tributary/worker"
)

// Cmd is the command `bench compare`, which tunes the learning rates of several variants of a job and compares their
// results.
type Cmd struct {
	File string   `arg:"" help:"Comparisons to run (YAML); see examples/federated/results.yaml." placeholder:"FILE.yaml"`
	Only []string `help:"Only the comparisons of these names." placeholder:"NAME"`
	Keep string   `help:"File that caches the curves of runs; cached runs are not repeated." type:"path" placeholder:"FILE"`
	Out  string   `help:"Folder for plots (default: no plots)." type:"path" placeholder:"DIR"`
	rundir.OutputFlags
}

// comparison describes one table of results. Each variant is first tuned by grid search, with Tune as the random seed.
// The variant then runs with its best settings once for each seed in Seeds.
type comparison struct {
	Name     string
	Title    string
	Job      string   // a job file, relative to the file of comparisons; empty means the built-in job
	Set      []string // KEY=VALUE settings, as for --set, that apply to all variants
	Tune     uint64
	Seeds    []uint64 // consecutive numbers, as `tributary simulate --seeds` uses them
	Target   float64  // the accuracy at which a run ends; 0 means no target
	Variants []variant

	rounds  bool // The jobs are federated, so progress is counted in rounds instead of steps.
	classes bool // The target or a variant needs classes.
}

type variant struct {
	Name string
	Set  []string
	Grid map[string][]string // the values to try in the grid search, by job field

	best  []string // the KEY=VALUE settings of the best grid point
	tuned []*curve // the runs at all points of the grid
	runs  []*curve // the runs with the best settings, one for each of the comparison's Seeds
}

// Run prints a table for each comparison, in Markdown.
func (c *Cmd) Run(ctx context.Context) error {
	all, err := readComparisons(c.File)
	if err != nil {
		return err
	}
	for _, name := range c.Only {
		if !slices.ContainsFunc(all, func(x comparison) bool { return x.Name == name }) {
			return fmt.Errorf("--only %s: %s has no such comparison", name, c.File)
		}
	}
	plot := func(name string) string {
		return filepath.Join(c.Out, strings.TrimSuffix(filepath.Base(filepath.Dir(c.File)), "s")+"-"+name+".png")
	}
	for _, x := range all {
		if err := c.CheckOutputs("--out", nil, rundir.Output{Path: plot(x.Name), Kind: rundir.KindPlot}); c.Out != "" && err != nil {
			return err
		}
	}
	runs, err := openKept(c.Keep)
	if err != nil {
		return err
	}
	for i := range all {
		x := &all[i]
		if len(c.Only) > 0 && !slices.Contains(c.Only, x.Name) {
			continue
		}
		if err := errors.Join(x.run(ctx, runs), ctx.Err()); err != nil {
			return errors.Join(fmt.Errorf("%s: %w", x.Name, err), runs.close())
		}
		x.print()
		if c.Out != "" {
			if err := x.draw(plot(x.Name)); err != nil {
				return errors.Join(err, runs.close())
			}
		}
	}
	fmt.Fprintf(os.Stderr, "%d runs, %d of them kept from before; %.1f minutes of CPU time\n", runs.made+runs.found, runs.found, proc.CPUTime().Minutes())
	return runs.close()
}

func readComparisons(file string) ([]comparison, error) {
	text, err := cli.ReadSettings(file)
	if err != nil {
		return nil, err
	}
	var all []comparison
	dec := yaml.NewDecoder(bytes.NewReader(text))
	dec.KnownFields(true)
	if err := dec.Decode(&all); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	for i := range all {
		x := &all[i]
		if why := x.problem(); why != "" {
			return nil, fmt.Errorf("%s: %s: want %s", file, x.Name, why)
		}
		if x.Job = rundir.ExpandHome(x.Job); x.Job != "" && !filepath.IsAbs(x.Job) {
			x.Job = filepath.Join(filepath.Dir(file), x.Job)
		}
	}
	return all, nil
}

// problem returns a description of what the comparison lacks, or "" if it is valid.
func (x *comparison) problem() string {
	bad := len(x.Seeds) < 2 || slices.Contains(x.Seeds, x.Tune)
	for i, seed := range x.Seeds {
		bad = bad || seed != x.Seeds[0]+uint64(i)
	}
	switch {
	case bad:
		return "two or more consecutive seeds, and a different seed for tuning"
	case len(x.Variants) == 0:
		return "variants"
	}
	fields := x.fields()
	for i := range x.Variants {
		v := &x.Variants[i]
		if !slices.Equal(slices.Sorted(maps.Keys(v.Grid)), fields) {
			return fmt.Sprintf("a grid of %s for %s, as the first variant has", strings.Join(fields, ", "), v.Name)
		}
		for _, field := range fields {
			if len(v.Grid[field]) == 0 {
				return fmt.Sprintf("values of %s for %s", field, v.Name)
			}
		}
	}
	return ""
}

// fields returns the names of the tuned fields.
func (x *comparison) fields() []string { return slices.Sorted(maps.Keys(x.Variants[0].Grid)) }

// run tunes all variants and then measures them.
func (x *comparison) run(ctx context.Context, runs *kept) error {
	if err := x.readData(); err != nil {
		return err
	}
	var specs []*job.Spec
	var grids [][][]string
	for i := range x.Variants {
		v := &x.Variants[i]
		grid := points(v.Grid)
		grids = append(grids, grid)
		if v.best = grid[0]; len(grid) == 1 {
			continue // There is nothing to tune.
		}
		for _, p := range grid {
			s, err := x.spec(v, p, x.Tune)
			if err != nil {
				return err
			}
			specs = append(specs, s)
		}
	}
	tuned, err := runs.all(ctx, specs, x.Target)
	if err != nil {
		return err
	}
	for i := range x.Variants {
		v := &x.Variants[i]
		if len(grids[i]) == 1 {
			continue
		}
		v.tuned, tuned = tuned[:len(grids[i])], tuned[len(grids[i]):]
		best := 0
		for k, r := range v.tuned {
			if r.before(v.tuned[best], x.Target) {
				best = k
			}
		}
		v.best = grids[i][best]
	}
	for _, seed := range x.Seeds {
		specs = specs[:0]
		for i := range x.Variants {
			v := &x.Variants[i]
			s, err := x.spec(v, v.best, seed)
			if err != nil {
				return err
			}
			specs, x.rounds = append(specs, s), s.IsFederated()
		}
		rs, err := runs.all(ctx, specs, x.Target)
		if err != nil {
			return err
		}
		for i, r := range rs {
			x.Variants[i].runs = append(x.Variants[i].runs, r)
		}
	}
	return nil
}

// points returns the KEY=VALUE settings of each point of a grid. An empty grid has one point without settings.
func points(grid map[string][]string) [][]string {
	all := [][]string{nil}
	for _, field := range slices.Sorted(maps.Keys(grid)) {
		var more [][]string
		for _, p := range all {
			for _, value := range grid[field] {
				more = append(more, append(slices.Clone(p), field+"="+value))
			}
		}
		all = more
	}
	return all
}

func (x *comparison) sets(v *variant, point []string) []string {
	return slices.Concat(x.Set, v.Set, point)
}

func (x *comparison) spec(v *variant, point []string, seed uint64) (*job.Spec, error) {
	s, err := (&jobflags.Flags{File: x.Job, Set: append(x.sets(v, point), fmt.Sprint("seed=", seed))}).Load()
	if err == nil && x.classes {
		s.Data.Reading.AmountsAreClasses = true
	}
	return s, err
}

// readData decides whether a label of whole amounts keeps its classes, and prints how a file is read. All variants
// share their data, so one variant that needs classes decides for all.
func (x *comparison) readData() (err error) {
	x.classes = x.Target > 0
	var s *job.Spec
	for i := range x.Variants {
		v := &x.Variants[i]
		for _, p := range points(v.Grid) {
			if s, err = x.spec(v, p, x.Tune); err != nil {
				return err
			}
			x.classes = x.classes || worker.KeepsClasses(s)
		}
	}
	if !s.Data.IsTable() {
		return nil
	}
	if x.classes {
		s.Data.Reading.AmountsAreClasses = true
	}
	if rec, err := worker.NewRecord(s); err == nil { // The runs report what keeps them from reading the file.
		jobflags.DescribeData(os.Stderr, rec)
	}
	return nil
}
