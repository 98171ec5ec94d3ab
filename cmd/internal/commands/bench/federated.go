package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"tributary/cmd/internal/commands/bench/kernelbench"
	"tributary/cmd/internal/commands/bench/stats"
	"tributary/cmd/internal/local/proc"
	"tributary/internal/builtin/dataset"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/worker"
)

// benchFederatedCmd measures simulated federated rounds. It compares their speed with [bareRounds], compares all cores
// with one core, and shows how memory grows with the number of clients and of rounds.
type benchFederatedCmd struct {
	Data string `help:"Images to train on; random ones have the size of MNIST." enum:"mnist,fashion-mnist,random" default:"mnist"`
	Path string `help:"Folder with the images (default: the standard data folders)." placeholder:"FOLDER"`
	Runs int    `help:"Number of runs per configuration; medians are reported." default:"5"`
	JSON bool   `name:"json" help:"Print a JSON line for each measure instead of a table: name, value, unit, baseline, ratio."`
	Job  string `hidden:"" help:"Run this job once, and print its peak memory."`
}

// These are the job files of the benchmark. smallFederated is the job used in published comparisons.
const (
	smallFederated = `
model: {kind: softmax}
eval: {every: 10}
federated: {clients: 1000, rounds: 100, fraction_train: 0.01, partition: {kind: classes}, local: {lr: 0.03}}
`
	largeFederated = `
model: {kind: mlp, hidden: [128]}
eval: {every: 0}
federated: {clients: 10000, rounds: 100, fraction_train: 0.01, local: {lr: 0.03}}
`
	// longFederated is a template for the jobs that measure memory. Each round trains ten clients, however many exist,
	// and FedDyn keeps state for each client. To save time, each client trains on only a tenth of its examples.
	longFederated = `
model: {kind: mlp, hidden: [128]}
eval: {every: 0}
strategy: FedDyn
federated: {clients: %d, rounds: %d, fraction_train: %g, holdout: 0.9, local: {lr: 0.03}}
`
)

// Run prints the table.
func (c *benchFederatedCmd) Run(ctx context.Context) error {
	if c.Job != "" {
		return c.once(ctx)
	}
	small, err := c.task(smallFederated)
	if errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintf(os.Stderr, "%s was not found (make data fetches MNIST): using random images of the same size, so the accuracies mean nothing\n", c.Data)
		c.Data, c.Path = "random", ""
		small, err = c.task(smallFederated)
	}
	if err != nil {
		return err
	}
	all, err := c.speed(ctx, small)
	if err != nil {
		return err
	}
	memory, err := c.memory(ctx)
	if err != nil {
		return err
	}
	fold, err := kernelbench.Fold(10, 1<<20, max(1, c.Runs))
	if err != nil {
		return err
	}
	all = append(append(all, memory...), benchmark{Name: "reading a contribution and a sum over combining it", Value: fold.Median, Unit: "1", Least: fold.Min, Most: fold.Max, Turns: max(1, c.Runs)})
	if c.JSON {
		return printMeasures(os.Stdout, all)
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintf(w, "%s, %d cores\tvalue\tunit\n", c.Data, runtime.GOMAXPROCS(0))
	for _, m := range all {
		fmt.Fprintf(w, "%s\t%.3g\t%s\n", m.Name, m.Value, m.Unit)
	}
	return w.Flush()
}

