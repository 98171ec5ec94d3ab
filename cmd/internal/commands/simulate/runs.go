package simulate

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/local/rundir"
	"tributary/fedopt"
	"tributary/internal/base/shell"
	"tributary/internal/builtin/curves"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job"
	"tributary/worker"
)

// runs returns the simulations that the flags ask for, and creates their folders. It first loads the first job's data,
// so that unreadable data fails the command before anything is written.
func (c *Cmd) runs() ([]*simulated, error) {
	if c.Resume != "" {
		return c.resumed()
	}
	if c.Seeds < 1 {
		return nil, fmt.Errorf("--seeds: got %d, want 1 or more", c.Seeds)
	}
	base, err := c.load()
	if err != nil {
		return nil, err
	}
	var runs []*simulated
	add := func(name string, s *job.Spec) error {
		r, err := newSimulated(s)
		if err != nil {
			return err
		}
		if runs = append(runs, r); name != "" {
			r.rename(name)
		}
		return nil
	}
	switch {
	case c.Seeds > 1:
		for i := range c.Seeds {
			s := *base
			s.Seed += uint64(i)
			err = errors.Join(err, add(fmt.Sprintf("seed-%d", s.Seed), &s))
		}
	case c.File == "" && base.IsFederated():
		for _, strategy := range compared {
			flags := c.Flags
			flags.Set = append([]string{"strategy=" + strategy}, c.Set...)
			s, bad := flags.Load()
			if bad != nil {
				return nil, bad
			}
			if len(runs) > 0 && alike(*runs[0].spec, *s) {
				continue // --set has overridden all that distinguishes this strategy from the first.
			}
			err = errors.Join(err, add("", s))
			if i := len(runs) - 1; i > 0 && runs[i].name == runs[0].name { // Runs need distinct folder names.
				runs[i].rename(strategy)
			}
		}
	default:
		err = add("", base)
	}
	if err != nil {
		return nil, err
	}
	if c.Replay != "" && (len(runs) > 1 || base.IsDecentralized()) {
		return nil, errors.New("--replay is for one federated job: name its file, without --seeds")
	}
	if info, err := os.Stat(c.Replay); err == nil && info.IsDir() { // --replay names a run's folder, not a file.
		c.Replay = filepath.Join(c.Replay, federated.DecisionsFile)
	}
	if _, err := os.Stat(c.Replay); c.Replay != "" && err != nil {
		return nil, fmt.Errorf("--replay: %w", err)
	}
	if c.Replay != "" { // A replay reads the table as its run did.
		if was, err := rundir.ReadJob(filepath.Dir(c.Replay)); err == nil && was.Data.IsTable() && base.Data.IsTable() {
			if c.Unsized != nil && reflect.DeepEqual(was.Federated, c.Unsized.Federated) { // The run's defaults did not follow the table.
				runs[0].spec = c.Unsized
			}
			runs[0].spec.Data = runs[0].spec.Data.ReadLike(&was.Data)
		}
	}
	if runs[0].task, err = worker.NewTask(runs[0].spec); err != nil {
		return nil, c.ExplainMissingFile(err)
	}
	if err := runs[0].task.CheckData(); err != nil {
		return nil, err
	}
	if err := c.CheckComparison(c.Dir, base); err != nil {
		return nil, err
	}
	if c.Dir, err = rundir.MakeDir(c.Dir, base.Name); err != nil {
		return nil, err
	}
	for _, r := range runs {
		if r.dir = c.Dir; len(runs) > 1 {
			r.dir = filepath.Join(c.Dir, r.name)
		}
		r.spec.Data.Regression = runs[0].task.Spec.Data.Regression // The label may have turned out to be continuous.
		if _, err := c.Create(r.dir, r.spec, "tributary simulate"); err != nil {
			return nil, err
		}
	}
	return runs, nil
}

// load returns the job that the flags describe.
func (c *Cmd) load() (*job.Spec, error) {
	c.Simulated = true
	return c.Load()
}

// alike reports whether two jobs train identically. It ignores the strategy, which is only a shorthand for other
// fields.
func alike(a, b job.Spec) bool {
	a.Strategy, b.Strategy = "", ""
	return reflect.DeepEqual(a, b)
}

