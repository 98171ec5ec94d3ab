package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"
	"time"

	"tributary/cmd/internal/commands/bench/stats"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/rundir"
	"tributary/job"
)

// benchFailoverCmd measures how long jobs pause when servers fail or leave, and what backups and the second copy of
// checkpoints cost.
type benchFailoverCmd struct {
	Measures []string `help:"What to measure. With one replica: restart, replace, drain, copies. With two, against replicas=1: kill, coordinator, repair, tcp, builtin. On request: release (steps/s against --against) and plot." enum:"restart,replace,drain,copies,kill,coordinator,repair,tcp,builtin,release,plot" default:"restart,replace,drain,copies,kill,coordinator,repair,tcp,builtin"`
	Runs     int      `help:"Number of runs per measurement. The baselines of kill and coordinator, which wait for timeouts.replace, get a fifth of them." default:"20"`
	Params   float64  `help:"Millions of parameters, for drain, copies, repair, tcp and release." default:"10"`
	Against  string   `help:"Another build of ps, for restart and release." type:"existingfile" placeholder:"PROGRAM"`
	Out      string   `help:"Folder for the plot, failover.svg." type:"existingdir" default:"."`
	rundir.OutputFlags
}

const (
	// benchReplace is the job's timeouts.replace in the measurement "replace".
	benchReplace = 3 * time.Second
	// withBackups is the setting that gives a job backups.
	withBackups = "replicas=2"
)

// outcome holds one value for each run of a measurement. ratios holds each value divided by the baseline, if any.
type outcome struct{ values, baseline, ratios []float64 }

// sampler performs all runs of one measurement.
type sampler func(context.Context) (outcome, error)

// failoverRow is a line of the result table. The flag --measures selects rows by the field measure.
type failoverRow struct {
	measure, title string
	run            sampler
}

func (c *benchFailoverCmd) rows() []failoverRow {
	mlp := func(hidden string, more ...string) []string {
		return append([]string{"workers=2", "ranks=2", "batch=4", "eval.every=0", "checkpoint.every=100", "model={kind: mlp, hidden: " + hidden + "}"}, more...)
	}
	const small = "[64]"
	large := fmt.Sprintf("[%[1]d, %[1]d]", int(math.Sqrt(c.Params*1e6))+1)
	kill := func(coordinator bool) sampler {
		victim := func(int) bool { return coordinator }
		return againstMedian(pauses("", c.Runs, victim, (*testbed).failOver, mlp(small, withBackups)),
			pauses("", (c.Runs+4)/5, victim, (*testbed).rollBack, mlp(small)))
	}
	drain := pauses("", c.Runs, alternate, (*testbed).drain, mlp(large))
	rows := []failoverRow{
		{"restart", "server killed and started at once, s to the next step", pauses("", c.Runs, alternate, (*testbed).restart, mlp(small))},
		{"replace", "server killed for good, s beyond timeouts.replace", pauses("", c.Runs, alternate, (*testbed).replace, mlp(small, fmt.Sprint("timeouts.replace=", benchReplace)))},
		{"drain", "server drained, s between two steps at most", drain},
		{"copies", "steps/s with two copies of checkpoints, of those with one", c.copies},
		{"kill", "backups: server killed, s to the next new step", kill(false)},
		{"coordinator", "backups: the coordinator's server killed, s to the next new step", kill(true)},
		{"repair", "backups: pause of a repair, s, against a drain", againstMedian(pauses("", c.Runs, alternate, (*testbed).repair, mlp(large, withBackups)), drain)},
		{"tcp", "backups: steps/s over TCP, 2 workers", c.interleaved(c.overTCP(2, 2), c.overTCP(2, 0))},
		{"tcp", "backups: steps/s over TCP, 8 workers", c.interleaved(c.overTCP(8, 2), c.overTCP(8, 0))},
		{"builtin", "backups: steps/s of the built-in job", c.interleaved(builtIn("", withBackups), builtIn(""))},
		{"release", "no backups: steps/s over TCP, 2 workers, against the other build", c.interleaved(c.benchStepOf(""), c.benchStepOf(c.Against))},
		{"release", "no backups: steps/s of the built-in job, against the other build", c.interleaved(builtIn(""), builtIn(c.Against))},
	}
	if c.Against != "" {
		rows = slices.Insert(rows, 1, failoverRow{"restart", "the same with " + c.Against, pauses(c.Against, c.Runs, alternate, (*testbed).restart, mlp(small))})
	}
	return slices.DeleteFunc(rows, func(r failoverRow) bool { return !slices.Contains(c.Measures, r.measure) })
}

// Run prints the median and the range of each measure, and of its ratio to the baseline.
func (c *benchFailoverCmd) Run(ctx context.Context) error {
	if c.Runs < 1 || c.Params <= 0 {
		return errors.New("--runs and --params must be above 0")
	}
	if slices.Contains(c.Measures, "release") && c.Against == "" {
		return errors.New("the measure release compares with another build of ps: name it with --against")
	}
	plot := rundir.Output{Path: filepath.Join(c.Out, "failover.svg"), Kind: rundir.KindChart}
	if err := c.CheckOutputs("--out", nil, plot); err != nil && slices.Contains(c.Measures, "plot") {
		return err
	}
	w := tabwriter.NewWriter(cli.Out, 0, 8, 2, ' ', 0)
	for i, r := range c.rows() {
		if i == 0 {
			fmt.Fprintln(w, "MEASURE\tMEDIAN\tLEAST\tMOST\tBASELINE\tRATIO")
		}
		fmt.Fprintf(os.Stderr, "%s: %d runs\n", r.title, c.Runs)
		s, err := r.run(ctx)
		if err != nil {
			return errors.Join(fmt.Errorf("%s: %w", r.measure, err), w.Flush())
		}
		fmt.Fprintf(w, "%s\t%.2f\t%.2f\t%.2f\t%s\t%s\n", r.title, stats.Median(s.values), slices.Min(s.values), slices.Max(s.values), medianAndRange(s.baseline), medianAndRange(s.ratios))
	}
	if err := w.Flush(); err != nil || !slices.Contains(c.Measures, "plot") {
		return err
	}
	return plotFailover(ctx, c.Out)
}

