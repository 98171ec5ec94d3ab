package launch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/training"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/job"
	"tributary/job/jobfile"
)

const jobName = "fit"

// jobFile is the job of a [world]. Each step subtracts 1 from every parameter, so the model shows the step. The job runs
// until the schedule finishes it.
const jobFile = `{name: fit, steps: 1000, chunk: 8, data: {name: none}, checkpoint: {every: 4},
  ranks: %[1]s, workers: %[1]s, servers: 0, replicas: %[2]s, shards: %[3]d,
  optimizer: {rule: sgd, hyper: {lr: 1}}, model: {kind: tensors, tensors: [{name: w, shape: [64]}]}}`

const (
	modelSize  = 64 // Eight machines each get a chunk.
	firstValue = 2000
	stepTime   = time.Second
)

// fault is what goes wrong in the scripts of a machine.
type fault string

const (
	healthy     fault = ""
	crashesOnce fault = "crashes once"
	crashes     fault = "crashes in every step"
	computesNaN fault = "computes NaN"
	failsToSave fault = "fails after the last step"

	killedInSave fault = "is killed in the last save"
)

// noHost implements [workerHost] for scripts that have their own workers.
type noHost struct{}

func (noHost) Address() string { return "" }
func (noHost) Close() error    { return nil }

func (*boot) startHost(training.Machines) (workerHost, error) { return noHost{}, nil }

// script does what a Python script and its worker do.
type script struct {
	*boot
	link    memoryLink
	kill    func()
	env     map[string]string // without the prefix TRIBUTARY_
	journal attach.Journal
}

func (b *boot) runScript(ctx context.Context, p *process, _, env []string) error {
	ctx, cancel := b.whileAlive(ctx)
	defer cancel()
	s := script{boot: b, link: b.link(), env: map[string]string{}}
	s.link.alive, s.kill = context.WithCancel(b.alive)
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		s.env[strings.TrimPrefix(name, "TRIBUTARY_")] = value
	}
	s.journal = attach.Journal(s.env["RUN_JOURNAL"])
	exited := make(chan error, 1)
	go func() { exited <- s.exit(s.train(ctx)) }()
	return p.await(exited)
}

// exit returns the error of a process whose loop has ended with err.
func (s script) exit(err error) error {
	switch {
	case wasKilled(err):
		return err
	case errors.Is(err, client.ErrHalted):
		return raised("tributary.errors.Halted: " + err.Error())
	case errors.Is(err, wire.ErrNotFinite):
		return raised("tributary.errors.Invalid: " + err.Error())
	case errors.Is(err, client.ErrDone):
		s.w.mayEnd.Store(true)
	case !errors.Is(err, client.ErrStopped):
		return raised("RuntimeError: " + err.Error())
	}
	s.journal.Add(attach.Entry{Event: attach.Ended, Job: jobName})
	if s.fault.Load() == failsToSave {
		return raised("OSError: the model is not saved")
	}
	return nil
}

// submit creates the job unless it exists. Only the servers' files have its initial parameters.
func (s script) submit(ctx context.Context) error {
	if _, err := admin.Job(ctx, s.link, jobName); !errors.Is(err, admin.ErrNoJob) {
		return err
	}
	spec, err := jobfile.Parse(fmt.Appendf(nil, jobFile, s.env["RANKS"], cmp.Or(s.env["REPLICAS"], "1"), len(s.w.machines)))
	if err != nil {
		return err
	}
	first := &admin.First{Params: admin.Values(slices.Repeat([]float32{firstValue}, modelSize)), Ask: s.link.Ask}
	var m training.Machines
	if err := json.Unmarshal([]byte(s.env["RUN_MACHINES"]), &m); err != nil {
		return err
	}
	rec := job.NewRecord(spec, nil)
	rec.ThirdCopy = m.ThirdCopy
	if _, err = admin.SubmitFrom(ctx, s.link, rec, first); errors.Is(err, admin.ErrExists) {
		return nil
	}
	return err
}

func (s script) train(ctx context.Context) error {
	if s.w.saves.repeatable {
		s.journal.Add(attach.Entry{Event: attach.Repeatable, Job: jobName})
	}
	if s.env["RUN_LAST_SAVE"] == jobName {
		return s.save(ctx)
	}
	err := authority.ErrUnavailable
	for errors.Is(err, authority.ErrUnavailable) && admin.Sleep(ctx, stepTime/2) {
		err = s.submit(ctx)
	}
	s.journal.Add(attach.Entry{Event: attach.Connects})
	var m training.Machines
	if err = errors.Join(err, json.Unmarshal([]byte(s.env["RUN_MACHINES"]), &m)); err != nil {
		return err
	}
	s.journal.Add(attach.Entry{Event: attach.Joined, Job: jobName, Timeout: *s.w.flags.StepTimeout})
	name := fmt.Sprint(m.Prefix, s.env["LOCAL_RANK"], "-", time.Since(s.w.began).Milliseconds())
	conn := s.link.dial(name)
	defer conn.Close()
	worker, err := client.Join(ctx, client.Options{Conn: conn, Job: jobName, Worker: name})
	if err != nil {
		return err
	}
	defer worker.Close()
	for err == nil || errors.Is(err, client.ErrNotMine) || errors.As(err, new(*client.Rewound)) {
		err = s.step(ctx, worker)
	}
	if errors.Is(err, client.ErrDone) && worker.First(ctx) {
		return s.save(ctx)
	}
	return err
}

func (s script) step(ctx context.Context, worker *client.Worker) error {
	work, err := worker.Pull(ctx)
	if err = cmp.Or(err, s.alive.Err()); err != nil {
		return err
	}
	s.checkWork(&work)
	s.noteLead(ctx, worker, &work)
	if s.fault.CompareAndSwap(crashesOnce, healthy) || s.fault.Load() == crashes {
		s.kill()
		return errors.New("the script has crashed")
	}
	s.steps.Add(1)
	if !admin.Sleep(ctx, stepTime) {
		return ctx.Err()
	}
	for _, rank := range work.Ranks {
		grad := slices.Repeat([]float32{1}, len(work.Params))
		if s.fault.Load() == computesNaN {
			grad[len(grad)-1] = float32(math.NaN())
			s.journal.Add(attach.Entry{Event: attach.NotFinite, Job: jobName, Step: work.Step})
		}
		if err := worker.Push(ctx, client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Grad: grad}); err != nil {
			return err
		}
	}
	return nil
}

// checkWork checks that every step was applied once, and that the job has lost no step that it had to keep.
func (s script) checkWork(work *client.Work) {
	if want := firstValue - float32(work.Step); slices.ContainsFunc(work.Params, func(x float32) bool { return x != want }) {
		s.w.Errorf("the parameters of step %d are %v", work.Step, work.Params)
	}
	if floor := s.w.floor.Load(); work.Step < floor {
		s.w.Errorf("steps are lost: %s gets step %d after step %d was safe", s.host, work.Step, floor)
	}
	s.w.reached.Store(work.Step)
}
