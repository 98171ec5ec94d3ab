package lab

import (
	"fmt"
	"io"
	"testing"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/proc"
	"tributary/internal/builtin/search"
	"tributary/internal/sim/trial"
	"tributary/worker"
)

// against alternates between a command and its baseline, and reports the ratios of their times.
func against(b *testing.B, command, baseline func() error) {
	out := cli.Out
	cli.Out = io.Discard
	defer func() { cli.Out = out }()
	var cpu, wall [2]time.Duration
	for b.Loop() {
		for i, f := range []func() error{command, baseline} {
			used, begin := proc.CPUTime(), time.Now()
			if err := f(); err != nil {
				b.Fatal(err)
			}
			cpu[i], wall[i] = cpu[i]+proc.CPUTime()-used, wall[i]+time.Since(begin)
		}
	}
	b.ReportMetric(cpu[1].Seconds()/float64(b.N), "baseline-cpu-s")
	b.ReportMetric(cpu[0].Seconds()/cpu[1].Seconds(), "cpu-ratio")
	b.ReportMetric(wall[0].Seconds()/wall[1].Seconds(), "wall-ratio")
}

// BenchmarkSearch compares tuning and landscapes with plain loops. Ratios of wall time need two idle cores.
func BenchmarkSearch(b *testing.B) {
	tune := func(workers int) *TuneCmd {
		c := tuning(b, "optimizer.hyper.lr=1e-4..1")
		c.Set, c.Trials, c.By = []string{fmt.Sprint("workers=", workers)}, new(40), ""
		return c
	}
	with := func(workers int) func() error { return func() error { return tune(workers).Run(b.Context()) } }
	b.Run("tune", func(b *testing.B) {
		against(b, with(4), func() error {
			spec, err := tune(1).search()
			if err != nil {
				return err
			}
			task, err := worker.NewTask(spec)
			if err == nil {
				_, err = trial.Search(b.Context(), task)
			}
			return err
		})
	})
	b.Run("workers", func(b *testing.B) { against(b, with(2), with(1)) })
	b.Run("landscape", func(b *testing.B) {
		c := landscapeOf(b, modelOf(b))
		c.Points, c.Examples, c.Cores = 51, 2000, 2
		m, err := c.read(c.Models[0])
		if err != nil {
			b.Fatal(err)
		}
		against(b, func() error { return c.Run(b.Context()) }, func() error {
			p, err := m.around.Plane(search.Plane{Points: 51, Range: 1, Norm: c.Norm}, m.params)
			for i := 0; i < 51*51 && err == nil; i++ {
				m.around.LossAt(p, i)
			}
			return err
		})
	})
}
