package federation

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"tributary/checkpoint"
	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/training"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/privacy"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/worker"
)

// simulationOptions are the settings of a simulation besides its job.
type simulationOptions struct {
	Dir     string `json:"dir"` // the run's folder; empty means a new one under runs/
	Resume  bool   `json:"resume"`
	Central bool   `json:"central"` // whether the parent evaluates the model after a round
	// HooksClass is the name of the class of the user's hooks, which labels the run.
	HooksClass string           `json:"hooks_class"`
	Experiment experiment       `json:"experiment"`
	KeepBest   string           `json:"keep_best"` // the metric by which a [bestKeeper] chooses, if any
	PEFT       *job.PEFTAdapter `json:"peft_adapter"`
	// Lanes is the number of calls of clients that the parent takes at a time.
	Lanes      int  `json:"lanes"`
	Repeatable bool `json:"repeatable"` // see [federated.Custom.Repeatable]
}

// newFederatedJob returns the record and the initial parameters of the job that the parent process describes. If
// the job's field model.init names a file, the parameters come from that file. Otherwise they come from shared memory.
func (p *parent) newFederatedJob(described json.RawMessage) (*job.Record, []float32, error) {
	spec, err := training.ParseJob(described)
	if err != nil {
		return nil, nil, err
	}
	if err := rundir.ReadRoster(spec); err != nil {
		return nil, nil, attach.ErrUsage.Wrap(err)
	}
	if !spec.CallsClients() {
		return nil, nil, attach.ErrUsage.Errorf("the job needs model.kind: tensors and data.name: local")
	}
	if text := jobfile.Outdated(described); text != "" {
		p.Conn.Warn(text)
	}
	named := jobfile.GivenIn(described)
	if spec.IsFederated() && spec.Federated.Rounds == 0 && !named("federated.fraction_evaluate") {
		spec.Federated.FractionEvaluate = 1
	}
	rec := job.NewRecord(spec, nil)
	rec.Named = named
	pipe, err := plan.CompileAlone(rec)
	if err != nil {
		return nil, nil, attach.ErrUsage.Wrap(err)
	}
	p.spec = rec.Spec
	if spec.Model.Init != "" {
		initial, err := worker.InitialParams(spec, pipe.Layout)
		return rec, initial, err
	}
	if size, err := p.Conn.Memory.Size(); err != nil || size < 4*int64(pipe.Layout.P) {
		return nil, nil, attach.ErrUsage.Errorf("the parent's memory lacks the %d initial parameters", pipe.Layout.P)
	}
	initial := make([]float32, pipe.Layout.P)
	return rec, initial, p.readParams(initial)
}

type simulateRequest struct {
	Job        json.RawMessage   `json:"job"` // see [training.Description]
	Simulation simulationOptions `json:"simulation"`
	Hooks      []string          `json:"hooks"`  // the hook methods that the user has defined
	Sites      []string          `json:"sites"`  // the sites' names, by number, if the clients have names
	Absent     []string          `json:"absent"` // the sites that are left out
}

// runReply is the final answer to "simulate" and "serve".
type runReply struct {
	Final  bool   `json:"final,omitempty"`  // The run had finished before.
	Digest string `json:"digest,omitempty"` // of the final parameters, which are in the parent's memory
	Dir    string `json:"dir,omitempty"`    // the run's folder
	// BestRound is the round whose model keep_best has saved.
	BestRound uint64 `json:"best_round,omitempty"`
}

// simulate runs a job whose clients or nodes run in the parent.
func (p *parent) simulate(ctx context.Context, q *simulateRequest) (runReply, error) {
	return p.runCustom(ctx, q, &parentHost{parent: p, count: q.Simulation.Lanes})
}

