package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm"
	"tributary/internal/client"
	"tributary/internal/test/bubble"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/optim"
	"tributary/sim/local"
)

// servedFile describes 32 parameters that start at zero, so that tests can compute results by hand.
const servedFile = `{name: j, workers: 1, shards: 2, chunk: 8,
  model: {kind: tensors, tensors: [{name: w, shape: [32], init: {kind: zeros}}]}, %s}`

// plainSteps makes three steps that subtract the gradient of one rank.
const plainSteps = "data: {name: none}, ranks: 1, steps: 3, " +
	"optimizer: {rule: sgd, hyper: {lr: 1, momentum: 0, nesterov: false}}"

// servedJob is a job on a real server in this process, for tests of the drivers.
type servedJob struct {
	*testing.T
	ctx     context.Context
	servers *local.Cluster
	pipe    *plan.Pipeline
	reader  client.Reader
}

// serveJob runs test in virtual time, on servedFile with further fields and assignments.
func serveJob(t *testing.T, fields string, sets []string, test func(servedJob)) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		j := servedJob{T: t, ctx: ctx}
		spec, err := jobfile.Parse(fmt.Appendf(nil, servedFile, fields))
		j.check(err)
		for _, set := range sets {
			j.check(jobfile.Set(spec, set))
		}
		j.servers, err = local.Start(t.Context(), local.Options{})
		j.check(err)
		t.Cleanup(func() { j.check(j.servers.Close()) })
		record, err := j.servers.Submit(ctx, job.NewRecord(spec, nil))
		j.check(err)
		j.pipe, err = plan.Compile(record)
		j.check(err)
		j.reader = client.Reader{Data: j.connect("data"), Control: j.connect("control")}
		test(j)
	})
}

func (j servedJob) check(err error) {
	j.Helper()
	if err != nil {
		j.Fatal(err)
	}
}

func (j servedJob) connect(name string) comm.Conn {
	conn := j.servers.Connect(name)
	j.Cleanup(func() { conn.Close() })
	return conn
}

func (j servedJob) join(name string) *client.Worker {
	j.Helper()
	w, err := client.Join(j.ctx, client.Options{Conn: j.connect(name), Job: "j", Worker: name, Mapped: true})
	j.check(err)
	j.Cleanup(func() { w.Close() })
	return w
}

func (j servedJob) pull(w *client.Worker) *client.Work {
	j.Helper()
	work, err := w.Pull(j.ctx)
	j.check(err)
	return &work
}

// push sends a gradient, or a client's update, in which all numbers are x.
func (j servedJob) push(w *client.Worker, work *client.Work, x float32, rows ...client.EmbeddingGrad) {
	j.Helper()
	c := client.Contribution{Rank: work.Ranks[0], Step: work.Step, Version: work.Version, Embeddings: rows}
	c.Grad = w.Buffer(c.Rank, work.Roles[0]).Data
	for i := range c.Grad {
		c.Grad[i] = x
	}
	if role := work.Roles[0]; role != optim.Grad {
		c.Grad, c.Extra = nil, map[optim.Role][]float32{role: c.Grad}
	}
	j.check(w.Push(j.ctx, c))
}

// finish pushes gradients of 1 until the job has ended.
func (j servedJob) finish(w *client.Worker, rows ...client.EmbeddingGrad) {
	j.Helper()
	for {
		work, err := w.Pull(j.ctx)
		if errors.Is(err, client.ErrDone) {
			return
		}
		j.check(err)
		j.push(w, &work, 1, rows...)
	}
}

func (j servedJob) wantAll(what string, got []float32, want float32) {
	j.Helper()
	if !slices.Equal(got, slices.Repeat([]float32{want}, 32)) {
		j.Errorf("%s: got %v, want 32 times %v", what, got, want)
	}
}

func (j servedJob) wantError(got, want error) {
	j.Helper()
	if !errors.Is(got, want) {
		j.Errorf("got the error %v, want %v", got, want)
	}
}

func (j servedJob) wantText(got any, want string) {
	j.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		j.Errorf("got %q, want a text with %q", fmt.Sprint(got), want)
	}
}

func (j servedJob) model() []float32 {
	j.Helper()
	model, err := j.reader.Fetch(j.ctx, j.pipe)
	j.check(err)
	return model.Params
}
