package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"tributary/checkpoint"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/curves"
	"tributary/internal/builtin/search"
	"tributary/internal/research/landscape"
	"tributary/job"
	"tributary/worker"
)

// finishedFlags holds the flags that name trained models and their training data.
type finishedFlags struct {
	Models   []string `arg:"" help:"Model files (model.safetensors), or the folders of their runs." type:"path" name:"model"`
	Job      string   `help:"Job file with the models' data (default: the one beside each model)." type:"existingfile" placeholder:"JOB.yaml"`
	Examples int      `help:"Training examples that the loss is measured on." default:"2000"`
	Cores    int      `help:"Cores to use (default: all). The result is the same." placeholder:"N"`
}

// cores returns how many goroutines to use: --cores or all cores, but at most one for each piece of work.
func (f *finishedFlags) cores(pieces int) int {
	return min(cmp.Or(max(0, f.Cores), runtime.GOMAXPROCS(0)), pieces)
}

// viewed is a model whose loss surface or curvature is measured.
type viewed struct {
	name   string
	task   *worker.Task
	around *worker.LossSurface
	params []float32
}

// errSearchResults reports that a model file holds the results of a search instead of trained parameters.
var errSearchResults = errors.New("the result of a search")

// open reads the models, which must all have been trained on the same data. A pattern such as runs/*/model.safetensors
// also matches the result files of searches. open skips those files, and fails if no model is left.
func (f *finishedFlags) open() ([]*viewed, error) {
	if f.Examples < 1 {
		return nil, fmt.Errorf("--examples %d: want 1 or more", f.Examples)
	}
	var all []*viewed
	for i, path := range f.Models {
		if inside := filepath.Join(path, rundir.ModelFile); rundir.Exists(inside) {
			path = inside
		}
		m, err := f.read(path)
		if errors.Is(err, errSearchResults) && (len(all) > 0 || i < len(f.Models)-1) {
			fmt.Fprintf(os.Stderr, "skipping %s, %v\n", path, errSearchResults)
			continue
		}
		if err != nil {
			return nil, err
		}
		if len(all) > 0 && all[0].task.Digest != m.task.Digest {
			return nil, fmt.Errorf("%s was trained on %s and %s on %s: name models that were trained on the same data, because they share one scale", all[0].name, all[0].task.Train.Name, path, m.task.Train.Name)
		}
		all = append(all, m)
	}
	return all, nil
}

func (f *finishedFlags) read(path string) (*viewed, error) {
	if info, err := os.Stat(path); err != nil {
		return nil, err
	} else if info.IsDir() {
		return nil, fmt.Errorf("%s has no %s: want the folder of a run that has ended, or a model's file", path, rundir.ModelFile)
	}
	file := cmp.Or(f.Job, filepath.Join(filepath.Dir(path), rundir.JobFile))
	if !rundir.Exists(file) {
		return nil, fmt.Errorf("%s has no %s beside it, which says what it was trained on: name one with --job", path, rundir.JobFile)
	}
	flags := &jobflags.Flags{File: file, Saved: f.Job == ""}
	spec, err := flags.Load()
	if err != nil {
		return nil, err
	}
	if f.Job == "" {
		rundir.AnchorPaths(filepath.Dir(file), spec)
	} else {
		worker.ReadLikeModel(spec, path)
	}
	if spec.IsSearch() {
		return nil, fmt.Errorf("%s is %w: train its best job, and name that model", path, errSearchResults)
	}
	spec.Model.Adapters = job.Adapters{} // The adapters of a saved model are already merged.
	task, err := worker.NewTask(spec)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	m := &viewed{name: path, task: task}
	if m.around, err = task.LossSurface(f.Examples); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if m.params, err = m.around.Read(path); err != nil {
		return nil, fmt.Errorf("%w; the expected model is described in %s", err, file)
	}
	return m, nil
}

// LandscapeCmd is the command `landscape`, which plots the loss surface around trained models.
type LandscapeCmd struct {
	finishedFlags
	Out       string  `short:"o" help:"Plot to write; a CSV table is written beside it." default:"landscape.png" type:"path"`
	Points    int     `help:"Points along each direction." default:"51"`
	Range     float64 `help:"Distance in each direction, in units of the norm of the model's filters." default:"1"`
	Norm      string  `help:"Normalization of the directions: filter, layer or weight." default:"filter"`
	Path      bool    `help:"Choose the directions in which the run's checkpoints differ most, instead of random ones."`
	Seed      uint64  `help:"Seed of the directions." default:"1"`
	OnCluster bool    `name:"cluster" help:"Submit the points as a job to a running cluster, for slow evaluations. Its workers need the model file at the same path."`
	rundir.OutputFlags
	cli.Broker
}

