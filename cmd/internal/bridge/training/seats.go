package training

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"tributary/internal/base/packed"
	"tributary/internal/client"
	"tributary/job"
	"tributary/job/plan"
	"tributary/optim"
)

// stepper is what a script does with its own ranks. It is a [client.Worker], or a [client.Seat] if that is shared.
type stepper interface {
	Pull(context.Context) (client.Work, error)
	First(context.Context) bool
	BufferIn(f *packed.Format, rank int, role optim.Role) client.MappedVector
	FreeBuffers(forget func(client.Buffer))
	Push(context.Context, client.Contribution) error
	PushPrefix(ctx context.Context, c client.Contribution, n int) error
	Revoke(ctx context.Context, rank int, why string) error
	Report(ctx context.Context, step uint64, name string, x float64) error
	Flush(context.Context) error
	IsOverwritten(context.Context) (bool, error)
	AwaitEnd(context.Context) (uint64, error)

	LoadState(ctx context.Context, rank int, step uint64) ([]byte, error)
	LoadStateBody(ctx context.Context, rank int, step uint64) ([]byte, error)
	LoadStates(ctx context.Context, ranks int, step uint64) (client.States, error)
	EvalParams(context.Context, *client.Work) ([]float32, error)
	Reference(context.Context, *client.Work) ([]float32, error)
	Slot(ctx context.Context, work *client.Work, i int) ([]float32, error)
	Fetch(context.Context, *plan.Pipeline) (*client.Snapshot, error)
	FetchToBuffer(context.Context, *plan.Pipeline, *packed.Format) (client.MappedVector, uint64, error)
}

// hostedScript is the state of a script that a [Host] serves.
type hostedScript struct {
	*handover
	machine *machineWorker
}

// machineWorker holds a host's worker for one job. The worker joins with the first script, and leaves with the last.
type machineWorker struct {
	host    *HostOptions
	mu      sync.Mutex
	current *sharedWorker // guarded by mu
}

// sharedWorker is a worker with the number of its seats, which the mutex of its [machineWorker] guards.
type sharedWorker struct {
	*client.Shared
	worker *client.Worker
	name   string
	seats  int
}

// joinWorker joins the job with a worker of the script's own, or takes a seat at the worker of its machine.
func (s *Session) joinWorker(ctx context.Context, o client.Options) (err error) {
	if s.hostedScript != nil {
		return s.hostedScript.machine.seat(ctx, s, o)
	}
	if s.worker, err = client.Join(ctx, o); err != nil {
		return err
	}
	s.steps = s.worker
	s.workerName = o.Worker
	s.leave = s.worker.Close
	return nil
}

// seat gives the script of s a seat. If the machine's worker has ended, that stays with its scripts, and a new one joins.
func (m *machineWorker) seat(ctx context.Context, s *Session, o client.Options) (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	place := client.SeatOptions{Index: s.Sharing.Process, Name: o.Worker, OnWait: o.OnWait,
		StepTimeout: o.StepTimeout, OnStall: o.OnStall, WaitsElsewhere: o.WaitsElsewhere}
	var seat *client.Seat
	if m.current != nil {
		seat, _ = m.current.Seat(place) // The new worker finds out whether the job has ended.
	}
	if seat == nil {
		if m.current, err = m.join(ctx, s, o); err != nil {
			return err
		}
		if seat, err = m.current.Seat(place); err != nil {
			return errors.Join(err, m.current.worker.Close())
		}
	}
	w := m.current
	w.seats++
	s.worker = w.worker
	s.steps = seat
	s.workerName = w.name
	s.leave = sync.OnceValue(func() error { return m.unseat(w, seat) })
	return nil
}

// join joins the job of s with a new worker for the whole machine.
func (m *machineWorker) join(ctx context.Context, s *Session, o client.Options) (*sharedWorker, error) {
	o.Worker = cmp.Or(s.lastingName(), m.host.Name())
	o.OnWait = func(text string) { m.host.Say("%s", text) }
	o.OnWarning = func(text string) { go m.host.Say("warning: %s", text) } // The worker must not wait for a terminal.
	o.StepTimeout, o.OnStall, o.WaitsElsewhere = nil, nil, nil             // Each seat has its own.
	w, err := client.Join(ctx, o)
	if err != nil {
		return nil, err
	}
	spec, processes := s.record.Spec, s.Machines.Processes
	shared, err := client.Share(w, client.ShareOptions{Processes: processes, StartWith: min(processes, s.hostedScript.Workers),
		StartTimeout: time.Duration(spec.Timeouts.Start)})
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	m.warnIfUneven(spec, s.Machines)
	return &sharedWorker{Shared: shared, worker: w, name: o.Worker}, nil
}

// warnIfUneven warns if this machine was started with another number of processes than the job was made for.
func (m *machineWorker) warnIfUneven(spec *job.Spec, here Machines) {
	if spec.Bundle != here.Bundle {
		m.host.Say("warning: job %q has bundles of %d ranks, and this machine was started for %d (-n %d), so some processes may wait "+
			"for others; the result is the same, but use the same -n and --bundle on all machines", spec.Name, spec.Bundle, here.Bundle, here.Processes)
	}
}

// unseat ends a seat, and with the last one the worker, so that other machines get its ranks at once.
func (m *machineWorker) unseat(w *sharedWorker, seat *client.Seat) error {
	seat.Close()
	m.mu.Lock()
	defer m.mu.Unlock()
	w.seats--
	if w.seats > 0 {
		return nil
	}
	if m.current == w {
		m.current = nil
	}
	return w.worker.Close()
}
