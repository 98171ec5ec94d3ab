package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"
	"time"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/curves"
)

// benchScaleCmd measures how throughput, latency and memory scale with the number of workers and parameters, and what
// happens when shards are slow. It can also draw plots of them.
type benchScaleCmd struct {
	Workers []int     `help:"Worker counts to measure; each worker has its own connections." default:"1,10,50,200,1000"`
	Small   float64   `help:"Model size for the --workers series, in millions of parameters." default:"0.01"`
	Params  []float64 `help:"Sizes of the model in millions of parameters." default:"1,5,25"`
	Pushers int       `help:"Number of workers for the --params series." default:"2"`
	Servers int       `help:"Parameter servers." default:"3"`
	Direct  string    `help:"Transport for tensors: shared memory, TCP, or through the broker (off)." enum:"shared,tcp,off" default:"tcp"`
	Half    bool      `help:"Send gradients as bfloat16."`
	Slow    int       `help:"Slowdown factor for the test with slow shards; 0 skips that test." default:"100"`
	Seconds float64   `help:"Approximate duration of a run, in seconds." default:"4"`
	Out     string    `help:"Folder for plots (default: no plots)." type:"path" placeholder:"DIR"`
	rundir.OutputFlags
}

// crowd is the number of workers that share a process. With one process each, a thousand workers would need more memory
// than the servers under test.
const crowd = 250

// scaled holds the results of one run.
type scaled struct {
	stepResult
	memory []sample // summed over all servers
}

// Run prints one table by number of workers and one by model size. It then compares slowed shards with normal ones.
func (c *benchScaleCmd) Run(ctx context.Context) error {
	if c.Servers < 1 || c.Seconds <= 0 {
		return errors.New("--servers and --seconds must be above 0")
	}
	for _, what := range []string{"workers", "parameters", "slow"} {
		plot := rundir.Output{Path: filepath.Join(c.Out, "scaling-"+what+".svg"), Kind: rundir.KindChart}
		if err := c.CheckOutputs("--out", nil, plot); c.Out != "" && err != nil {
			return err
		}
	}
	one := func(params float64, workers, slow int) (scaled, error) {
		fmt.Fprintf(os.Stderr, "%.4g M parameters, %d workers, %d servers\n", params, workers, c.Servers)
		m := procWatch{of: resident}
		way := c.Direct
		if c.Half {
			way += " bf16"
		}
		b := benchStepCmd{Servers: c.Servers, Seconds: c.Seconds, crowd: crowd, slow: slow, least: 10, leave: true, few: params == c.Small, look: m.begin}
		r, err := b.once(ctx, int(params*1e6), workers, way)
		return scaled{r, m.end()}, err
	}
	var byWorkers, byParams []scaled
	for _, n := range c.Workers {
		r, err := one(c.Small, n, 1)
		if err != nil {
			return fmt.Errorf("%d workers: %w", n, err)
		}
		byWorkers = append(byWorkers, r)
	}
	for _, millions := range c.Params {
		r, err := one(millions, c.Pushers, 1)
		if err != nil {
			return fmt.Errorf("%v M parameters: %w", millions, err)
		}
		byParams = append(byParams, r)
	}
	if err := errors.Join(printScaled(byWorkers), printScaled(byParams)); err != nil {
		return err
	}
	pictures := map[string][]scaled{"workers": byWorkers, "parameters": byParams}
	for name, rs := range pictures {
		if err := c.draw(name, rs); err != nil {
			return err
		}
	}
	if c.Slow < 2 {
		return nil
	}
	const params, workers = 10, 4
	fast, err := one(params, workers, 1)
	if err != nil {
		return err
	}
	slow, err := one(params, workers, c.Slow)
	if err != nil {
		return fmt.Errorf("shards %d times as slow: %w", c.Slow, err)
	}
	fmt.Printf("shards %d times as slow: %.1f ms per step, %d MB of servers at most, tensors sent over needed %.3f; as they are: %.1f ms, %d MB, %.3f\n",
		c.Slow, slow.Step, peak(slow.memory), slow.Extra, fast.Step, peak(fast.memory), fast.Extra)
	return c.drawSlow(fast, slow)
}

func printScaled(rs []scaled) error {
	if len(rs) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "parameters\tworkers\tsteps/s\tstep ms\tp99 ms\tMB/s\tservers MB\tCPU ms\tsent/needed\t")
	for _, r := range rs {
		fmt.Fprintf(w, "%.4g M\t%d\t%.2f\t%.1f\t%.1f\t%.0f\t%d\t%.0f\t%.3f\t\n", float64(r.Params)/1e6, r.Workers, r.StepsPerSec, r.Step, r.P99, r.MBPerSec, peak(r.memory), r.CPU, r.Extra)
	}
	fmt.Fprintln(w)
	return w.Flush()
}

// draw plots the throughput, the tail latency and the memory against the number of workers or parameters.
func (c *benchScaleCmd) draw(what string, rs []scaled) error {
	if c.Out == "" || len(rs) < 2 {
		return nil
	}
	var x, speed, p99, memory []float64
	for _, r := range rs {
		n := float64(r.Workers)
		if what == "parameters" {
			n = float64(r.Params)
		}
		x, speed, p99, memory = append(x, n), append(speed, r.StepsPerSec), append(p99, r.P99), append(memory, float64(peak(r.memory)))
	}
	return curves.Chart(filepath.Join(c.Out, "scaling-"+what+".svg"), what, true,
		curves.Panel{Label: "steps per second", Log: true, Lines: []curves.Line{{X: x, Y: speed}}},
		curves.Panel{Label: "p99 of a step, ms", Log: true, Lines: []curves.Line{{X: x, Y: p99}}},
		curves.Panel{Label: "memory of all servers, MB", Log: true, Lines: []curves.Line{{X: x, Y: memory}}})
}

// drawSlow draws the memory of servers over time.
func (c *benchScaleCmd) drawSlow(fast, slow scaled) error {
	if c.Out == "" {
		return nil
	}
	line := func(name string, all []sample) curves.Line {
		l := curves.Line{Name: name}
		for _, s := range all {
			l.X, l.Y = append(l.X, s.at.Seconds()), append(l.Y, float64(s.n))
		}
		return l
	}
	return curves.Chart(filepath.Join(c.Out, "scaling-slow.svg"), "seconds", false, curves.Panel{Label: "memory of all servers, MB",
		Lines: []curves.Line{line("shards as they are", fast.memory), line(fmt.Sprintf("%d times as slow", c.Slow), slow.memory)}})
}

func peak(all []sample) int {
	most := 0
	for _, s := range all {
		most = max(most, s.n)
	}
	return most
}

// p99 returns the 99th percentile of the durations, in milliseconds.
func p99(took []time.Duration) float64 {
	if len(took) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(took))
	return s[min(len(s)-1, len(s)*99/100)].Seconds() * 1e3
}