// Run plots the loss surface of each model, with the same contour levels for all.
func (c *LandscapeCmd) Run(ctx context.Context) error {
	switch {
	case c.Points < 3 || c.Points > 1001:
		return fmt.Errorf("--points %d: want 3 to 1001", c.Points)
	case c.OnCluster && (c.Points > 100 || c.Path):
		return errors.New("--cluster takes random directions and up to 100 --points: leave out --path, or --cluster")
	case !(c.Range > 0 && c.Range <= 100):
		return fmt.Errorf("--range %v: want above 0, up to 100", c.Range)
	case !strings.HasSuffix(c.Out, ".png"):
		return fmt.Errorf("-o %s: want a name that ends with .png", c.Out)
	case !rundir.Exists(filepath.Dir(c.Out)):
		return fmt.Errorf("-o %s: there is no folder %s", c.Out, filepath.Dir(c.Out))
	}
	all, err := c.open()
	if err != nil {
		return err
	}
	csvFile, inputs := strings.TrimSuffix(c.Out, ".png")+".csv", []string{c.Job}
	for _, m := range all {
		inputs = append(append(inputs, m.name), rundir.InputsOf(m.task.Spec)...)
	}
	if err := c.CheckOutputs("-o", inputs, rundir.Output{Path: c.Out, Kind: rundir.KindPlot}, rundir.Output{Path: csvFile, Kind: rundir.KindSurface}); err != nil {
		return err
	}
	surfaces := make([]curves.Surface, len(all))
	for i, m := range all {
		if surfaces[i], err = c.surface(ctx, m); err != nil {
			return cmp.Or(ctx.Err(), fmt.Errorf("%s: %w", m.name, err))
		}
		s := &surfaces[i]
		s.Name = shortName(m, all)
		fmt.Printf("%s  loss %.4f; mean at distance %v: %.4f, at %v: %.4f\n", m.name, m.around.Loss(m.params), c.Range/2, ring(s, c.Range/2), c.Range, ring(s, c.Range))
	}
	if err := errors.Join(curves.Contours(c.Out, surfaces), saveSurfaces(csvFile, surfaces)); err != nil {
		return err
	}
	fmt.Fprintf(cli.Out, "picture  %s\ntable    %s\n", c.Out, csvFile)
	return nil
}

// shortName returns the shortest suffix of a model's path that distinguishes it from the other models. The model of a
// run is named after its folder.
func shortName(m *viewed, all []*viewed) string {
	end := func(m *viewed, n int) string {
		parts := strings.Split(strings.TrimSuffix(filepath.ToSlash(m.name), "/"+rundir.ModelFile), "/")
		return strings.TrimSuffix(strings.Join(parts[max(0, len(parts)-n):], "/"), ".safetensors")
	}
	n := 1
	for slices.ContainsFunc(all, func(o *viewed) bool { return end(o, n) == end(m, n) && end(o, math.MaxInt) != end(m, math.MaxInt) }) {
		n++
	}
	return end(m, n)
}

// surface measures the loss on a grid in a plane through the model's parameters.
func (c *LandscapeCmd) surface(ctx context.Context, m *viewed) (curves.Surface, error) {
	s, z := curves.Surface{}, make([]float64, c.Points*c.Points)
	plane, err := m.around.Plane(search.Plane{Points: c.Points, Range: c.Range, Norm: c.Norm, Seed: c.Seed, Examples: c.Examples}, m.params)
	if err != nil {
		return s, err
	}
	for i := range c.Points {
		s.Axis, s.Z = append(s.Axis, plane.At(i)), append(s.Z, z[i*c.Points:][:c.Points])
	}
	if s.Path, err = c.trajectory(m.name, plane); err != nil {
		return s, err
	}
	if c.OnCluster {
		return s, c.onCluster(ctx, m, plane.Plane, z)
	}
	return s, c.onCores(ctx, m, plane, z)
}

