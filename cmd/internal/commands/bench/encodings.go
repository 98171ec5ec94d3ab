package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"text/tabwriter"

	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/local/rundir"
	"tributary/job"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/worker"
)

// benchEncodingsCmd trains a small network with each encoding, and reports its accuracy and traffic.
type benchEncodingsCmd struct {
	Data     []string `help:"What to train on." default:"mnist,fashion-mnist"`
	Encoding []string `help:"Encodings to compare, each as GRADIENTS or GRADIENTS/PARAMETERS. The first is the baseline." default:"f32,bf16/bf16,f16/f16,int8/bf16,topk,sign"`
	Seeds    int      `help:"Number of seeds per encoding." default:"3"`
	Steps    uint64   `help:"Steps of 128 examples." default:"500"`
	Set      []string `help:"Change another field of the job." placeholder:"KEY=VALUE" sep:"none"`
}

// Run prints one line for each data set and encoding.
func (c *benchEncodingsCmd) Run(ctx context.Context) error {
	if c.Seeds < 2 {
		return errors.New("--seeds must be above 1")
	}
	dir, err := os.MkdirTemp("", "tributary-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "data\tpush/pull encoding\tbytes a step\tof float32\ttest accuracy\ttest loss\t")
	for _, data := range c.Data {
		first := int64(0)
		for i, text := range c.Encoding {
			bytes, err := c.bytes(data, encodingOf(text))
			if err != nil {
				return fmt.Errorf("--encoding %s: %w", text, err)
			}
			if i == 0 {
				first = bytes
			}
			s, err := c.train(ctx, data, encodingOf(text), filepath.Join(dir, fmt.Sprintf("%s-%d", data, i)))
			if err != nil {
				return fmt.Errorf("%s, %s: %w", data, text, err)
			}
			accuracy, accuracySpread := s.Of(measure.Accuracy)
			loss, lossSpread := s.Of(measure.TestLoss)
			fmt.Fprintf(os.Stderr, "%s, %s: %d bytes a step, %.2f ± %.2f %%, loss %.4f ± %.4f\n", data, text, bytes, 100*accuracy, 100*accuracySpread, loss, lossSpread)
			fmt.Fprintf(w, "%s\t%s\t%d\t%.3f\t%.2f ± %.2f %%\t%.4f ± %.4f\t\n", data, text, bytes, float64(bytes)/float64(first), 100*accuracy, 100*accuracySpread, loss, lossSpread)
		}
	}
	return w.Flush()
}

// fields returns the --set values that turn the default job into the benchmark's job with encoding e.
func (c *benchEncodingsCmd) fields(e job.Encoding) []string {
	return append([]string{"servers=1", "workers=2", fmt.Sprint("steps=", c.Steps), "eval.every=0", "checkpoint.every=0", "optimizer.hyper.lr=0.003", "optimizer.hyper.weight_decay=0.01",
		fmt.Sprintf("encoding={push: %s, pull: %s}", e.Push, e.Pull)}, c.Set...)
}

// bytes returns the number of bytes that one rank sends plus those that one worker receives in a step with encoding e.
func (c *benchEncodingsCmd) bytes(data string, e job.Encoding) (int64, error) {
	s, err := (&jobflags.Flags{Set: c.fields(e), Data: data}).Load()
	if err != nil {
		return 0, err
	}
	rec, err := worker.NewRecord(s)
	if err != nil {
		return 0, err
	}
	p, err := plan.Compile(rec)
	if err != nil {
		return 0, err
	}
	push, pull := p.StepBytes()
	return push + pull, nil
}

// train runs the job once per seed with `tributary up`, and returns the statistics over the seeds.
func (c *benchEncodingsCmd) train(ctx context.Context, data string, e job.Encoding, dir string) (s results.SeedStats, err error) {
	args := []string{"up", "--plain", "--data", data, "--dir", dir, fmt.Sprint("--seeds=", c.Seeds)}
	for _, f := range c.fields(e) {
		args = append(args, "--set", f)
	}
	cmd, err := (&procs{ctx: ctx}).command(args...)
	if err != nil {
		return s, err
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return s, fmt.Errorf("%w: %s", err, out)
	}
	text, err := os.ReadFile(filepath.Join(dir, rundir.SummaryFile))
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal(text, &s)
}
