package local_test

//lint:file-ignore SA1019 programs of released versions use names that are deprecated today

import (
	"context"
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/client"
	"tributary/comm"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
	"tributary/sim/local"
)

// The programs below were written against released versions, and must never be adapted. They must keep compiling and
// giving the same results.

// worker84be7ef is a worker for the API of commit 84be7ef. It allocates its own gradients, keeps the state of its ranks
// on the servers, and opens the plan itself.
func worker84be7ef(ctx context.Context, conn comm.Conn, name string) (err error) {
	var plan *client.Plan
	w, err := client.Join(ctx, client.Options{Conn: conn, Job: "line", Worker: name, JoinTimeout: time.Minute, OnWait: func(string) {},
		Open: func(record []byte) (*client.Plan, error) {
			var err error
			plan, err = client.OpenPlan(record)
			return plan, err
		}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	seen := map[int]uint64{}
	for {
		work, err := w.Pull(ctx)
		if rewound := (*client.Rewound)(nil); errors.As(err, &rewound) {
			continue
		}
		if errors.Is(err, client.ErrDone) || errors.Is(err, client.ErrStopped) {
			return nil
		}
		if err != nil {
			return err
		}
		for _, rank := range work.Gained {
			if seen[rank] = 0; work.Step > 0 {
				state, err := w.LoadState(ctx, rank, work.Step)
				if err != nil {
					return err
				}
				seen[rank] = binary.LittleEndian.Uint64(state)
			}
		}
		if !slices.Equal(plan.Roles(work.Step), []optim.Role{optim.Grad}) || plan.Layout.P != len(work.Params) {
			return errors.New("the plan is another job's")
		}
		for _, rank := range work.Ranks {
			seen[rank]++
			w.SaveState(rank, binary.LittleEndian.AppendUint64(nil, seen[rank]))
			grad := slices.Clone(work.Params) // This is the gradient of half the squared norm.
			err := w.Push(ctx, client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Grad: grad, Loss: 1, Examples: 8})
			if err != nil && !errors.Is(err, client.ErrNotMine) {
				return err
			}
		}
	}
}

// workerB13a6a2 is a worker for the API of commit b13a6a2. It writes its gradients into shared buffers, and reports
// metrics.
func workerB13a6a2(ctx context.Context, conn comm.Conn, name string) (err error) {
	w, err := client.Join(ctx, client.Options{Conn: conn, Control: conn, Job: "line", Worker: name})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	for {
		work, err := w.Pull(ctx)
		if errors.Is(err, client.ErrDone) {
			return w.Flush(ctx)
		}
		if err != nil {
			return err
		}
		if params, err := w.EvalParams(ctx, &work); err != nil || len(params) != w.Plan().Layout.P {
			return errors.Join(err, errors.New("no parameters to evaluate"))
		}
		for _, rank := range work.Ranks {
			grad := w.Buffer(rank, optim.Grad).Data
			copy(grad, work.Params)
			w.SaveState(rank, make([]byte, 8))
			err := w.Push(ctx, client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Grad: grad, Examples: 8,
				Extra: map[optim.Role][]float32{}, Free: func(error) {}})
			if err != nil && !errors.Is(err, client.ErrNotMine) {
				return err
			}
		}
		if err := w.Report(ctx, work.Update, "norm", 1); err != nil {
			return err
		}
	}
}

func TestReleasedPrograms(t *testing.T) {
	spec := job.Default()
	spec.Name, spec.Data.Name = "line", "none"
	spec.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "weight", Shape: []int{2}, Init: layout.Init{Kind: layout.Constant, Scale: 1}}, {Name: "bias", Shape: []int{1}, NoDecay: true}}}
	spec.Workers, spec.Steps, spec.RankState = 2, 20, true
	spec.Aggregate = job.Aggregate{Rule: "mean", By: "examples"}
	spec.Checkpoint = job.Checkpoint{Every: 10, Keep: 2}
	spec.OnLoss, spec.Timeouts = job.Reassign, job.Timeouts{Worker: job.Duration(time.Minute), Start: job.Duration(time.Minute), Retry: job.Duration(time.Second)}
	spec.Optimizer = job.Optimizer{Rule: "sgd", Hyper: map[string]any{"lr": 0.5}, Schedule: optim.ScheduleSpec{Kind: "constant"}}
	if err := spec.Validate(); err != nil {
		t.Fatal(err)
	}

	servers, err := local.Start(t.Context(), local.Options{Servers: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer servers.Close()
	rec, err := servers.Submit(t.Context(), job.NewRecord(spec, nil))
	if err != nil || rec.Numerics != job.Numerics {
		t.Fatalf("%+v, %v", rec, err)
	}
	ended := make(chan error)
	for name, work := range map[string]func(context.Context, comm.Conn, string) error{"first": worker84be7ef, "second": workerB13a6a2} {
		go func() {
			conn := servers.Connect(name)
			ended <- errors.Join(work(t.Context(), conn, name), conn.Close())
		}()
	}
	if err := errors.Join(<-ended, <-ended); err != nil {
		t.Fatal(err)
	}
	var model *client.Snapshot
	if model, err = servers.Fetch(t.Context(), rec); err != nil {
		t.Fatal(err)
	}
	l, err := layout.New(spec.Model.Tensors, 0)
	if err != nil {
		t.Fatal(err)
	}
	file, err := checkpoint.Safetensors(l, model.Params, map[string]string{"format": "pt"})
	path := filepath.Join(t.TempDir(), "model.safetensors")
	if err := errors.Join(err, checkpoint.WriteFile(path, file)); err != nil {
		t.Fatal(err)
	}
	params, err := checkpoint.ReadSafetensors(path, l)
	if want := []float32{0x1p-20, 0x1p-20, 0}; err != nil || !slices.Equal(params, want) { // halved by every step
		t.Errorf("the model is %v, %v, want %v", params, err, want)
	}
}