// trajectory projects the checkpoints of the model's run onto the plane p, and returns their coordinates. With --path,
// it first sets the plane's axes to the checkpoints' two principal components.
func (c *LandscapeCmd) trajectory(model string, p *worker.Plane) (places [][2]float64, err error) {
	path, err := passed(model, len(p.Centre))
	if err != nil {
		return nil, err
	}
	path = slices.DeleteFunc(path, func(x []float64) bool { return slices.Equal(x, p.Centre) })
	if c.Path {
		if len(path) < 2 {
			return nil, fmt.Errorf("%d earlier checkpoints beside the model: --path wants two or more (checkpoint.keep)", len(path))
		}
		p.First, p.Second, _ = landscape.Principal(append(slices.Clip(path), p.Centre))
		for i, l := 0, math.Sqrt(landscape.Squares(p.Centre)); i < len(p.First); i++ { // Scale the directions to the norm of the model.
			p.First[i], p.Second[i] = p.First[i]*l, p.Second[i]*l
		}
	}
	for _, x := range path {
		for i := range x {
			x[i] -= p.Centre[i]
		}
		a, b := landscape.Place(x, p.First, p.Second)
		places = append(places, [2]float64{a, b})
	}
	return append(places, [2]float64{}), nil
}

// onCores fills z with the losses at the grid points, in this process. It rounds them to float32, as --cluster does.
func (c *LandscapeCmd) onCores(ctx context.Context, m *viewed, plane *worker.Plane, z []float64) error {
	cores := c.cores(len(z))
	var g errgroup.Group
	for k := range cores {
		g.Go(func() error {
			around, err := m.around.Fork(m.task)
			for i := k; i < len(z) && err == nil; i, err = i+cores, ctx.Err() {
				if z[i] = float64(float32(around.LossAt(plane, i))); math.IsNaN(z[i]) {
					z[i] = math.Inf(1)
				}
			}
			return err
		})
	}
	return g.Wait()
}

// passed returns the training trajectory of a model: the first n parameters of each checkpoint of its run, oldest
// first. It returns nil if the model file is not in a run's folder, where nearby checkpoints would be another model's.
func passed(model string, n int) (path [][]float64, err error) {
	dir := filepath.Dir(model)
	if filepath.Base(model) != rundir.ModelFile || !rundir.Exists(filepath.Join(dir, rundir.LogFile)) {
		return nil, nil
	}
	files, err := checkpoint.Find(dir)
	if err != nil {
		return nil, err
	}
	rundir.EachCheckpoint(files, func(fs []checkpoint.File) {
		at, filled := make([]float64, n), 0
		for _, f := range fs {
			if f.Left || err != nil {
				continue
			}
			sections, lerr := f.Sections()
			if errors.Is(lerr, os.ErrNotExist) { // A running server has just replaced the file.
				continue
			}
			err = lerr
			for _, x := range sections {
				if x.Name == "params" && x.Lo < n { // Parameters from index n on belong to the loss function, not to the model.
					x.F32 = x.F32[:min(x.Hi, n)-x.Lo]
					for i, v := range x.F32 {
						at[x.Lo+i] = float64(v)
					}
					filled += len(x.F32)
				}
			}
		}
		if filled == n {
			path = append(path, at)
		}
	})
	return path, err
}

// ring returns the mean loss of the grid points whose distance from the centre is within half a grid step of r.
func ring(s *curves.Surface, r float64) float64 {
	sum, n, half := 0.0, 0, (s.Axis[1]-s.Axis[0])/2
	for j, b := range s.Axis {
		for i, a := range s.Axis {
			if math.Abs(math.Hypot(a, b)-r) <= half {
				sum += s.Z[j][i]
				n++
			}
		}
	}
	return sum / float64(n)
}

// saveSurfaces writes a line for each point, with the loss of each model.
func saveSurfaces(path string, all []curves.Surface) error {
	head := []string{"first", "second"}
	for _, s := range all {
		head = append(head, s.Name)
	}
	lines := [][]string{head}
	for j, y := range all[0].Axis {
		for i, x := range all[0].Axis {
			line := []string{strconv.FormatFloat(x, 'g', 6, 64), strconv.FormatFloat(y, 'g', 6, 64)}
			for _, s := range all {
				line = append(line, strconv.FormatFloat(s.Z[j][i], 'g', 6, 64))
			}
			lines = append(lines, line)
		}
	}
	return rundir.SaveTable(path, lines)
}
