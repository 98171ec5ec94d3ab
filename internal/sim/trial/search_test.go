package trial

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/client"
	"tributary/internal/builtin/search"
	"tributary/internal/test/bubble"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/sim/local"
	"tributary/worker"
)

// tuned returns a small search.
func tuned(t *testing.T, by string, workers int) *worker.Task {
	t.Helper()
	s := job.Default()
	s.Search = jobfile.DefaultSearch
	s.Search.Over = []search.Dimension{{Field: "optimizer.hyper.lr", From: 0.001, To: 10, Log: true}, {Field: "optimizer.rule", Values: []search.Value{"adamw", "sgd", "lion"}}}
	for _, set := range []string{"name=tuned", "steps=5", "ranks=2", "batch=8", "search.trials=17", "search.parallel=5", "search.by=" + by, fmt.Sprint("workers=", workers), fmt.Sprint("servers=", min(workers, 2))} {
		if err := jobfile.Set(s, set); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Validate(); err != nil {
		t.Fatal(err)
	}
	task, err := worker.NewTask(s)
	if err != nil {
		t.Fatal(err)
	}
	return task
}

// A search has the same results for any number of workers, even if one leaves. They equal those of a plain loop, which
// stores each result in its own row and chooses each trial from the results of all earlier steps.
func TestSearch(t *testing.T) {
	for _, way := range search.Methods() {
		t.Run(way.Name, func(t *testing.T) {
			t.Parallel()
			task := tuned(t, way.Name, 1)
			c := &task.Spec.Search
			on := task.HoldOut(c.Holdout, task.Spec.Seed)
			want := make([]float32, len(c.Columns())*c.Trials)
			for first := 0; first < c.Trials; first += c.Parallel {
				asked, err := c.Next(task.Spec.Seed, c.Table(want), first, min(c.Parallel, c.Trials-first))
				if err != nil {
					t.Fatal(err)
				}
				for i, settings := range asked {
					m, err := worker.Try(t.Context(), task.Spec, on, first+i, settings)
					if err != nil {
						t.Fatal(err)
					}
					for column, x := range append(slices.Clone(settings), float32(m["loss"]), 1, 0) {
						want[column*c.Trials+first+i] = x
					}
				}
			}
			if got, err := Search(t.Context(), task); !slices.Equal(got, want) {
				t.Errorf("without a cluster the table is another (%v)", err)
			}
			for _, workers := range workerCounts() {
				if got := onCluster(t, tuned(t, way.Name, workers), workers-1); !slices.Equal(got, want) {
					t.Errorf("%d workers: the table is not that of a loop:\n%v\n%v", workers, got, want)
				}
			}
		})
	}
}

// With a quorum, steps commit without the slow trials, and further trials replace them. There are always enough
// results, and each belongs to its own settings.
func TestSlowTrials(t *testing.T) {
	for _, late := range []string{"count", "drop"} {
		task := taskWith(t, "ranks=1; workers=3; closing={quorum: 1, grace: 1ns, late: "+late+"}; search={trials: 9, parallel: 3, over: [{field: steps, from: 1, to: 300, log: true, whole: true}]}")
		rows := task.Spec.Rows().Table(trained(t, task, 0)).Rows() // in virtual time no trial is slow
		if len(rows) < 9 || len(rows) > 9+2*3 {
			t.Errorf("late: %s: %d answers, want 9 and few more", late, len(rows))
		}
		for _, r := range rows {
			if m, err := worker.Try(t.Context(), task.Spec, task.ForTrials(), r.Number, r.Settings); err != nil || float32(m["loss"]) != float32(r.Measured["loss"]) {
				t.Errorf("late: %s: %v, want %v (%v)", late, r, m, err)
			}
		}
	}
}

func TestGrid(t *testing.T) {
	c := search.Config{By: "grid", Trials: 7, Over: []search.Dimension{{From: 0.01, To: 1, Log: true}, {Values: []search.Value{"a", "b"}}}}
	got, err := c.Next(1, c.Table(make([]float32, 7*len(c.Columns()))), 0, 6)
	if want := "[[0.01 0] [0.1 0] [1 0] [0.01 1] [0.1 1] [1 1]]"; fmt.Sprint(got) != want {
		t.Errorf("%v (%v), want %s", got, err, want)
	}
}

// A worker waits for another worker's trial, even if that takes longer than any training step would.
func TestWorkersWaitForSlowTrials(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		task := taskWith(t, "steps=2; workers=2; servers=1; search={trials: 4, parallel: 2, over: [{field: batch, values: [4, 8]}]}")
		c, err := local.Start(t.Context(), local.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		rec, err := task.Record()
		if err == nil {
			rec, err = c.Submit(t.Context(), rec)
		}
		if err != nil {
			t.Fatal(err)
		}
		var slow errgroup.Group
		slow.Go(func() error {
			w, err := client.Join(t.Context(), client.Options{Conn: c.Connect("slow"), Job: rec.Name, Worker: "slow"})
			if err != nil {
				return err
			}
			_, err = w.Pull(t.Context())
			<-time.After(11 * time.Minute) // of virtual time
			return errors.Join(err, w.Close())
		})
		_, err = worker.Run(t.Context(), worker.Options{Data: c.Connect("fast"), Job: rec.Name, Name: "fast", Loaded: task.Set})
		if err := errors.Join(err, slow.Wait()); err != nil {
			t.Error(err)
		}
	})
}

// A job that pushes seeds can be tuned: its trials have the results of dense pushes.
func TestSearchOfSeeds(t *testing.T) {
	const sets = smallNet + "steps=2; ranks=2; estimate=directions; search={trials: 4, over: [{field: optimizer.hyper.lr, from: 0.01, to: 1}]}"
	if want, err := Search(t.Context(), taskWith(t, sets)); err != nil || !slices.Equal(onCluster(t, taskWith(t, sets+"; encoding=seeds"), 0), want) {
		t.Errorf("the table is another than with f32 (%v)", err)
	}
}
