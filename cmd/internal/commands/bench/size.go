package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"tributary/job"
)

// benchSizeCmd measures the peak memory of real processes for an AdamW job with checkpoints.
type benchSizeCmd struct {
	Params   []float64 `help:"Sizes of the model in millions of parameters; later ones are compared with the first." default:"124"`
	Cases    []string  `help:"What to run: under --capacity, without a limit (plenty), with clip.norm and 8 ranks (clip), or with a killed server and resharding (recover)." enum:"capacity,plenty,clip,recover" default:"capacity,plenty,clip,recover"`
	Capacity float64   `help:"The server's --capacity in bytes per parameter, or what the job needs if that is more." default:"22"`
	Direct   string    `help:"Transport of the worker." enum:"shared,tcp" default:"shared"`
	JSON     bool      `name:"json" help:"Print a JSON line for each measure instead of a table: name, value, unit, baseline, ratio."`
}

// The job runs for sizeSteps steps. A checkpoint is due every sizeEvery steps, faster than a disk can write them.
const sizeSteps, sizeEvery = 6, 2

// Run prints the measures of each size and case.
func (c *benchSizeCmd) Run(ctx context.Context) error {
	if peakOf(os.Getpid()) == 0 {
		return errors.New("bench size reads the peak memory of processes from /proc, so it needs Linux")
	}
	var all, first []benchmark
	for _, millions := range c.Params {
		if millions*1e6 < 1 {
			return fmt.Errorf("--params %v: want a size above 0", millions)
		}
		rows, err := c.size(ctx, int(millions*1e6))
		if err != nil {
			return fmt.Errorf("%v M parameters: %w", millions, err)
		}
		if first == nil {
			first = slices.Clone(rows)
		} else if len(rows) > 0 && slices.Contains(c.Cases, "capacity") {
			for i := range 2 { // The first two rows are the server's memory and the step time in the case "capacity".
				rows = append(rows, benchmark{Name: fmt.Sprintf("%s, against %v M", rows[i].Name, c.Params[0]), Value: rows[i].Value / first[i].Value, Unit: "times"})
			}
		}
		for _, b := range rows {
			b.Name = fmt.Sprintf("%v M, %s", millions, b.Name)
			all = append(all, b)
		}
	}
	if c.JSON {
		return printMeasures(os.Stdout, all)
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "measure\tvalue\tunit\ttributary explain\testimate/measured")
	for _, b := range all {
		if fmt.Fprintf(w, "%s\t%.2f\t%s", b.Name, b.Value, b.Unit); b.Baseline > 0 {
			fmt.Fprintf(w, "\t%.2f\t%.2f\n", b.Baseline, b.Ratio)
		} else {
			fmt.Fprintln(w, "\t\t")
		}
	}
	return w.Flush()
}

// size runs the chosen cases for one model size. Every case except "clip" must produce the same final model.
func (c *benchSizeCmd) size(ctx context.Context, params int) (all []benchmark, err error) {
	digest := ""
	for _, name := range []string{"capacity", "plenty", "clip", "recover"} {
		if !slices.Contains(c.Cases, name) {
			continue
		}
		fmt.Fprintf(os.Stderr, "%.0f M parameters, case %s\n", float64(params)/1e6, name)
		rows, got, err := c.run(ctx, name, params)
		switch {
		case err != nil:
			return nil, fmt.Errorf("case %s: %w", name, err)
		case name == "clip":
		case digest == "":
			digest = got
		case got != digest:
			return nil, fmt.Errorf("case %s ends with the digest %s, an earlier case with %s", name, got, digest)
		default:
			rows = append(rows, benchmark{Name: "same digest as the first case", Value: 1, Unit: "yes"})
		}
		for _, b := range rows {
			b.Name = name + ": " + b.Name
			all = append(all, b)
		}
	}
	return all, nil
}

// run runs one case on a new cluster, and returns its measures and the digest of the exported model.
func (c *benchSizeCmd) run(ctx context.Context, name string, params int) (rows []benchmark, digest string, err error) {
	spec := (&benchStepCmd{Servers: 1, every: sizeEvery}).spec(params, 1, "")
	spec.Steps, spec.Checkpoint.Keep, spec.MemoryBudget = sizeSteps, 1, job.Bytes(max(2<<30, 5*int64(params)))
	// If the server is killed before it records that a worker has left, the job waits for that worker until this
	// timeout. A short timeout keeps the benchmark from stalling.
	spec.Timeouts.Worker = job.Duration(10 * time.Second)
	if name == "clip" {
		spec.Ranks, spec.Optimizer.Clip.Norm = 8, 1
	}
	capacity := int64(c.Capacity * float64(params))
	if name == "plenty" {
		capacity = 0
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()
	x, err := startSized(ctx, spec, capacity, c.Direct)
	defer x.end()
	if err != nil {
		return nil, "", err
	}
	if name == "recover" {
		rows, err = x.recoverAndReshard()
	} else {
		rows, err = x.train()
	}
	if err != nil {
		return nil, "", err
	}
	peak, digest, err := x.export()
	return append(rows, benchmark{Name: "peak of tributary model", Value: float64(peak) / x.modelBytes(), Unit: "of the model's size"}), digest, err
}
