package worker

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/checkpoint"
	"tributary/comm/wire"
	"tributary/internal/builtin/train"
	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/test/bubble"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
	"tributary/sim/local"
)

// rulesJob is a small network on real data, in so many chunks that matrices
// reach over several shards and are cut inside of rows.
func rulesJob(t *testing.T, rule string, sets ...string) *job.Spec {
	t.Helper()
	s := job.Default()
	for _, set := range append([]string{"name=" + rule, "model={kind: mlp, hidden: [12]}", "chunk=100", "shards=5", "servers=3", "ranks=3", "workers=2",
		"batch=16", "steps=11", "checkpoint.every=0", "eval.every=5", "optimizer.rule=" + rule}, sets...) {
		if err := jobfile.Set(s, set); err != nil {
			t.Fatal(err)
		}
	}
	if rule == "dot" {
		s.Distill.Teacher, s.Distill.Hidden = someTeacher(t, s), []int{20}
	}
	if err := s.Validate(); err != nil {
		t.Fatal(err)
	}
	return s
}

// someTeacher writes a teacher to distil: one that knows nothing will do.
func someTeacher(t *testing.T, s *job.Spec) string {
	t.Helper()
	task, err := NewTask(&job.Spec{Model: s.Model, Data: s.Data, Workers: 1})
	if err != nil {
		t.Fatal(err)
	}
	m, err := train.NewModel(train.ModelSpec{Kind: "mlp", Hidden: []int{20}}, train.Shape(task.Train.Shape()))
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New(m.Tensors(), 0)
	if err != nil {
		t.Fatal(err)
	}
	x := make([]float32, l.P)
	l.InitParams(99, layout.Range{Hi: l.P}, x)
	b, err := checkpoint.Safetensors(l, x, nil)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "teacher.safetensors")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// supervisedOf is what a worker of the job computes with.
func supervisedOf(t *testing.T, s *job.Spec) (*plan.Pipeline, *plan.Worker, *supervisedWorkload) {
	t.Helper()
	task, err := NewTask(s)
	if err != nil {
		t.Fatal(err)
	}
	rec, err := task.Record()
	if err != nil {
		t.Fatal(err)
	}
	p, err := plan.Compile(rec)
	if err != nil {
		t.Fatal(err)
	}
	plan := p.Worker()
	calc, err := newSupervisedWorkload(task, plan, func(int, optim.Role) []float32 { return make([]float32, plan.Layout.P) })
	if err != nil {
		t.Fatal(err)
	}
	return p, plan, calc
}

// contribution is Contribute, which never fails in this workload.
func (c *supervisedWorkload) contribution(work *client.Work, rank int) client.Contribution {
	con, _ := c.Contribute(context.Background(), work, rank)
	return con
}

// plain trains the job in one loop, without servers: what the rules' runner
// makes of what the ranks compute.
func plain(t *testing.T, s *job.Spec) []float32 {
	t.Helper()
	p, plan, calc := supervisedOf(t, s)
	w := make([]float32, p.Layout.P)
	p.Layout.InitParams(s.Seed, layout.Range{Hi: p.Layout.P}, w)
	if initFile(s) != "" {
		var err error
		if w, err = calc.task.InitialParams(p.Layout); err != nil {
			t.Fatal(err)
		}
	}
	r := optim.NewRunner(p.Rule, p.Layout, w, optim.RunnerOptions{Seed: s.Seed})
	var prev []float32
	for step := range p.Steps {
		work := client.Work{Step: step, Version: step, Params: r.Point(optim.Perturbed), Prev: prev, Update: plan.Update(step),
			Phase: int(step % p.Phases), Roles: plan.Roles(step)}
		if plan.Rule.Beside != "" {
			work.Shadow = r.Point(optim.Beside)
		}
		r.Phase(work.Phase, combine(t, p, calc, &work))
		prev = work.Params
	}
	return r.Point(optim.Eval)
}

// combine is what all ranks push in a step, combined in rank order.
func combine(t *testing.T, p *plan.Pipeline, calc *supervisedWorkload, work *client.Work) optim.Input[float32] {
	var cs []client.Contribution
	var ms []aggregate.Meta
	for rank := range p.Ranks {
		c := calc.contribution(work, rank)
		cs = append(cs, c)
		ms = append(ms, aggregate.Meta{Rank: rank, Examples: c.Examples, Loss: c.Loss})
	}
	k := &aggregate.Step{}
	k.Begin(p.Agg.Spec(), p.Spec.Seed, work.Update, ms, nil)
	if err := aggregate.Solve(p.Agg, k); err != nil {
		t.Fatal(err)
	}
	in := optim.Input[float32]{LR: p.LR(work.Update)}
	in.Loss, in.Examples = k.Loss()
	for _, role := range work.Roles {
		var gs [][]float32
		for i := range cs {
			g := cs[i].Grad
			if role != optim.Grad {
				g = cs[i].Extra[role]
			}
			if len(g) != p.Layout.P {
				t.Fatalf("rank %d pushes %d numbers as %v", i, len(g), role)
			}
			gs = append(gs, travels(p, g))
		}
		in.G[role] = make([]float32, p.Layout.P)
		for i := range in.G[role] {
			var at [][]float32
			for k, g := range gs {
				if at = append(at, nil); names(&cs[k], i) {
					at[k] = g[i : i+1]
				}
			}
			p.Agg.Combine(k, &aggregate.Span[float32]{Rows: at, Out: in.G[role][i : i+1]})
		}
		for _, part := range layout.Parts(p.Layout.Tensors, true) { // what an objective remembers
			if in.Buffers == nil {
				in.Buffers = slices.Clone(in.G[role])
			}
			var at [][]float32
			for _, g := range gs {
				at = append(at, g[part.Lo:part.Hi])
			}
			aggregate.Merge(layout.Mean, p.Agg.Spec(), k, at, in.Buffers[part.Lo:part.Hi])
		}
	}
	if slices.ContainsFunc(cs, func(c client.Contribution) bool { return c.Runs != nil }) {
		for i := range p.Layout.P {
			if slices.ContainsFunc(cs, func(c client.Contribution) bool { return names(&c, i) }) {
				in.Runs = append(in.Runs, layout.Range{Lo: i, Hi: i + 1})
			}
		}
	}
	return in
}