func newSimulated(s *job.Spec) (*simulated, error) {
	r := &simulated{spec: s}
	switch {
	case s.CallsClients():
		return nil, fmt.Errorf("the clients of job %q run your own code: call tributary.simulate in Python, with dir= and resume=True to continue a run", s.Name)
	case s.IsDecentralized():
		r.name = s.Decentralized.Rule
		r.curves = []curves.Measured{{Name: "mean model"}, {Name: "worst node"}}
	case s.HasFragments():
		r.name = "DiLoCo"
		r.curves = []curves.Measured{{Name: r.name}}
	case s.IsFederated():
		r.name = s.Optimizer.Rule
		if st, err := fedopt.Find(s.Strategy); err == nil && st.Rule == r.name {
			r.name = s.Strategy // A run is named after its strategy only if it uses that strategy's update rule.
		}
		r.curves = []curves.Measured{{Name: r.name}}
	default:
		return nil, fmt.Errorf("job %q has no clients: want a section federated or decentralized, or use tributary up", s.Name)
	}
	return r, nil
}

// rename gives one of several runs a distinct name.
func (r *simulated) rename(name string) {
	r.name, r.curves[0].Name = name, name
	for i := range r.curves[1:] {
		r.curves[1+i].Name += " of " + name
	}
}

// resumed returns the runs to resume. The folder named by --resume either is one run or has a subfolder for each run.
func (c *Cmd) resumed() ([]*simulated, error) {
	if c.File != "" || len(c.Set) > 0 || c.Data != "" || c.Label != "" || c.Print || c.Dir != "" || c.Seeds > 1 || c.Replay != "" {
		return nil, errors.New("--resume takes everything from its folder: leave out the job file, --set, --data, --label, --print, --dir, --seeds and --replay")
	}
	c.Dir = c.Resume
	files := []string{filepath.Join(c.Dir, rundir.JobFile)}
	if _, err := os.Stat(files[0]); errors.Is(err, fs.ErrNotExist) {
		inside, err := os.ReadDir(c.Dir)
		if err != nil {
			return nil, fmt.Errorf("--resume: %w", err)
		}
		var of []string
		for _, x := range inside {
			if file := filepath.Join(c.Dir, x.Name(), rundir.JobFile); x.IsDir() && rundir.Exists(file) {
				of = append(of, file)
			}
		}
		if len(of) > 0 {
			files = of
		}
	}
	var runs []*simulated
	for _, file := range files {
		if dir := filepath.Dir(file); rundir.Exists(filepath.Join(dir, rundir.LogFile)) {
			return nil, fmt.Errorf("--resume: %s is a run of tributary up: resume with tributary up --resume %s", dir, shell.Quote(dir))
		}
		s, err := (&jobflags.Flags{File: file, Saved: true}).Load()
		if err != nil {
			return nil, fmt.Errorf("--resume: %w", err)
		}
		r, err := newSimulated(s)
		if err != nil {
			return nil, err
		}
		if s.IsDecentralized() {
			return nil, fmt.Errorf("--resume: %s has nodes without a server, which cannot resume: run tributary simulate %s", c.Resume, shell.Quote(file))
		}
		if r.dir, r.Summary = filepath.Dir(file), rundir.ReadSummary(filepath.Dir(file)); len(files) > 1 {
			r.rename(filepath.Base(r.dir))
		}
		runs = append(runs, r)
	}
	if len(runs) > 1 && runs[0].spec.Seed != runs[1].spec.Seed {
		slices.SortFunc(runs, func(a, b *simulated) int { return cmp.Compare(a.spec.Seed, b.spec.Seed) })
		c.Seeds = len(runs)
	}
	return runs, nil
}

// sumUp plots all runs. If they differ in their seeds, it also prints statistics over the finished runs.
func (c *Cmd) sumUp(runs []*simulated) error {
	var measured []curves.Measured
	var all results.SeedStats
	for _, r := range runs {
		if measured = append(measured, r.curves...); r.State == watch.Finished {
			all.Add(r.Seed, r.AllMeasures())
		}
	}
	if c.Seeds > 1 && len(all.Seeds) > 1 {
		return all.Save(c.Dir, "rounds", measured)
	}
	picture := filepath.Join(c.Dir, rundir.CurvesFile)
	if err := curves.Compare(picture, "rounds", measured); err != nil {
		return err
	}
	fmt.Printf("curves         %s\n", picture)
	return nil
}
