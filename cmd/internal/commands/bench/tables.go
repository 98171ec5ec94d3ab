package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"tributary/job"
	"tributary/layout"
)

// benchTablesCmd measures the speed and memory of an embedding table, and compares each figure with a baseline.
type benchTablesCmd struct {
	Cases   []string `help:"What to measure: updates on one thread against a Go map (map), steps against a dense tensor (dense), the memory of a worker and a server (memory), and steps with a large table against a small one (growth)." enum:"map,dense,memory,growth" default:"map,dense,memory,growth"`
	Scale   float64  `help:"Factor on all numbers of rows. At 1, the largest table takes 5 GB." default:"1"`
	Runs    int      `help:"Number of interleaved runs of each speed; the median ratio is reported." default:"3"`
	Seconds float64  `help:"Duration of a run, in seconds." default:"2"`
	JSON    bool     `name:"json" help:"Print a JSON line for each measure instead of a table: name, value, unit, baseline, ratio."`
}

// Every step has 1,024 examples with 26 ids each, drawn uniformly from the table's rows. Adagrad updates the rows.
const (
	tableName     = "ids"
	tableDim      = 16
	tableBatch    = 1024 * 26
	tableRowBytes = 2 * 4 * tableDim // weights and optimizer state
)

// Run prints the measures of the chosen cases.
func (c *benchTablesCmd) Run(ctx context.Context) error {
	if !(c.Scale > 0 && c.Scale <= 100) || c.Runs < 1 || !(c.Seconds > 0) {
		return errors.New("--runs and --seconds must be above 0, and --scale above 0 and at most 100")
	}
	var all []benchmark
	for _, name := range c.Cases {
		measure := map[string]func(context.Context) ([]benchmark, error){"map": c.againstMap, "dense": c.againstDense, "memory": c.memory, "growth": c.growth}[name]
		rows, err := measure(ctx)
		if err != nil {
			return fmt.Errorf("case %s: %w", name, err)
		}
		all = append(all, rows...)
	}
	if c.JSON {
		return printMeasures(os.Stdout, all)
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "measure\tvalue\tbaseline\tunit\tvalue/baseline")
	for _, b := range all {
		fmt.Fprintf(w, "%s\t%.1f\t%.1f\t%s\t%.2f\n", b.Name, b.Value, b.Baseline, b.Unit, b.Value/b.Baseline)
	}
	return w.Flush()
}

func (c *benchTablesCmd) rows(n float64) int { return max(1, int(n*c.Scale)) }

func (c *benchTablesCmd) duration() time.Duration {
	return time.Duration(c.Seconds * float64(time.Second))
}

// interleave calls speed and baseline alternately, c.Runs times each. It reports the run with the median ratio.
func (c *benchTablesCmd) interleave(name, unit string, speed, baseline func() (float64, error)) ([]benchmark, error) {
	var turns []benchmark
	var ratios []float64
	for run := range c.Runs {
		fmt.Fprintf(os.Stderr, "%s: run %d of %d\n", name, run+1, c.Runs)
		value, err := speed()
		if err != nil {
			return nil, err
		}
		base, err := baseline()
		if err != nil {
			return nil, err
		}
		turns, ratios = append(turns, benchmark{Name: name, Value: value, Unit: unit, Baseline: base, Ratio: value / base}), append(ratios, value/base)
	}
	b := turns[slices.Index(ratios, slices.Sorted(slices.Values(ratios))[len(ratios)/2])]
	b.Least, b.Most, b.Turns = slices.Min(ratios), slices.Max(ratios), c.Runs
	return []benchmark{b}, nil
}

func (c *benchTablesCmd) againstDense(ctx context.Context) ([]benchmark, error) {
	rows := c.rows(1e6)
	return c.compareSteps(ctx, fmt.Sprintf("steps with %d rows, against a dense tensor", rows), tableJob{rows: rows}, tableJob{rows: rows, dense: true})
}

func (c *benchTablesCmd) growth(ctx context.Context) ([]benchmark, error) {
	large, small := c.rows(3e7), c.rows(1e5)
	return c.compareSteps(ctx, fmt.Sprintf("steps with %d rows, against %d", large, small), tableJob{rows: large}, tableJob{rows: small})
}

