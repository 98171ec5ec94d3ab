package trial

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/test/bubble"
	"tributary/internal/test/objectivetest"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/layout"
	"tributary/sim/local"
	"tributary/worker"
)

// leaving is the connection of a worker that disappears after some messages.
type leaving struct {
	comm.Conn
	leave func()
	sent  atomic.Int32
}

func (l *leaving) Publish(subject string, h *wire.Header, tail []byte) error {
	if l.sent.Add(1) == 30 {
		l.leave()
	}
	return l.Conn.Publish(subject, h, tail)
}

// onCluster trains a job on servers and workers. The worker with the number leaver, unless that is 0, leaves halfway.
// Time is virtual, so waiting for heartbeats costs nothing.
func onCluster(t *testing.T, task *worker.Task, leaver int) (params []float32) {
	bubble.Test(t, func(t *testing.T) { params = trained(t, task, leaver) })
	return params
}

// trained is like [onCluster], on the caller's clock.
func trained(t *testing.T, task *worker.Task, leaver int) []float32 {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := local.Start(ctx, local.Options{Servers: task.Spec.Servers})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}()
	rec, err := task.Record()
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New(rec.Tensors, task.Spec.Chunk)
	if err != nil {
		t.Fatal(err)
	}
	switch first, ferr := task.InitialParams(l); {
	case ferr != nil:
		t.Fatal(ferr)
	case first != nil:
		rec, err = c.SubmitFrom(ctx, rec, first)
	default:
		rec, err = c.Submit(ctx, rec)
	}
	if err != nil {
		t.Fatal(err)
	}
	g, ctx := errgroup.WithContext(ctx)
	for i := range task.Spec.Workers {
		name := fmt.Sprint("worker-", i)
		ctx, leave := context.WithCancel(ctx)
		defer leave()
		data := c.Connect(name)
		if i > 0 && i == leaver {
			data = &leaving{Conn: data, leave: leave}
		}
		g.Go(func() error {
			_, err := worker.Run(ctx, worker.Options{Data: data, Control: c.Connect(name + "-control"), Job: rec.Name, Name: name, Loaded: task.Set})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	m, err := c.Fetch(t.Context(), rec)
	if err != nil {
		t.Fatal(err)
	}
	return m.Params
}

// A trial's result is bitwise identical to a cluster's. The test covers rules with and without reductions, with two
// pushes, a point of evaluation or stored gradients, and several aggregations and losses.
func TestTrialIsTheJob(t *testing.T) {
	for name, set := range map[string]func(s *job.Spec){
		"adamw":         func(*job.Spec) {},
		"lamb":          func(s *job.Spec) { s.Optimizer.Rule, s.Optimizer.Hyper = "lamb", nil },
		"sam":           func(s *job.Spec) { s.Optimizer.Rule, s.Optimizer.Hyper = "sam", nil },
		"schedule_free": func(s *job.Spec) { s.Optimizer.Rule, s.Optimizer.Hyper = "schedule_free_adamw", nil },
		"spider":        func(s *job.Spec) { s.Optimizer.Rule, s.Optimizer.Hyper = "spider", nil },
		"upgrad and ldr": func(s *job.Spec) {
			s.Aggregate.Rule, s.Loss.Rule = "upgrad", "ldr"
			s.Data.Partition = job.Partition{Kind: "classes", Alpha: 1, Classes: 2, Shard: 1, MinSize: 1}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := job.Default()
			s.Name, s.Steps, s.Ranks, s.Workers, s.Servers, s.Eval.Every = "trial", 30, 3, 2, 2, 10
			set(s)
			if err := s.Validate(); err != nil {
				t.Fatal(err)
			}
			task, err := worker.NewTask(s)
			if err != nil {
				t.Fatal(err)
			}
			var steps []uint64
			got, err := Run(t.Context(), task, func(m Measured) error { steps = append(steps, m.Step); return nil })
			if err != nil {
				t.Fatal(err)
			}
			if want := []uint64{10, 20, 30}; !slices.Equal(steps, want) {
				t.Errorf("evaluated after %v, want %v", steps, want)
			}
			if !slices.Equal(got, onCluster(t, task, 0)) {
				t.Error("the parameters differ from those of a cluster")
			}
		})
	}
}

// Objectives with their own tensors or state have the same result for any number of servers and workers, even if a
// worker leaves and others take over its ranks. Their tensors are trained with their own rule. All of the jobs have a
// shadow model.
func TestOwnTensors(t *testing.T) {
	for _, name := range objectivetest.Names("legendretron", "correctness_aware", "aldr", "road", "meco", "nce", "sy_con", "latency_nas") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var want []float32
			for _, n := range []int{1, 3} {
				s := job.Default()
				sets := []string{"name=own", "objective=" + name, "data.name=" + objectivetest.Data(name), "optimizer.shadow.rate=0.25", "model={kind: mlp, hidden: [6]}", "steps=24", "ranks=3", "batch=12", "chunk=100", "shards=3", "eval.every=0", "checkpoint.every=10",
					fmt.Sprint("servers=", n), fmt.Sprint("workers=", n)}
				trained := map[string]string{"legendretron": "objective.w1", "correctness_aware": "objective.b2", "road": "objective.adversary.w1", "nce": "objective.constant"}[name]
				if trained != "" {
					sets = append(sets, `optimizer.groups=[{match: ["objective.*"], rule: sgd, hyper: {lr: 0.5}}]`)
				}
				for _, set := range sets {
					if err := jobfile.Set(s, set); err != nil {
						t.Fatal(err)
					}
				}
				task, err := worker.NewTask(s)
				if err != nil {
					t.Fatal(err)
				}
				if want == nil {
					if want, err = Run(t.Context(), task, nil); err != nil {
						t.Fatal(err)
					}
					learns(t, task, trained, want)
				}
				if !slices.Equal(want, onCluster(t, task, n-1)) {
					t.Errorf("with %d servers and workers the parameters are others", n)
				}
			}
		})
	}
}

// learns checks that a tensor has moved by the rate of its group.
func learns(t *testing.T, task *worker.Task, name string, after []float32) {
	t.Helper()
	rec, err := task.Record()
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New(rec.Tensors, 0)
	if err != nil {
		t.Fatal(err)
	}
	before := make([]float32, l.P)
	l.InitParams(task.Spec.Seed, layout.Range{Hi: l.P}, before)
	for i := range l.Tensors {
		if x := &l.Tensors[i]; x.Name == name && slices.Equal(before[x.Offset:x.Offset+x.Len], after[x.Offset:x.Offset+x.Len]) {
			t.Errorf("%s stays as it was", name)
		}
	}
}
