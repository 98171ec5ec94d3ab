package lab

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
	"gonum.org/v1/gonum/stat"

	"tributary/cmd/internal/commands/bench/stats"
	"tributary/cmd/internal/commands/up"
	"tributary/cmd/internal/local/proc"
	"tributary/internal/base/solve"
	"tributary/sim/local"
	"tributary/worker"
)

// BenchmarkPolicyOverhead compares the CPU time of tributary up with the same updates in one goroutine.
func BenchmarkPolicyOverhead(b *testing.B) {
	for _, ranks := range []string{"ranks=1", "ranks=2"} {
		b.Run(ranks, func(b *testing.B) {
			sets := "world=cartpole steps=2000 workers=1 eval.every=0 " + ranks
			var ratios []float64
			for b.Loop() {
				start := proc.CPUTime()
				_, _, err := trainPolicy(sets)
				bare := proc.CPUTime() - start
				up := up.Cmd{}
				up.Set, up.Dir, up.Plain = strings.Fields(sets), filepath.Join(b.TempDir(), "run"), true
				if err := errors.Join(err, up.Run(b.Context())); err != nil {
					b.Fatal(err)
				}
				ratios = append(ratios, float64(proc.CPUTime()-start-bare)/float64(bare))
			}
			b.ReportMetric(stats.Median(ratios), "×bare")
		})
	}
}

// BenchmarkPolicyModes gives each mode 20,480 moves, with another seed in each iteration, and
// counts what workers send on their data connections.
func BenchmarkPolicyModes(b *testing.B) {
	for _, mode := range [][2]string{
		{"synchronous", "steps=1600"}, {"stale", "steps=1600 staleness=2 pinned=true"},
		{"one_epoch", "steps=80 world.epochs=1"}, {"asynchronous", "steps=80 world.epochs=1 staleness=-1"},
		{"rounds", "federated.clients=2 federated.rounds=10 federated.local.epochs=20 federated.local.batch=128 federated.local.lr=0.1"},
	} {
		b.Run(mode[0], func(b *testing.B) {
			var returns []float64
			for b.Loop() {
				task, err := policyTask(fmt.Sprint("world=cartpole ", mode[1], " eval.every=0 seed=", 1+len(returns)))
				if err != nil {
					b.Fatal(err)
				}
				w, sent, err := onLocalCluster(b.Context(), task)
				if err != nil {
					b.Fatal(err)
				}
				all, err := task.Measure(w)
				if err != nil {
					b.Fatal(err)
				}
				returns = append(returns, all[0].Value)
				b.ReportMetric(sent/1e6, "MB")
				b.ReportMetric(sent/float64(4*len(w)*task.Spec.RankCount())/float64(task.Spec.StepCount()), "×gradients")
			}
			b.ReportMetric(stat.Mean(returns, nil), "return")
			b.ReportMetric(stat.StdDev(returns, nil), "deviation")
		})
	}
}

func onLocalCluster(ctx context.Context, task *worker.Task) (params []float32, sent float64, err error) {
	c, err := local.Start(ctx, local.Options{})
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	rec, err := task.Record()
	if err == nil {
		rec, err = c.Submit(ctx, rec)
	}
	if err != nil {
		return nil, 0, err
	}
	var workers errgroup.Group
	each := make([]float64, task.Spec.Workers)
	for i := range each {
		name := fmt.Sprint("w", i)
		data, control := c.Connect(name), c.Connect(name+" control")
		workers.Go(func() error {
			_, err := worker.Run(ctx, worker.Options{Data: data, Control: control, Job: rec.Name, Name: name})
			each[i] = float64(data.Stats().BytesOut)
			return errors.Join(err, data.Close(), control.Close())
		})
	}
	if err := workers.Wait(); err != nil {
		return nil, 0, err
	}
	end, err := c.Fetch(ctx, rec)
	if err != nil {
		return nil, 0, err
	}
	return end.Params, solve.Sum(each), nil
}
