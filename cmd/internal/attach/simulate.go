package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"tributary/cmd/internal/rundir"
	"tributary/job"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/privacy"
	"tributary/sim/federated"
	"tributary/watch"
	"tributary/worker"
)

// simulationOptions are the settings of a simulation besides its job.
type simulationOptions struct {
	Dir     string `json:"dir"` // the run's folder; empty means a new one under runs/
	Resume  bool   `json:"resume"`
	Central bool   `json:"central"` // whether the parent evaluates the model after a round
}

// newFederatedJob returns the record and the initial parameters of the job that the parent process describes in q. If
// the job's field model.init names a file, the parameters come from that file. Otherwise they come from shared memory.
func (p *parent) newFederatedJob(q *request) (*job.Record, []float32, error) {
	spec, err := parseJob(q.Job)
	if err != nil {
		return nil, nil, err
	}
	if err := rundir.ReadRoster(spec); err != nil {
		return nil, nil, errUsage.wrap(err)
	}
	if !spec.OwnWorkers() || !spec.HasRegisteredClients() {
		return nil, nil, errUsage.errorf("the job needs model.kind: tensors and data.name: local")
	}
	rec := job.NewRecord(spec, nil)
	pipe, err := plan.CompileAlone(rec)
	if err != nil {
		return nil, nil, errUsage.wrap(err)
	}
	p.spec = rec.Spec
	if spec.Model.Init != "" {
		initial, err := worker.InitialParams(spec, pipe.Layout)
		return rec, initial, err
	}
	if info, err := p.Memory.Stat(); err != nil || info.Size() < 4*int64(pipe.Layout.P) {
		return nil, nil, errUsage.errorf("the parent's memory lacks the %d initial parameters", pipe.Layout.P)
	}
	initial := make([]float32, pipe.Layout.P)
	return rec, initial, p.readParams(initial)
}

// simulate runs a federated job whose clients run in the parent, and writes the results to the run's folder. If the
// parent exits or a client fails, the folder keeps the state after the last complete round.
func (p *parent) simulate(ctx context.Context, q *request) (r reply, err error) {
	rec, initial, err := p.newFederatedJob(q)
	if err != nil {
		return r, err
	}
	hooks := p.hooks(q.Hooks)
	if err := hooks.Check(rec.Spec); err != nil {
		return r, errUsage.wrap(err)
	}
	if r.Dir, err = runFolder(q.Simulation, rec.Spec); err != nil {
		return r, errUsage.wrap(err)
	}
	unlock, err := rundir.Lock(r.Dir)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, unlock()) }()

	if rec.Spec.IsPrivate() {
		p.warnOnce("privacy", strings.Join(append(rec.Spec.PrivacyWarnings(), privacy.NotPrivate), "; "))
	}
	var last watch.Round
	report := func(x *watch.Round) error {
		last = *x
		p.warnOfRejected(x)
		for subject, text := range x.SumWarnings() {
			p.warnOnce(subject, text)
		}
		_, err := p.call(ctx, call{Method: "round", Round: x.Round, Result: x}, nil)
		return err
	}
	custom := federated.Custom{Record: rec, Initial: initial, Site: p, Hooks: hooks}
	if q.Simulation.Central {
		custom.Evaluate = p.evaluateCentrally
	}
	began := time.Now()
	options := federated.Options{Cores: runtime.GOMAXPROCS(0), Dir: r.Dir, Resume: q.Simulation.Resume, Before: report,
		Warn: p.warn}
	l, params, err := federated.RunCustom(ctx, custom, options, report)
	if last.Round == 0 || err != nil && !errors.Is(err, context.Canceled) {
		return r, err
	}
	summary, saveErr := rundir.SaveSimulation(r.Dir, rundir.Simulation{Record: rec, Layout: l, Params: params, Last: &last,
		Measures: last.Measures, Took: time.Since(began), Ended: err == nil})
	r.Digest = summary.Digest
	return r, errors.Join(err, saveErr, p.writeParams(params))
}

// runFolder returns the folder of a simulation, which it creates unless the run resumes. For a resumed run it copies
// privacy.large_orders from the stored job into spec, so that the privacy accounting stays the same.
func runFolder(o simulationOptions, spec *job.Spec) (string, error) {
	exists := o.Dir != "" && rundir.Exists(filepath.Join(o.Dir, rundir.JobFile))
	switch {
	case o.Resume && !exists:
		return "", errors.New("resume=True needs the folder of an interrupted run: pass it as dir=")
	case o.Resume && !rundir.Exists(filepath.Join(o.Dir, rundir.StateFile)):
		return "", fmt.Errorf("the run in %s has finished, or is no simulation: choose another dir= and leave out resume=True", o.Dir)
	case o.Resume:
		file, err := os.ReadFile(filepath.Join(o.Dir, rundir.JobFile))
		if was, err := rundir.ParseJob(file); err == nil { // The other fields are checked when the run resumes.
			spec.Privacy.LargeOrders = was.Privacy.LargeOrders
		}
		return o.Dir, err
	case exists:
		return "", fmt.Errorf("%s holds an earlier run: choose another dir=, or continue an interrupted run with resume=True", o.Dir)
	}
	dir, err := rundir.Create(o.Dir, spec, "")
	if folder := (*rundir.FolderError)(nil); errors.As(err, &folder) {
		folder.Option = "dir="
	}
	return dir, err
}

// warnOfRejected warns the parent, once per run, that a client's update was dropped for exceeding federated.max_delta.
func (p *parent) warnOfRejected(r *watch.Round) {
	if i := slices.IndexFunc(r.Clients, func(c watch.Drawn) bool { return c.Outcome == watch.TooLarge }); i >= 0 {
		p.warnOnce(watch.TooLarge, fmt.Sprintf("client %d in round %d: its update exceeds federated.max_delta, %v, and is left out; %s lists all such clients",
			r.Clients[i].Client, r.Round, p.spec.Federated.MaxDelta, watch.RoundsFile))
	}
}

// evaluateCentrally lets the parent evaluate params. It returns accuracy and loss first, then other metrics by name.
func (p *parent) evaluateCentrally(ctx context.Context, round uint64, params []float32) ([]measure.Value, error) {
	result, err := p.call(ctx, call{Method: "central", Round: round}, params)
	metrics := p.trimmed(result).Metrics
	var values []measure.Value
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		m := measure.Measure{Name: name, Title: name, Better: measure.Higher}
		switch x := metrics[name]; {
		case name == measure.Accuracy.Name && x >= 0 && x <= 1:
			m = measure.Accuracy
		case name == "loss":
			m = measure.TestLoss
		case strings.Contains(name, "loss") || strings.Contains(name, "error"):
			m.Better = measure.Lower
		}
		values = append(values, m.Of(metrics[name]))
	}
	priority := map[string]int{measure.Accuracy.Name: -2, measure.TestLoss.Name: -1}
	slices.SortStableFunc(values, func(a, b measure.Value) int { return cmp.Compare(priority[a.Name], priority[b.Name]) })
	return values, err
}
