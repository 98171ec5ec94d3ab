package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"golang.org/x/sync/errgroup"

	"tributary/client"
	"tributary/internal/research/net"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
	"tributary/sim/local"
	"tributary/tape"
)

// formula is the loss of a network on tasks that it draws.
type formula func(n *net.Net, random *rand.Rand) tape.Value

// train minimises a formula by an ordinary job, on a server and two workers in this process. It
// returns the weights before and after.
func (r *run) train(name string, steps int, rate float64, loss formula) (before, after net.Weights, err error) {
	declared, s := &net.Net{}, job.Default()
	loss(declared, seeded(0, 0))
	s.Name, s.Model, s.Data.Name = name, job.Model{Kind: "tensors", Tensors: declared.Tensors}, "none"
	s.Steps, s.Ranks, s.Shards, s.Checkpoint.Every = uint64(r.times(steps)), 4, 1, 0
	s.Seed += uint64(r.seed)
	s.Optimizer = job.Optimizer{Rule: "adam", Hyper: map[string]any{"lr": rate}, Clip: optim.ClipSpec{Norm: 10}, Schedule: optim.ScheduleSpec{Kind: "cosine"}}
	l, err := layout.New(declared.Tensors, 0)
	if err != nil {
		return nil, nil, err
	}
	servers, err := local.Start(r.ctx, local.Options{})
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, servers.Close()) }()
	rec, err := servers.Submit(r.ctx, job.NewRecord(s, nil))
	if err != nil {
		return nil, nil, err
	}
	workers, ctx := errgroup.WithContext(r.ctx)
	for i := range s.Workers {
		workers.Go(func() error {
			conn := servers.Connect(fmt.Sprint("worker-", i))
			w, err := client.Join(ctx, client.Options{Conn: conn, Job: name, Worker: fmt.Sprint("worker-", i)})
			if err == nil {
				err = errors.Join(loss.serve(ctx, w, l, r.seed), w.Close())
			}
			return errors.Join(err, conn.Close())
		})
	}
	if err := workers.Wait(); err != nil {
		return nil, nil, err
	}
	model, err := servers.Fetch(r.ctx, rec)
	if err != nil {
		return nil, nil, err
	}
	first := make([]float32, l.P)
	l.InitParams(s.Seed, layout.Range{Hi: l.P}, first)
	return weightsOf(l, first), weightsOf(l, model.Params), nil
}

// serve pushes gradients until the job has ended. Tasks follow from seed, rank and step.
func (f formula) serve(ctx context.Context, w *client.Worker, l *layout.Layout, seed int) error {
	work, err := w.Pull(ctx)
	for err == nil {
		var all []client.Contribution
		for _, rank := range work.Ranks {
			n := &net.Net{Weights: weightsOf(l, work.Params)}
			loss, grad := f(n, seeded(1+rank+100*seed, int(work.Step))), make([]float32, l.P)
			byName := n.Gradients(loss)
			for _, t := range l.Tensors {
				for i, g := range byName[t.Name] {
					grad[t.Offset+i] = float32(g)
				}
			}
			all = append(all, client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Grad: grad, Loss: loss.Float(), Examples: 1})
		}
		work, err = w.PushPull(ctx, all...)
	}
	if errors.Is(err, client.ErrDone) {
		return nil
	}
	return err
}

func weightsOf(l *layout.Layout, params []float32) net.Weights {
	all := net.Weights{}
	for _, t := range l.Tensors {
		all[t.Name] = widen(params[t.Offset:][:t.Len])
	}
	return all
}

func widen(x []float32) (wide []float64) {
	for _, v := range x {
		wide = append(wide, float64(v))
	}
	return wide
}