// runCustom runs a job whose clients or nodes run in host, and writes the results to the run's folder. If the parent
// exits or a client fails, the run can resume from that folder. A run that has finished only gives its result,
// unless the job has more rounds now.
func (p *parent) runCustom(ctx context.Context, q *simulateRequest, host clientHost) (r runReply, err error) {
	custom := federated.Custom{Site: p, Hooks: p.hooks(q.Hooks, len(q.Sites) > 0), Repeatable: q.Simulation.Repeatable, Sites: q.Sites, Absent: q.Absent}
	if q.Simulation.Central {
		custom.Evaluate = p.evaluateCentrally
	}
	if custom.Record, custom.Initial, err = p.newFederatedJob(q.Job); err != nil {
		return r, err
	}
	if err := custom.Check(); err != nil {
		return r, attach.ErrUsage.Wrap(err)
	}
	if err := host.admit(ctx, &custom); err != nil {
		return r, err
	}
	p.spec.Federated.AllSites = false // The host has taken it, and a study's folder does not record it.
	resumes := q.Simulation.Resume && rundir.Exists(filepath.Join(q.Simulation.Dir, rundir.JobFile))
	s := &study{dir: q.Simulation.Dir, spec: p.spec, resumes: resumes, experiment: q.Simulation.Experiment, warn: p.Conn.Warn}
	s.experiment.hooks = rundir.Hooks{Class: q.Simulation.HooksClass, Methods: q.Hooks}
	s.experiment.Initial = checkpoint.Digest(custom.Initial)
	if s.best, err = newBestKeeper(q.Simulation.KeepBest, &custom, s); err != nil {
		return r, attach.ErrUsage.Wrap(err)
	}
	if err := s.checkStart(); err != nil {
		return r, err
	}
	if r.Dir, err = runFolder(q.Simulation, &custom); err != nil {
		return r, attach.ErrUsage.Wrap(err)
	}
	unlock, err := rundir.Lock(r.Dir)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	s.dir = r.Dir
	if err := s.best.open(s); err != nil {
		return r, err
	}
	if err := s.open(); err != nil {
		return r, err
	}
	if !s.hasBegun() || !rundir.Exists(s.path(rundir.AdapterFile)) { // Earlier releases did not record the adapter.
		if err := rundir.SaveStudyAdapter(s.dir, q.Simulation.PEFT); err != nil {
			return r, err
		}
	}
	if err := host.enter(s); err != nil {
		return r, err
	}

	if p.spec.IsPrivate() {
		p.warnOnce("privacy", strings.Join(append(p.spec.PrivacyWarnings(), privacy.NotPrivate), "; "))
	}
	if r.Final = s.isComplete(); r.Final {
		s.warnOfIdleChanges()
		r.Digest, err = p.reportFinished(ctx, custom.Record, r.Dir, host)
	} else {
		r.Digest, err = p.runSimulation(ctx, custom, s, host)
	}
	if r.BestRound = s.best.round(); s.best != nil && r.BestRound == 0 && err == nil {
		p.Conn.Warn(fmt.Sprintf("keep_best has saved no model, because no round after training has the metric %q", s.best.name))
	}
	return r, host.leave(err)
}

// runSimulation starts or resumes a run, writes its parameters to shared memory, and returns their digest.
func (p *parent) runSimulation(ctx context.Context, custom federated.Custom, s *study, host clientHost) (digest string, err error) {
	absolute, err := filepath.Abs(s.dir) // The user's code may change the parent's working directory.
	if err != nil {
		return "", err
	}
	states := newSimulatedStates(absolute, p.Conn.Warn)
	p.serverState = newServerState(s, absolute, states, custom.Hooks.Configure != nil || custom.Hooks.Aggregate != nil || custom.Hooks.AfterRound != nil)
	custom.States = p.serverState
	if p.endsRound = "round"; custom.Hooks.AfterRound != nil {
		p.endsRound = "after_round"
	}
	s.best.follow(&custom.Hooks)
	if custom.Lanes, err = host.openLanes(states, len(custom.Initial)); err != nil {
		return "", err
	}
	var last watch.Round
	report := func(x *watch.Round) error {
		last = *x
		states.endRound(x.Round)
		host.noteRound(x)
		return p.reportRound(ctx, x)
	}
	began, advanced := time.Now(), false
	options := federated.Options{Cores: runtime.GOMAXPROCS(0), Dir: s.dir, Resume: s.resumes, Before: report, Amended: s.amend, Warn: p.Conn.Warn}
	l, params, err := federated.RunCustom(ctx, custom, options, func(x *watch.Round) error {
		advanced = true
		return cmp.Or(report(x), s.best.note(x))
	})
	if err != nil && !(advanced && errors.Is(err, context.Canceled)) {
		return "", err
	}
	result := rundir.Simulation{Record: custom.Record, Layout: l, Params: params, Last: &last, Measures: last.Measures,
		Took: time.Since(began), Ended: err == nil, Interrupted: err != nil}
	saveResult := func() error {
		summary, err := rundir.SaveSimulation(s.dir, result)
		digest = summary.Digest
		return err
	}
	if err != nil {
		return "", errors.Join(err, saveResult())
	}
	if err := states.Save(last.Round, saveResult); err != nil {
		return "", err
	}
	return digest, p.writeParams(params)
}

