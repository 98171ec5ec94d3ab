package simulate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"tributary/checkpoint"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/curves"
	"tributary/internal/core/watch"
	"tributary/internal/sim/learners"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

// simulateLearners simulates a DiLoCo job. It writes a line to rounds.jsonl each time all fragments have been updated.
func (c *Cmd) simulateLearners(ctx context.Context, r *simulated) error {
	if c.Resume != "" || c.Replay != "" {
		return errors.New("--resume and --replay are for federated jobs: simulate learners from their job file, which gives the same result each time")
	}
	rec, err := r.task.Record()
	if err != nil {
		return err
	}
	pipe, err := plan.CompileAlone(rec)
	if err != nil {
		return err
	}
	first, err := r.task.InitialParams(pipe.Layout)
	if err != nil {
		return err
	}
	if first == nil {
		first = make([]float32, pipe.Layout.P)
		pipe.Layout.InitParams(pipe.Seed, layout.Range{Hi: len(first)}, first)
	}
	gradient, err := r.task.LearnerGradient()
	if err != nil {
		return err
	}
	s := r.spec
	fmt.Printf("%s: %d learners, %d passes over %d fragments, %d inner steps each\n", r.name, s.Learners.Count, s.Steps, s.DiLoCo.Fragments, s.DiLoCo.Every)
	show, begin := follow.NewProgress(c.Plain), time.Now()
	status := watch.Status{Job: s.Name, State: watch.Running, Timeline: 1, Steps: s.Steps}
	var last watch.Round
	var lines bytes.Buffer
	var train *learners.Training
	train, err = learners.NewTraining(pipe, first, gradient, func(pass uint64, loss float64, at time.Duration) (err error) {
		last = watch.Round{Round: pass, Loss: loss, Time: at.Seconds()}
		if pass == s.Steps || s.Eval.Every > 0 && pass%s.Eval.Every == 0 {
			if r.task.Test.Continuous {
				last.Measures, err = r.task.Measure(train.Params)
			} else {
				_, last.Accuracy, err = r.task.Evaluate(train.Params)
			}
			status.Accuracy, status.Measures = last.Accuracy, last.Measures
		}
		r.note(&last)
		status.Step, status.Loss, status.StepsPerSec = pass, loss, float64(pass)/time.Since(begin).Seconds()
		show.Status(&status)
		return errors.Join(err, json.NewEncoder(&lines).Encode(&last))
	})
	if err != nil {
		return err
	}
	res, err := learners.Run(ctx, pipe, s.Learners, train)
	if ctx.Err() == nil && err != nil {
		return err
	}
	if last.Round == 0 {
		return nil
	}
	show.Done(&status)
	if err := errors.Join(checkpoint.WriteFile(filepath.Join(r.dir, watch.RoundsFile), lines.Bytes()),
		r.save(pipe.Layout, train.Params, &last, time.Since(begin))); err != nil || ctx.Err() != nil {
		return err
	}
	fmt.Printf("updates        %d counted, %d late; %d were sent early; %d failures in %s\n", res.Counted, res.Late, res.Early, res.Failures, watch.Span(res.Took.Seconds()))
	fmt.Printf("goodput        %.1f %%; data-parallel on the same machines %.1f %%\n", 100*res.Goodput, 100*res.DataParallel)
	if l := s.Learners; l.MTBF > 0 {
		if long, err := learners.LongRun(ctx, pipe, l); err == nil { // It fails if ctx ends or hardly any round completes.
			a := learners.Availability(l)
			fmt.Printf("long run       %.1f %% and %.1f %% over %d failures; availability A = %.1f %%, A^%d = %.1f %%\n",
				100*long.Goodput, 100*long.DataParallel, long.Failures, 100*a, l.Count, 100*math.Pow(a, float64(l.Count)))
		}
	}
	return plotGoodput(ctx, pipe, filepath.Join(r.dir, rundir.GoodputFile))
}

// plotGoodput plots goodput against the failure rate. For each rate it simulates the job's timing, without training.
func plotGoodput(ctx context.Context, pipe *plan.Pipeline, path string) error {
	spec := pipe.Spec.Learners
	mtbf := time.Duration(spec.MTBF).Hours()
	if mtbf == 0 { // The job sets no mean time between failures. Pick one that keeps about one machine down at a time.
		mtbf = time.Duration(spec.Repair).Hours() * float64(spec.Count)
	}
	lines := []curves.Line{{Name: "DiLoCo"}, {Name: "data-parallel"}, {Name: "availability A"}, {Name: fmt.Sprintf("A^%d", spec.Count)}}
	for _, times := range []float64{0, 0.25, 0.5, 1, 2, 4} {
		if spec.MTBF = 0; times > 0 {
			spec.MTBF = job.Duration(min(mtbf/times, 1e6) * float64(time.Hour))
		}
		res, err := learners.Run(ctx, pipe, spec, nil)
		if err != nil { // The run was interrupted, or no round completes at this failure rate.
			break
		}
		a := learners.Availability(spec)
		for i, y := range []float64{res.Goodput, res.DataParallel, a, math.Pow(a, float64(spec.Count))} {
			lines[i].X, lines[i].Y = append(lines[i].X, 24*times/mtbf), append(lines[i].Y, 100*y)
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	fmt.Printf("plot           %s\n", path)
	return curves.Chart(path, "failures per learner and day", false, curves.Panel{Label: "goodput, %", Lines: lines, Falling: true})
}
