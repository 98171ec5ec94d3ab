// Package federated simulates a federated or decentralised job in one process, without a cluster. It first decides the
// outcome of each round in virtual time, with the cluster's own code for opening rounds and for the quorum ([clock]).
// It then trains the selected clients on all cores. The parameters are bitwise identical to those of a cluster that
// makes the same decisions, because training, aggregation and update rule are the same code, and sums run in cohort
// order for any number of cores.
package federated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"tributary/checkpoint"
	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/privacy"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
	"tributary/worker"
)

// Options configures a simulated run. Only Replay affects the resulting model.
type Options struct {
	Cores int // the number of clients that train at a time; 0 means one
	// Dir is the directory for [watch.RoundsFile], [DecisionsFile] and the state that is needed to resume. If it is
	// empty, nothing is written. Decentralized jobs write no decisions, and only [Custom] ones can be resumed.
	Dir    string
	Resume bool // resume the run in Dir
	// Before, if set, is called for each round that the run had completed before it was resumed.
	Before func(*watch.Round) error
	// Otherwise, if set, is called when a resumed run was begun by a release whose arithmetic gives different bits. The
	// argument made is the number of completed rounds, and the argument was is that release's [job.Spec.Numerics].
	Otherwise func(made uint64, was int)
	Replay    string // file with the decisions of a simulation or a cluster to replay
	// Amended, if set, is called when a [Custom] run resumes with other settings or sites, before it saves them. They
	// apply from the given round on.
	Amended func(round uint64, changes []string) error
	// Warn, if set, is called with a warning about the job's settings, on the calling goroutine.
	Warn func(text string)
	// saves lets tests choose the rounds after which the run is saved. If it is nil, the run is saved periodically.
	saves func(round uint64) bool
	// adds lets tests use running sums in small rounds too.
	adds bool
}

// Run trains until the last round or until ctx is done, and returns the layout and the parameters to serve. After an
// error it returns the parameters of the last complete round. It calls the function each after every round, on the
// calling goroutine.
func Run(ctx context.Context, task *worker.Task, o Options, each func(*watch.Round) error) (*layout.Layout, []float32, error) {
	rec, err := task.Record()
	if err != nil {
		return nil, nil, err
	}
	pipe, err := plan.CompileAlone(rec)
	if err != nil {
		return nil, nil, err
	}
	s := &simulation{task: task, pipe: pipe}
	s.population = builtIn{s}
	if !o.Resume { // A resumed run loads its saved parameters, and the file of initial ones may be gone.
		if s.first, err = task.InitialParams(pipe.Layout); err != nil {
			return nil, nil, err
		}
	}
	for range max(o.Cores, 1) {
		c, err := task.NewClients()
		if err != nil {
			return nil, nil, err
		}
		s.clients = append(s.clients, c)
	}
	return s.run(ctx, rec, o, each)
}

func (s *simulation) run(ctx context.Context, rec *job.Record, o Options, each func(*watch.Round) error) (*layout.Layout, []float32, error) {
	var custom *Custom
	if s.custom != nil {
		custom = &s.custom.Custom
	}
	j, err := openJournal(o, rec, custom, each)
	if err != nil {
		return nil, nil, err
	}
	s.journal = j
	if states := s.siteStates(); states != nil {
		if err := states.Rewind(j.from.Round); err != nil {
			return nil, nil, errors.Join(err, j.close())
		}
	}
	var w []float32
	if s.pipe.Spec.IsDecentralized() {
		w, err = s.decentralized(ctx, o)
	} else {
		w, err = s.federated(ctx, o)
	}
	return s.pipe.Layout, w, errors.Join(err, j.close())
}

type simulation struct {
	pipe       *plan.Pipeline
	first      []float32 // the initial parameters; nil if they are generated from the seed
	population population
	journal    *journal
	custom     *customClients // the population of a [Custom] job, and otherwise nil
	deadline   *siteDeadline  // nil unless real sites have a deadline

	// The next fields are set only for a built-in model.
	task    *worker.Task
	clients []*worker.Clients // one per core
}

// spread calls f for i from 0 to n−1 on all cores. Each goroutine has its own workspace c.
func (s *simulation) spread(ctx context.Context, n int, f func(c *worker.Clients, i int)) error {
	return parallel(ctx, len(s.clients), n, func(core, i int) error {
		f(s.clients[core], i)
		return nil
	})
}