// names reports whether c pushes parameter i.
func names(c *client.Contribution, i int) bool {
	return c.Runs == nil || slices.ContainsFunc(c.Runs, func(r layout.Range) bool { return r.Lo <= i && i < r.Hi })
}

// travels is g as it arrives.
func travels(p *plan.Pipeline, g []float32) []float32 {
	if p.Spec.Encoding.Push != job.BF16 {
		return g
	}
	half, out := make([]uint16, len(g)), make([]float32, len(g))
	wire.ToHalf(half, g)
	for i, h := range half {
		out[i] = math.Float32frombits(uint32(h) << 16)
	}
	return out
}

// inCluster trains the job with real servers and workers. Time is virtual, so waiting for heartbeats costs nothing.
func inCluster(t *testing.T, s *job.Spec) (params []float32) {
	bubble.Test(t, func(t *testing.T) { params = inClusterNow(t, s) })
	return params
}

// inClusterNow is [inCluster] on the caller's clock.
func inClusterNow(t *testing.T, s *job.Spec) []float32 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := local.Start(ctx, local.Options{Servers: s.Servers, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}()
	rec, err := NewRecord(s)
	if err != nil {
		t.Fatal(err)
	}
	if rec, err = c.Submit(ctx, rec); err != nil {
		t.Fatal(err)
	}
	var g errgroup.Group
	for i := range s.Workers {
		conn := c.Connect(fmt.Sprintf("w%d", i))
		g.Go(func() error {
			defer conn.Close() // an in-process connection ends without error
			_, err := Run(ctx, Options{Data: conn, Job: s.Name, Name: fmt.Sprintf("w%d", i)})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	snap, err := c.Fetch(ctx, rec)
	if err != nil {
		t.Fatal(err)
	}
	if snap.Step != s.Steps {
		t.Fatalf("the model has made %d updates, want %d", snap.Step, s.Steps)
	}
	return snap.Params
}

// Every rule works for the built-in models: servers, shards and workers give,
// bit for bit, what one loop gives that computes all that the rule asks for. Those that
// take clients' deltas are tested beside the simulation.
func TestEveryRule(t *testing.T) {
	for _, rule := range optim.Names() {
		r, err := optim.New[float32](rule, nil)
		if err != nil {
			t.Fatal(err)
		}
		if slices.Contains(r.Spec().AllRoles(), optim.Delta) || r.Spec().Compete != (optim.Competition{}) { // games: package trial
			continue
		}
		t.Run(rule, func(t *testing.T) {
			t.Parallel()
			s := rulesJob(t, rule)
			sameVector(t, inCluster(t, s), plain(t, s))
		})
	}
}

// So it is with SAM's other forms, the first of which closes chunk by chunk although
// it pushes twice.
func TestSAMForms(t *testing.T) {
	for _, hyper := range []string{"{normalize: false}", "{normalize: false, sync_perturbation: false}", "{sync_perturbation: false, rho: 0.5, rho_schedule: {kind: linear, over: 4}}"} {
		t.Run(hyper, func(t *testing.T) {
			t.Parallel()
			s := rulesJob(t, "sam", "optimizer.hyper="+hyper)
			sameVector(t, inCluster(t, s), plain(t, s))
		})
	}
}

// So it is with the other ways in which numbers travel. Of the features that a
// row-sparse contribution leaves out the test checks that there are some.
func TestEncodings(t *testing.T) {
	for _, c := range [][]string{
		{"adamw", "encoding=bf16"}, {"lamb", "encoding=bf16"}, {"sam", "encoding=bf16"},
		{"adagrad", "model={kind: sparse, hidden: []}"}, {"ftrl", "model={kind: sparse, hidden: []}"}, {"adam_lazy", "model={kind: sparse, hidden: []}"}, {"sgd", "model={kind: sparse, hidden: []}"},
	} {
		t.Run(strings.Join(c, " "), func(t *testing.T) {
			t.Parallel()
			s := rulesJob(t, c[0], c[1:]...)
			got := inCluster(t, s)
			sameVector(t, got, plain(t, s))
			if s.Model.Kind != "sparse" {
				return
			}
			if still := untouched(t, s, got); still == 0 || still == len(got) {
				t.Errorf("%d of %d parameters are as they were at the start", still, len(got))
			}
		})
	}
}

// untouched counts the parameters that are as they were at the start.
func untouched(t *testing.T, s *job.Spec, params []float32) (n int) {
	t.Helper()
	rec, err := NewRecord(s)
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New(rec.Tensors, s.Chunk)
	if err != nil {
		t.Fatal(err)
	}
	w := make([]float32, l.P)
	l.InitParams(s.Seed, layout.Range{Hi: l.P}, w)
	for i, x := range w {
		if x == params[i] {
			n++
		}
	}
	return n
}

func sameVector(t *testing.T, got, want []float32) {
	t.Helper()
	for i := range want {
		if math.Float32bits(got[i]) != math.Float32bits(want[i]) {
			t.Fatalf("parameter %d is %v, in the plain loop %v", i, got[i], want[i])
		}
	}
}
