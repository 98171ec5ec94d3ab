package recovery

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tributary/client"
	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/export"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/jobfile"
)

// fitFile is the job of a [run]. Each of its steps subtracts 1 from every parameter, so the model shows the step.
const fitFile = `{name: fit, ranks: 1, workers: 1, steps: 100, chunk: 8, data: {name: none}, checkpoint: {every: 10},
  optimizer: {rule: sgd, hyper: {lr: 1}}, model: {kind: tensors, tensors: [{name: w, shape: [64]}]}}`

const firstValue = 1000

// submit submits the job with a shard on each machine, and with initial parameters that only the servers' files have.
func (r *run) submit(sets ...string) {
	r.Helper()
	spec, err := jobfile.Parse([]byte(fitFile))
	r.check(err)
	r.check(jobfile.Apply(spec, append(sets, fmt.Sprint("servers=", len(r.list)), fmt.Sprint("shards=", len(r.list)))...))
	first := &admin.First{Params: admin.Values(slices.Repeat([]float32{firstValue}, 64)), Ask: r.Ask}
	r.rec, err = admin.SubmitFrom(r.Context(), r.store, job.NewRecord(spec, nil), first)
	r.check(err)
}

func (r *run) history() *localrun.History {
	r.Helper()
	j, err := r.cluster().job(r.Context(), "fit")
	if j == nil {
		r.Fatalf("the store has no job: %v", err)
	}
	return j
}

// work is a script that trains up to a step, and returns the step at which it began.
func (r *run) work(to uint64, gradient float32) (first uint64, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	defer cancel()
	name := fmt.Sprint("w", time.Now().UnixNano())
	conn := r.network.Connect(name)
	defer conn.Close()
	w, err := client.Join(ctx, client.Options{Conn: conn, Job: "fit", Worker: name})
	if err != nil {
		return 0, err
	}
	defer w.Close()
	for first = math.MaxUint64; ; {
		work, err := w.Pull(ctx)
		if errors.As(err, new(*client.Rewound)) {
			continue
		} else if err != nil {
			return first, err
		}
		if want := firstValue - float32(work.Step); slices.Min(work.Params) != want || slices.Max(work.Params) != want {
			return first, fmt.Errorf("the parameters of step %d are %v", work.Step, work.Params)
		}
		if first = min(first, work.Step); work.Step >= to {
			return first, nil
		}
		c := client.Contribution{Step: work.Step, Version: work.Version, Grad: slices.Repeat([]float32{1}, len(work.Params))}
		c.Grad[len(c.Grad)-1] = gradient
		if err := w.Push(ctx, c); err != nil {
			return first, err
		}
	}
}

// trains checks that the job continues from one step, resuming it if necessary, and trains it up to another.
func (r *run) trains(from, to uint64) {
	r.Helper()
	if j := r.history(); j.State.Stopped || j.State.Halted {
		r.check(r.cluster().resume(r.Context(), j, ""))
	}
	first, err := r.work(to, 1)
	if r.check(err); first != from {
		r.Fatalf("the job continues from step %d, want %d", first, from)
	}
	r.await("the checkpoint", func() bool { return r.history().Step() >= to/10*10 })
}

// stop stops the job with a checkpoint.
func (r *run) stop() {
	r.Helper()
	r.check(r.askCoordinator(r.Context(), "stop", "fit", nil))
	r.awaitState(watch.Stopped)
}

// awaitReported waits until the coordinator has heard that the job has reached a step.
func (r *run) awaitReported(step uint64) {
	r.Helper()
	r.await("the shards' reports", func() bool {
		s, _ := r.Status(r.Context(), r.rec)
		return s.Step >= step
	})
}

func (r *run) awaitState(want watch.State) {
	r.Helper()
	r.await("the state "+want, func() bool {
		s, _ := r.Status(r.Context(), r.rec)
		return s.State == want
	})
}

func (m *machine) backupPath() string { return export.LocalBackupPath(m.Folder.Dir, "fit") }

// backupStep returns the step of the machine's file, or 0.
func (m *machine) backupStep() uint64 {
	b, f, err := export.OpenLocalBackup(m.Folder.Dir, "fit", func(string) {})
	if err != nil {
		return 0
	}
	defer f.Close()
	return b.Step()
}

// keepFirstBackups trains a new job to step 13, and lets the machines with brokers keep the checkpoint at step 10.
func (r *run) keepFirstBackups(sets ...string) {
	r.Helper()
	r.submit(sets...)
	r.trains(0, 13)
	for _, m := range r.machines {
		m.keepBackups()
	}
	for _, m := range r.machines[:machines.Plan{Size: len(r.list)}.BrokerCount()] {
		r.await("a local backup", func() bool { return m.backupStep() == 10 })
	}
}

// backUp writes a backup of the latest checkpoint, as `tributary backup` does, and returns its path.
func (r *run) backUp() string {
	r.Helper()
	ctx, j := r.Context(), r.history()
	stored, err := r.store.Get(ctx, admin.JobKey("fit"))
	r.check(err)
	files := &admin.Checkpoint{Ask: r.Ask, Record: j.Record, Plan: j.Plan, Wait: time.Minute, Progress: func(string) {}}
	r.check(files.Open(ctx, r.store))
	defer files.Close()
	out, err := os.Create(filepath.Join(r.TempDir(), "fit.tar"))
	r.check(err)
	r.check(errors.Join(export.Backup(ctx, files, stored.Value, out), out.Close()))
	return out.Name()
}

// soleHolders returns two machines that alone have a part of the checkpoint at a step.
func (r *run) soleHolders(step int) (holders []*machine) {
	r.Helper()
	for place, m := range r.machines {
		if r.files(fmt.Sprintf("gen-*-%d.shard-0.db", step), place) != nil {
			holders = append(holders, m)
		}
	}
	if len(holders) != 2 {
		r.Fatalf("%d machines have the part", len(holders))
	}
	return holders
}