// compareSteps compares the steps per second of two jobs. Each job has its own cluster, and they run alternately.
func (c *benchTablesCmd) compareSteps(ctx context.Context, name string, measured, baseline tableJob) ([]benchmark, error) {
	var speeds []func() (float64, error)
	for _, j := range []tableJob{measured, baseline} {
		x, err := j.start(ctx)
		defer x.end()
		if err != nil {
			return nil, err
		}
		speeds = append(speeds, func() (float64, error) {
			m, err := j.work(x, "--duration", c.duration().String())
			return float64(m.Steps) / m.Wall.Seconds(), err
		})
	}
	return c.interleave(name, "steps/s", speeds[0], speeds[1])
}

// memory compares the peak resident memory of a worker and a server for a large table and a small one.
func (c *benchTablesCmd) memory(ctx context.Context) ([]benchmark, error) {
	if peakOf(os.Getpid()) == 0 {
		return nil, errors.New("it reads the peak memory of processes from /proc, so it needs Linux")
	}
	large, small := c.rows(1e7), c.rows(1e4)
	workerPeak, serverPeak, err := c.peaks(ctx, tableJob{rows: large})
	if err != nil {
		return nil, err
	}
	workerBase, _, err := c.peaks(ctx, tableJob{rows: small})
	if err != nil {
		return nil, err
	}
	megabytes := func(name string, value, baseline int64) benchmark {
		return benchmark{Name: name, Value: float64(value) / 1e6, Unit: "MB", Baseline: float64(baseline) / 1e6, Ratio: float64(baseline) / float64(value)}
	}
	return []benchmark{
		megabytes(fmt.Sprintf("peak of the worker with %d rows, against %d", large, small), workerPeak, workerBase),
		megabytes(fmt.Sprintf("peak of the server with %d rows, against their weights and optimizer state", large), serverPeak, int64(large)*tableRowBytes),
	}, nil
}

func (c *benchTablesCmd) peaks(ctx context.Context, j tableJob) (workerPeak, serverPeak int64, err error) {
	x, err := j.start(ctx)
	defer x.end()
	if err != nil {
		return 0, 0, err
	}
	m, err := j.work(x, "--duration", c.duration().String())
	return m.Peak, peakOf(x.server.Process.Pid), err
}

// tableJob describes a job with one worker. The model is an embedding table or, if dense is set, a dense tensor with
// the same rows. The job takes no checkpoints and never ends.
type tableJob struct {
	rows  int
	dense bool
}

// start starts a cluster for the job and creates all rows. Call end on the returned cluster, even after an error.
func (j tableJob) start(ctx context.Context) (*sized, error) {
	s := job.Default()
	s.Name, s.Model, s.Data = "bench", job.Model{Kind: "tensors"}, job.Data{Name: "none"}
	s.Workers, s.Servers, s.Steps, s.Checkpoint.Every, s.Eval.Every = 1, 1, 1<<40, 0, 0
	s.Optimizer.Rule, s.Timeouts.Worker = "adagrad", job.Duration(time.Minute)
	embedding := job.Embedding{Dim: tableDim}.WithDefaults()
	if j.dense {
		s.Model.Tensors = []layout.Tensor{{Name: tableName, Shape: []int{j.rows, tableDim}, Init: embedding.Init}}
	} else {
		s.Embeddings, s.EmbeddingMemory = map[string]job.Embedding{tableName: embedding}, job.Bytes(j.rows*tableRowBytes*3/2+1<<20)
	}
	x, err := startSized(ctx, s, 0, "tcp")
	if err == nil && !j.dense {
		fmt.Fprintf(os.Stderr, "creating %d rows\n", j.rows)
		_, err = j.work(x, "--fill")
	}
	return x, err
}

// work runs a worker process with the given flags, and returns its times and its peak memory.
func (j tableJob) work(x *sized, flags ...string) (m tableWork, err error) {
	out, _, err := x.output(append([]string{"bench", "table-worker", "--job", x.rec.Name, fmt.Sprint("--rows=", j.rows), "--direct", x.direct, "--log-level", "warn"}, flags...)...)
	if err == nil {
		err = json.Unmarshal(out, &m)
	}
	return m, err
}