func medianAndRange(x []float64) string {
	if len(x) == 0 {
		return "–"
	}
	return fmt.Sprintf("%.2f (%.2f–%.2f)", stats.Median(x), slices.Min(x), slices.Max(x))
}

// alternate, when passed to [pauses], picks the coordinator's server as the one to kill or drain in every second run.
func alternate(run int) bool { return run%2 == 0 }

// pauses returns a sampler that starts one job with the KEY=VALUE settings in sets, and measures how long the job
// pauses in each run. The argument do kills or drains a server and returns that pause. The argument coordinator says
// whether the run picks the coordinator's server.
func pauses(program string, runs int, coordinator func(run int) bool, do func(*testbed, string) (time.Duration, error), sets []string) sampler {
	return func(ctx context.Context) (s outcome, err error) {
		err = withTestbed(ctx, program, sets, func(b *testbed) error {
			for run := range runs {
				victim, err := b.victim(coordinator(run))
				if err != nil {
					return err
				}
				took, err := do(b, victim)
				if err != nil {
					return err
				}
				s.values = append(s.values, took.Seconds())
			}
			return nil
		})
		return s, err
	}
}

// againstMedian returns a sampler that divides each value of measure by the median of baseline.
func againstMedian(measure, baseline sampler) sampler {
	return func(ctx context.Context) (outcome, error) {
		s, err := measure(ctx)
		if err != nil {
			return s, err
		}
		base, err := baseline(ctx)
		if err != nil {
			return s, fmt.Errorf("baseline: %w", err)
		}
		s.baseline = base.values
		for _, x := range s.values {
			s.ratios = append(s.ratios, x/stats.Median(base.values))
		}
		return s, nil
	}
}

// throughput runs a job and returns its steps per second.
type throughput func(context.Context) (float64, error)

// interleaved returns a sampler that runs measure and baseline in turn, and records the ratio of each pair of runs.
func (c *benchFailoverCmd) interleaved(measure, baseline throughput) sampler {
	return func(ctx context.Context) (s outcome, err error) {
		for range c.Runs {
			x, err := measure(ctx)
			if err != nil {
				return s, err
			}
			base, err := baseline(ctx)
			if err != nil {
				return s, fmt.Errorf("baseline: %w", err)
			}
			s.values, s.baseline, s.ratios = append(s.values, x), append(s.baseline, base), append(s.ratios, x/base)
		}
		return s, nil
	}
}

// overTCP measures the steps per second of a job with synthetic gradients, on two servers and over TCP.
func (c *benchFailoverCmd) overTCP(workers, replicas int) throughput {
	return func(ctx context.Context) (float64, error) {
		step := &benchStepCmd{Servers: 2, Seconds: 8, least: 16, leave: true, change: func(s *job.Spec) { s.Replicas = replicas }}
		r, err := step.once(ctx, int(c.Params*1e6), workers, "tcp")
		return r.StepsPerSec, err
	}
}

// benchStepOf measures steps per second over TCP with `bench step` of the executable program ("" means this one).
// Builds with different protocol versions cannot share a job, so each build runs its own benchmark.
func (c *benchFailoverCmd) benchStepOf(program string) throughput {
	return func(ctx context.Context) (float64, error) {
		cmd, err := (&procs{ctx: ctx, program: program}).command("bench", "step", "--direct=tcp", "--servers=2", "--workers=2", "--runs=1", "--seconds=8", fmt.Sprint("--params=", c.Params), "--json")
		if err != nil {
			return 0, err
		}
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		if err != nil {
			return 0, fmt.Errorf("%s bench step: %w", cmd.Path, err)
		}
		var step benchmark // The first line of the output has the time of a step.
		if err := json.NewDecoder(bytes.NewReader(out)).Decode(&step); err != nil || step.Unit != "ms" {
			return 0, fmt.Errorf("%s bench step printed no step time: %.200q", cmd.Path, out)
		}
		return 1e3 / step.Value, nil
	}
}

// builtIn measures the job of `tributary up` on a cluster of processes, for three seconds after one second of warm-up.
func builtIn(program string, sets ...string) throughput {
	return func(ctx context.Context) (speed float64, err error) {
		err = withTestbed(ctx, program, sets, func(b *testbed) error {
			if err := b.runFor(time.Second); err != nil {
				return err
			}
			step, began := b.last.Step, time.Now()
			err := b.runFor(3 * time.Second)
			speed = float64(b.last.Step-step) / time.Since(began).Seconds()
			return err
		})
		return speed, err
	}
}

// copies measures what a second copy of each checkpoint costs: the throughput of two servers with it, divided by the
// throughput without it (--one-machine). Runs are interleaved, and write a checkpoint every 100 steps.
func (c *benchFailoverCmd) copies(ctx context.Context) (outcome, error) {
	with := func(args ...string) throughput {
		return func(ctx context.Context) (float64, error) {
			r, err := (&benchStepCmd{Servers: 2, Seconds: 1, every: 100, least: 390, leave: true, serve: args}).once(ctx, int(c.Params*1e6), 2, "shared")
			return r.StepsPerSec, err
		}
	}
	s, err := c.interleaved(with(), with("--one-machine"))(ctx)
	return outcome{values: s.ratios}, err
}
