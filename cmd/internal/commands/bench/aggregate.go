package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"text/tabwriter"

	"github.com/nats-io/nats.go"

	"tributary/cmd/internal/commands/bench/kernelbench"
	"tributary/cmd/internal/commands/bench/stats"
	"tributary/comm"
	"tributary/internal/core/aggregate"
	"tributary/job"
)

// benchAggregateCmd measures aggregation rules: their kernels, each rule's cost, the traffic between shards, and whole
// steps.
type benchAggregateCmd struct {
	Parts   []string `help:"What to measure: kernels, each rule alone, bytes between shards, steps on servers and workers." enum:"kernels,rules,bytes,steps" default:"kernels,rules,bytes,steps"`
	Rules   []string `help:"Measure only these rules, alone and in steps."`
	Ranks   []int    `help:"Numbers of ranks for rules alone." default:"4,16,64"`
	Params  float64  `help:"Model size for the steps, in millions of parameters." default:"1"`
	Workers int      `help:"Workers of the steps, with a rank each." default:"8"`
	Rounds  int      `help:"Number of measurements per figure; the median is printed, with the range in brackets." default:"5"`
	JSON    bool     `name:"json" help:"Print a JSON line for each figure instead of tables."`
}

// Run prints a table for each part.
func (c *benchAggregateCmd) Run(ctx context.Context) error {
	if c.Rounds < 1 || c.Workers < 1 || c.Params <= 0 || slices.Min(append([]int{1}, c.Ranks...)) < 1 {
		return errors.New("--rounds, --workers, --params and --ranks must be above 0")
	}
	t := kernelTable{json: c.JSON, w: tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', tabwriter.AlignRight)}
	for _, part := range c.Parts {
		measure := map[string]func(context.Context, *kernelTable) error{"kernels": c.kernels, "rules": c.alone, "bytes": c.bytes, "steps": c.steps}[part]
		if err := measure(ctx, &t); err != nil {
			return err
		}
		if err := t.end(); err != nil {
			return err
		}
	}
	return nil
}

// kernels times the computation of the Gram matrix: the dot products of all pairs of gradients.
func (c *benchAggregateCmd) kernels(_ context.Context, t *kernelTable) error {
	t.head("all pairs of", "parameters", "ms", "against", "ms", "times as fast")
	row := func(r kernelbench.GramResult, against string) {
		t.row(r, fmt.Sprint(r.Ranks), fmt.Sprintf("%.1f M", float64(r.Params)/1e6), figure(r.Gram, 1e3, 2), against, figure(r.Against, 1e3, 2), figure(r.Ratio, 1, 2))
	}
	for _, m := range []int{16, 64} {
		row(kernelbench.GramKernel(m, 1<<18, c.Rounds), "a plain loop")
	}
	row(kernelbench.GramPass(8, 16<<20, c.Rounds), "reading them once")
	return nil
}

// alone measures each aggregation rule by itself, on one thread and without servers or workers.
func (c *benchAggregateCmd) alone(ctx context.Context, t *kernelTable) error {
	t.head("rule", "ranks", "sums ms/M", "solve ms", "combine ms/M", "kept bytes/parameter")
	names := c.Rules
	if len(names) == 0 {
		names = aggregate.Names()
	}
	for _, name := range names {
		for _, m := range c.Ranks {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			r, err := kernelbench.Aggregation(name, m, 1<<19, c.Rounds)
			if err != nil {
				if _, known := aggregate.Lookup(name); !known {
					return err
				}
				fmt.Fprintf(os.Stderr, "%s, %d ranks: left out: %v\n", name, m, err)
				continue
			}
			t.row(r, name, fmt.Sprint(m), figure(r.Sums, 1e3, 2), figure(r.Solve, 1e3, 3), figure(r.Combine, 1e3, 2), fmt.Sprint(r.Bytes))
		}
	}
	return nil
}

// aggregationStep holds the measurements of a job with one aggregation rule.
type aggregationStep struct {
	Rule    string  `json:"rule"`
	Shards  int     `json:"shards"`
	Params  int     `json:"parameters"`
	Steps   float64 `json:"steps_per_second"`
	Against float64 `json:"steps_against_mean"` // the median over paired runs of steps/s ÷ the steps/s of rule "mean"
	Bytes   float64 `json:"bytes_between_shards_per_step"`
	Beyond  float64 `json:"bytes_beyond_mean"`
}

// bytes measures the traffic between shards.
func (c *benchAggregateCmd) bytes(ctx context.Context, t *kernelTable) error {
	t.head("rule", "shards", "parameters", "bytes between shards per step", "beyond mean")
	for _, shards := range []int{2, 8} {
		all, err := c.against(ctx, []string{"mean", "upgrad"}, 10_000_000, shards, 1, "off")
		if err != nil {
			return err
		}
		for _, r := range all {
			t.row(r, r.Rule, fmt.Sprint(r.Shards), fmt.Sprintf("%.1f M", float64(r.Params)/1e6), fmt.Sprintf("%.0f", r.Bytes), fmt.Sprintf("%.0f", r.Beyond))
		}
	}
	return nil
}

// steps measures whole steps, with servers and workers in separate processes.
func (c *benchAggregateCmd) steps(ctx context.Context, t *kernelTable) error {
	t.head("rule", "parameters", "ranks", "steps/s", "against mean")
	names := c.Rules
	if len(names) == 0 {
		names = []string{"krum", "median", "upgrad"}
	}
	all, err := c.against(ctx, append([]string{"mean"}, names...), int(c.Params*1e6), 0, c.Rounds, "shared")
	if err != nil {
		return err
	}
	for _, r := range all {
		t.row(r, r.Rule, fmt.Sprintf("%.1f M", float64(r.Params)/1e6), fmt.Sprint(c.Workers), fmt.Sprintf("%.1f", r.Steps), fmt.Sprintf("%.2f", r.Against))
	}
	return nil
}

// against runs one job per rule, interleaved, and compares each with the first rule's job. The argument way is the
// value of --direct. Traffic between shards is counted at the broker, which shards of one server use only with "off".
func (c *benchAggregateCmd) against(ctx context.Context, rules []string, params, shards, rounds int, way string) ([]aggregationStep, error) {
	rates, bytes := make([][]float64, len(rules)), make([][]float64, len(rules))
	for round := range rounds {
		for i, rule := range rules {
			fmt.Fprintf(os.Stderr, "%.1f M parameters, %d ranks, %s, run %d of %d\n", float64(params)/1e6, c.Workers, rule, round+1, rounds)
			var told atomic.Int64
			step := benchStepCmd{Servers: 1, Shards: shards, Seconds: 2, crowd: (c.Workers + 1) / 2, least: 20, serve: []string{"--direct", way},
				change: func(s *job.Spec) { s.Aggregate = aggregate.Config{Rule: rule} },
				listen: func(nc *nats.Conn, s *job.Spec) error { return countTold(nc, s, &told) }}
			r, err := step.once(ctx, params, c.Workers, way)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", rule, err)
			}
			rates[i] = append(rates[i], r.StepsPerSec)
			bytes[i] = append(bytes[i], float64(told.Load())/float64(step.spec(params, c.Workers, "").Steps))
		}
	}
	all := make([]aggregationStep, len(rules))
	for i, rule := range rules {
		var ratios []float64
		for turn, x := range rates[i] {
			ratios = append(ratios, x/rates[0][turn])
		}
		all[i] = aggregationStep{Rule: rule, Shards: shards, Params: params, Steps: stats.Median(rates[i]), Against: stats.Median(ratios),
			Bytes: stats.Median(bytes[i]), Beyond: stats.Median(bytes[i]) - stats.Median(bytes[0])}
	}
	return all, nil
}

// countTold subscribes to the messages between shards that pass through the broker, and adds their bytes to *told.
func countTold(nc *nats.Conn, s *job.Spec, told *atomic.Int64) error {
	for from := range s.ShardCount() {
		_, err := nc.Subscribe("tb."+s.Name+".shard.*."+comm.ShardSender(from), func(m *nats.Msg) { told.Add(int64(len(m.Subject) + len(m.Data))) })
		if err != nil {
			return err
		}
	}
	return nc.Flush()
}
