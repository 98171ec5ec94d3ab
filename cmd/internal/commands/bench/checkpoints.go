package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"text/tabwriter"

	"tributary/cmd/internal/commands/bench/stats"
)

// benchCheckpointsCmd compares the throughput with and without checkpoints. It alternates between the configurations,
// so that changes in the machine's load affect all of them alike.
type benchCheckpointsCmd struct {
	Every   []uint64 `help:"Steps between two checkpoints." default:"100,10,1"`
	Params  float64  `help:"Size of the model in millions of parameters." default:"1"`
	Workers int      `help:"Number of workers." default:"2"`
	Runs    int      `help:"Number of runs per configuration; medians are reported." default:"5"`
	Seconds float64  `help:"Approximate duration of a run, in seconds." default:"4"`
}

// Run prints one line for each checkpoint interval.
func (c *benchCheckpointsCmd) Run(ctx context.Context) error {
	params := int(c.Params * 1e6)
	if c.Runs < 1 || c.Seconds <= 0 || c.Workers < 1 || params < 1 {
		return errors.New("--params, --workers, --runs and --seconds must be above 0")
	}
	speed, ratio := map[uint64][]float64{}, map[uint64][]float64{}
	all := append([]uint64{0}, c.Every...)
	for run := range c.Runs {
		for _, every := range all {
			fmt.Fprintf(os.Stderr, "a checkpoint every %d steps (0: none), run %d of %d\n", every, run+1, c.Runs)
			r, err := (&benchStepCmd{Servers: 1, Seconds: c.Seconds, every: every}).once(ctx, params, c.Workers, "shared")
			if err != nil {
				return err
			}
			speed[every] = append(speed[every], r.StepsPerSec)
			ratio[every] = append(ratio[every], r.StepsPerSec/speed[0][run])
		}
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "checkpoint every\tsteps/s\tof those without\t")
	for _, every := range all {
		name := "none"
		if every > 0 {
			name = fmt.Sprint(every)
		}
		fmt.Fprintf(w, "%s\t%.1f\t%.2f\t\n", name, stats.Median(speed[every]), stats.Median(ratio[every]))
	}
	return w.Flush()
}