// speed times the small job on all cores, on one core and with [bareRounds], and the large job on all cores and on one
// core. The runs are interleaved.
func (c *benchFederatedCmd) speed(ctx context.Context, small *worker.Task) ([]benchmark, error) {
	spec, err := c.spec(largeFederated)
	if err != nil {
		return nil, err
	}
	large, err := worker.TaskOn(spec, small.Set)
	if err != nil {
		return nil, err
	}
	cores, best := runtime.GOMAXPROCS(0), 0.0
	rounds := func(task *worker.Task, cores int) (seconds, work float64, err error) {
		return timed(func() error {
			_, _, err := federated.Run(ctx, task, federated.Options{Cores: cores}, func(r *watch.Round) error { best = max(best, r.Accuracy); return nil })
			return err
		})
	}
	var all, one, bare, over, many, single, gain []float64
	for range max(1, c.Runs) {
		a, _, err := rounds(small, cores)
		if err != nil {
			return nil, err
		}
		_, b, err := rounds(small, 1)
		if err != nil {
			return nil, err
		}
		_, loop, err := timed(func() error {
			if right, err := bareRounds(small, 1); err != nil || right < small.Test.N/2 {
				return fmt.Errorf("the bare loop learned nothing: %d of %d are right, %w", right, small.Test.N, err)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		all, one, bare, over = append(all, a), append(one, b), append(bare, loop), append(over, b/loop)
	}
	accuracy := best
	for range max(1, c.Runs/2) {
		a, _, err := rounds(large, cores)
		if err != nil {
			return nil, err
		}
		b, _, err := rounds(large, 1)
		if err != nil {
			return nil, err
		}
		many, single, gain = append(many, a), append(single, b), append(gain, b/a)
	}
	clients := float64(spec.Federated.Trained()) * float64(spec.Federated.Rounds)
	return []benchmark{
		{Name: "softmax, 1,000 clients, 10 in each of 100 rounds", Value: stats.Median(all), Unit: "s"},
		{Name: "best accuracy", Value: accuracy, Unit: "1"},
		{Name: "processor time of the same on one core", Value: stats.Median(one), Unit: "s", Baseline: stats.Median(bare), Ratio: 1 / stats.Median(over)},
		{Name: "that over a bare loop", Value: stats.Median(over), Unit: "1"},
		{Name: "MLP of 101,770 parameters, 10,000 clients, 100 in each of 100 rounds", Value: clients / stats.Median(many), Unit: "clients/s", Baseline: clients / stats.Median(single), Ratio: stats.Median(gain)},
		{Name: fmt.Sprintf("%d cores over one", cores), Value: stats.Median(gain), Unit: "1"},
	}, nil
}

// timed returns the wall-clock time and the CPU time of f, in seconds. On a busy machine only the CPU time shows what a
// single thread costs.
func timed(f func() error) (seconds, work float64, err error) {
	begin, had := time.Now(), proc.CPUTime()
	err = f()
	seconds, work = time.Since(begin).Seconds(), (proc.CPUTime() - had).Seconds()
	if work == 0 {
		work = seconds
	}
	return seconds, work, err
}

// memory measures the peak memory of several jobs. Each job gets its own process, because the peak is per process.
func (c *benchFederatedCmd) memory(ctx context.Context) ([]benchmark, error) {
	long := func(clients, rounds int) string {
		return fmt.Sprintf(longFederated, clients, rounds, 10/float64(clients))
	}
	var peaks []float64
	for _, text := range []string{largeFederated, long(100, 20), long(10_000, 20), long(100, 200)} {
		peak, err := c.apart(ctx, text)
		if err != nil {
			return nil, err
		}
		peaks = append(peaks, peak)
	}
	large, few, many, later := peaks[0], peaks[1], peaks[2], peaks[3]
	if few == 0 {
		fmt.Fprintln(os.Stderr, "peak memory can only be measured on Linux")
		return nil, nil
	}
	return []benchmark{
		{Name: "peak memory of the MLP, with its data", Value: large, Unit: "MB"},
		{Name: "peak memory, 10,000 clients over 100", Value: many / few, Unit: "1", Baseline: few},
		{Name: "peak memory, 200 rounds over 20", Value: later / few, Unit: "1", Baseline: few},
	}, nil
}

// apart runs a job in a separate process and returns its peak memory in MB, or 0 if that is unknown.
func (c *benchFederatedCmd) apart(ctx context.Context, text string) (peak float64, err error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	cmd := exec.CommandContext(ctx, self, "bench", "federated", "--data", c.Data, "--path", c.Path, "--job", text)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &peak)
	}
	if err != nil {
		return 0, fmt.Errorf("run a job in a separate process: %w", err)
	}
	return peak, nil
}

func (c *benchFederatedCmd) once(ctx context.Context) error {
	task, err := c.task(c.Job)
	if err != nil {
		return err
	}
	runtime.GC()
	_ = os.WriteFile("/proc/self/clear_refs", []byte("5"), 0) // On Linux, this resets the recorded peak memory.
	if _, _, err := federated.Run(ctx, task, federated.Options{Cores: runtime.GOMAXPROCS(0)}, func(*watch.Round) error { return nil }); err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(peakMemory())
}

func (c *benchFederatedCmd) spec(text string) (*job.Spec, error) {
	s, err := jobfile.Parse([]byte(text))
	if err != nil {
		return nil, err
	}
	s.Data = job.Data{Name: c.Data, Path: c.Path}
	return s, nil
}

func (c *benchFederatedCmd) task(text string) (*worker.Task, error) {
	s, err := c.spec(text)
	if err != nil {
		return nil, err
	}
	if c.Data != "random" {
		return worker.NewTask(s)
	}
	s.Data.Name = "none"
	return worker.TaskOn(s, randomImages())
}

// randomImages returns a data set with the size of MNIST, whose classes are about as easy to separate.
func randomImages() *dataset.Set {
	r := rand.New(rand.NewPCG(1, 2))
	const side, classes = 28, 10
	var shapes [classes][side * side]float32
	for c := range shapes {
		for i := range shapes[c] {
			shapes[c][i] = r.Float32() / 2
		}
	}
	of := func(n int) *dataset.Examples {
		d := &dataset.Examples{Name: "random", X: make([]float32, n*side*side), Y: make([]int32, n), N: n, Dim: side * side, Classes: classes,
			Height: side, Width: side}
		for i := range d.Y {
			class := r.IntN(classes)
			d.Y[i] = int32(class)
			for j, x := range shapes[class] {
				d.X[i*d.Dim+j] = x + r.Float32()/2
			}
		}
		return d
	}
	return &dataset.Set{Train: of(60_000), Test: of(10_000), Digest: "random"}
}

// peakMemory returns this process's peak resident memory in MB on Linux, and 0 on other systems.
func peakMemory() float64 {
	b, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(b), "VmHWM:")
	line, _, _ := strings.Cut(rest, "\n")
	kB, _ := strconv.ParseFloat(strings.TrimSuffix(strings.TrimSpace(line), " kB"), 64)
	return kB / 1e3
}