// parallel calls f for i from 0 to n−1 on the given number of cores, until a call fails or ctx is done.
func parallel(ctx context.Context, cores, n int, f func(core, i int) error) error {
	g, running := errgroup.WithContext(ctx)
	var next atomic.Int64 // Clients differ in size, so a free goroutine takes the next one.
	for core := range cores {
		g.Go(func() error {
			for i := int(next.Add(1)) - 1; i < n && running.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := f(core, i); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	}
	return g.Wait()
}

func (s *simulation) start() []float32 {
	w := make([]float32, s.pipe.Layout.P)
	if copy(w, s.first) > 0 {
		return w
	}
	s.pipe.Layout.InitParams(s.pipe.Seed, layout.Range{Hi: len(w)}, w)
	return w
}

// evaluates reports whether the model is evaluated after a round.
func (s *simulation) evaluates(round uint64) bool {
	every := s.pipe.Spec.Eval.Every
	return every > 0 && round%every == 0 || round == s.pipe.Spec.StepCount()
}

// federation is the state of a federated job between two rounds.
type federation struct {
	*simulation
	decider
	*cohort
	run   *optim.Runner[float32]
	agg   *aggregate.Runner[float32]
	done  uint64 // the number of completed rounds
	saved uint64 // that number at the latest save
	// params are the parameters after those rounds, and served the ones to evaluate and serve. They may be the same
	// memory, which nothing changes.
	params, served []float32
	empty          int // rounds in a row without any update
}

func (s *simulation) federated(ctx context.Context, o Options) (_ []float32, err error) {
	f := &federation{simulation: s, served: s.start()}
	p := s.pipe
	f.run = optim.NewRunner(p.Rule, p.Layout, f.served, optim.RunnerOptions{Seed: p.Spec.Seed})
	f.agg = aggregate.NewRunner(p.Agg, p.Layout, aggregate.RunnerOptions{Ranks: p.Spec.Federated.Clients, Seed: p.Spec.Seed, Each: func(n int, do func(i int)) {
		_ = parallel(context.Background(), max(o.Cores, 1), n, func(_, i int) error { do(i); return nil }) // This cannot fail, because its context never ends.
	}})
	f.agg.SetSecret(privacy.SimulationKey(p.Spec.Seed))
	if f.cohort, err = s.newCohort(f.agg, o); err != nil {
		return f.served, err
	}
	defer func() { err = errors.Join(err, s.journal.writes.wait(), f.states.close()) }()
	if f.decider, err = newDecider(s.inVirtualTime(p.Spec), s.journal.replay); err != nil {
		return f.served, err
	}
	clock, _ := f.decider.(*clock)
	if o.Resume && clock != nil && o.Dir != "" {
		if err := f.journal.recall(clock); err != nil {
			return f.served, err
		}
	}
	if o.Resume {
		if err := f.resume(o.Before); err != nil {
			return f.served, err
		}
	}
	if clock != nil {
		clock.choose, clock.train = f.chooser(ctx), nil
		clock.deadline = s.deadline
		if p.NullBad && p.Privacy == nil || s.deadline != nil { // Otherwise the training does not affect which clients count.
			clock.train = func(d *decided) error { return f.train(ctx, d) }
		}
	}
	f.setParams(f.run.Params())
	f.save() // Saving now records the replay file, in case the run is killed early.
	if err := s.journal.writes.wait(); err != nil {
		return f.served, err
	}
	err = f.rounds(ctx)
	return f.served, err
}

// rounds runs the remaining rounds, and saves the run between them.
func (f *federation) rounds(ctx context.Context) error {
	if f.pipe.Spec.StepCount() == 0 {
		err := f.evaluateInitial(func(r *watch.Round) error { return f.population.evaluate(ctx, f.served, r) })
		if err == nil {
			f.save()
		}
		return err
	}
	for f.done < f.pipe.Spec.StepCount() && !f.journal.stopped {
		before := f.done
		err := f.round(ctx)
		// A cancelled round is complete or has changed nothing. But one that lacks the user's evaluation or AfterRound
		// is repeated by a resumed run.
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) && (f.custom == nil || f.done == before) {
			f.saveNew()
		}
		if err != nil {
			return err
		}
		if f.journal.stopped, err = f.afterRound(ctx); err != nil {
			return err // The round is not saved, so a resumed run repeats it and calls AfterRound again.
		}
		if f.journal.due(f.done) {
			f.save()
		}
	}
	f.saveCustom()
	return nil
}

// decideNext decides the next round, with the settings and the clients of its period.
func (f *federation) decideNext() (*decided, error) {
	for _, p := range f.journal.periods {
		if c, ok := f.decider.(*clock); ok && p.After == f.done {
			p.Spec = f.inVirtualTime(p.Spec)
			c.enter(p)
		}
	}
	return f.next()
}

// setParams takes params, a copy of the optimizer's parameters, as the model.
func (f *federation) setParams(params []float32) {
	f.params, f.served = params, params
	if f.pipe.Rule.Spec().Eval != "" {
		f.served = f.run.Point(optim.Eval)
	}
}

// round runs one round: it decides which clients count, trains them, aggregates their updates, applies the update rule
// and stores the clients' states.
func (f *federation) round(ctx context.Context) error {
	d, err := f.decideNext()
	if err != nil {
		f.saveCustom()
		f.journal.decide(d)
		return err
	}
	f.forgetGiven(d.open)
	if err := f.train(ctx, d); err != nil {
		f.saveCustom()
		return err
	}
	if err := f.journal.writes.wait(); err != nil { // A save reads the state that the rest of the round changes.
		return err
	}
	f.population.summarize(d.Round)
	in, err := f.combine(d)
	if err = cmp.Or(err, f.countEmpty(d)); err != nil {
		return errors.Join(err, f.journal.write(d))
	}
	returned, err := f.aggregateByHook(ctx, d, &in)
	if err != nil {
		return err
	}
	if returned == nil && f.rounded != "" {
		f.warnOnce("rounding", f.rounded)
	}
	in.LR = f.pipe.LR(d.Round.Round)
	f.run.Step(in)
	if returned != nil && onlyAdds(&f.pipe.Spec.Optimizer, in.LR) {
		f.run.SetParams(returned)
	}
	params := f.run.Params()
	if wire.FirstNonFinite(params) >= 0 {
		return errors.Join(fmt.Errorf("round %d: the server's step made a parameter %w: want a smaller optimizer.hyper.lr", d.Round.Round, ErrNotFinite), f.journal.write(d))
	}
	if err := f.keep(d.Round); err != nil {
		return err
	}
	f.setParams(params)
	f.done = d.Round.Round
	if err := f.compare(d); err != nil {
		return err
	}
	d.served = f.served
	f.journal.decide(d)
	err = f.evaluate(ctx, d)
	return errors.Join(err, f.journal.round(d.Round)) // The round has changed the model, so it is recorded even without metrics.
}

// countEmpty counts consecutive rounds without a usable update, and fails when a cluster would halt the job for them.
func (f *federation) countEmpty(d *decided) error {
	switch {
	case len(d.Clients) == 0:
		return nil
	case len(d.counted()) > 0:
		f.empty = 0
		return nil
	}
	if f.empty++; uint64(f.empty) < min(round.MaxEmpty, f.pipe.Spec.StepCount()) {
		return nil
	}
	reasons := map[string]int{}
	for _, c := range d.Clients {
		reasons[cmp.Or(c.Reason, c.Outcome)]++
	}
	return errors.New(round.NoUpdates(d.Round.Round, f.empty, reasons))
}

// evaluate adds the model's metrics to a round, if they are due.
func (f *federation) evaluate(ctx context.Context, d *decided) error {
	if f.evaluates(f.done) {
		return f.population.evaluate(ctx, f.served, d.Round)
	}
	return nil
}

// compare returns an error if the parameters after round d of a replay differ from those of the original run.
func (f *federation) compare(d *decided) error {
	if d.want == "" {
		return nil
	}
	if d.digest = checkpoint.Digest(f.served); d.want != d.digest {
		return fmt.Errorf("round %d: %w: the parameters have the digest %.12s here, and %.12s in the run that is replayed; all earlier digests were equal. Use the same job, data, version and kind of processor", f.done, ErrDiffers, d.digest, d.want)
	}
	return nil
}