// reportFinished gives the parent the rounds and the parameters of the finished run in dir, and returns their digest.
func (p *parent) reportFinished(ctx context.Context, rec *job.Record, dir string, host clientHost) (string, error) {
	params, digest, err := finishedModel(dir, rec)
	var last uint64
	if err == nil {
		err = federated.ReadRounds(dir, func(x *watch.Round) error {
			last = x.Round
			host.noteRound(x)
			return p.reportRound(ctx, x)
		})
	}
	if err == nil && last != rundir.ReadSummary(dir).Step {
		err = fmt.Errorf("%s ends after round %d", watch.RoundsFile, last)
	}
	if err != nil {
		return "", attach.ErrUsage.Errorf("the result in %s is damaged: %w; delete that folder to repeat the run", dir, err)
	}
	return digest, p.writeParams(params)
}

// reportRound passes a completed round to the parent.
func (p *parent) reportRound(ctx context.Context, x *watch.Round) error {
	p.warnOfRejected(x)
	for subject, text := range x.SumWarnings() {
		p.warnOnce(subject, text)
	}
	_, err := p.callServer(ctx, call{Method: "round", Round: x.Round, Result: x}, nil)
	return err
}

// warnOfRejected warns the parent, once per run, that a client's update was dropped for exceeding federated.max_delta.
func (p *parent) warnOfRejected(r *watch.Round) {
	if p.spec.Federated.MaxDelta == 0 { // The limit is then that of the running sums, and the run itself has warned.
		return
	}
	if i := slices.IndexFunc(r.Clients, func(c watch.Drawn) bool { return c.Outcome == watch.TooLarge }); i >= 0 {
		p.warnOnce(watch.TooLarge, fmt.Sprintf("client %d in round %d: its update exceeds federated.max_delta, %v, and is left out; %s lists all such clients",
			r.Clients[i].Client, r.Round, p.spec.Federated.MaxDelta, watch.RoundsFile))
	}
}

// evaluateCentrally lets the parent evaluate params. It returns accuracy and loss first, then other metrics by name.
func (p *parent) evaluateCentrally(ctx context.Context, round uint64, params []float32) ([]measure.Value, error) {
	result, err := p.callServer(ctx, call{Method: "central", Round: round}, params)
	metrics := p.trimmed(result).Metrics
	var values []measure.Value
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		m := measure.Measure{Name: name, Title: name, Better: measure.DirectionOf(name)}
		switch x := metrics[name]; {
		case name == measure.Accuracy.Name && x >= 0 && x <= 1:
			m = measure.Accuracy
		case name == "loss":
			m = measure.TestLoss
		}
		values = append(values, m.Of(metrics[name]))
	}
	priority := map[string]int{measure.Accuracy.Name: -2, measure.TestLoss.Name: -1}
	slices.SortStableFunc(values, func(a, b measure.Value) int { return cmp.Compare(priority[a.Name], priority[b.Name]) })
	return values, err
}
