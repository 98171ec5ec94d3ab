package federated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"tributary/fedopt"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
	"tributary/optim"
)

// cohort holds the inputs and results of a round's clients. Its memory is reused from round to round.
//
// It either keeps each update until the round commits, or adds it to running sums at once. Both give bitwise identical
// results; [roundMemory] chooses.
type cohort struct {
	o     fedopt.LocalWork
	terms *plan.Worker // what an update must satisfy
	// limited is true if terms has a MaxDelta that the job lacks, because the updates of a round cannot be kept.
	limited bool
	memory  roundMemory
	// given holds the parameters that were sent to clients, by the step for which the clients were invited. An entry is
	// kept as long as a late update that was computed from it may still be aggregated.
	given    map[uint64][]float32
	attempt  *ledger.Round               // the attempt at a round to which trained belongs
	trained  map[int]*result             // by place, which is an index into the round's list of clients
	sums     *aggregate.Running[float32] // nil if the updates are kept
	vectors  []*fedopt.Round[float32]    // one for each kept update, or one for each core if there are sums
	states   *states                     // nil if clients keep no state
	rounding []*roundingCheck            // by core
	rounded  string                      // the first warning of those checks, which is due when a round uses the built-in aggregate
	warn     func(text string)
	warned   map[string]bool // the subjects about which [cohort.warnOnce] has warned
}

// result is the outcome of one client's training.
type result struct {
	report  watch.Drawn
	steps   int
	kept    *fedopt.Round[float32] // the update; nil if it went to the running sums
	warning string                 // set if the sum rounds much of the update away
}

func (s *simulation) newCohort(agg *aggregate.Runner[float32], o Options) (*cohort, error) {
	p := s.pipe
	work, err := p.Spec.LocalWork()
	if err != nil {
		return nil, err
	}
	c := &cohort{o: work, terms: p.Worker(), given: map[uint64][]float32{}, warn: o.Warn, warned: map[string]bool{}}
	c.memory = newRoundMemory(p, &work)
	c.memory.canAdd = c.memory.canAdd && s.hooks().Aggregate == nil
	if err := c.memory.check(); err != nil {
		return nil, err
	}
	if c.memory.adds(s.population.cores(), s.custom == nil || s.custom.Repeatable) || o.adds && c.memory.canAdd {
		c.sums = agg.NewRunning(rolesOf(&work)...)
	}
	if !c.memory.canKeep() && c.terms.MaxDelta == 0 && !p.Spec.HasSecureSum() && !p.Spec.IsPrivate() {
		c.terms.MaxDelta = job.DefaultMaxDelta
		c.limited = true
	}
	for range s.population.cores() {
		c.rounding = append(c.rounding, newRoundingCheck(p))
	}
	if work.Keeps() {
		c.states, err = newStates(o.Dir, p.Spec.Federated.Clients, p.Layout.P)
	}
	return c, err
}

// rolesOf returns the roles of the vectors that a client sends.
func rolesOf(o *fedopt.LocalWork) []optim.Role {
	if extra, ok := o.Extra(); ok {
		return []optim.Role{optim.Delta, extra}
	}
	return []optim.Role{optim.Delta}
}

func (c *cohort) warnOnce(subject, text string) {
	if c.warn != nil && !c.warned[subject] {
		c.warned[subject] = true
		c.warn(text)
	}
}

// reserve makes sure that c.vectors has n entries. Without deltas, the entries have no Delta.
func (c *cohort) reserve(n int, deltas bool) {
	size := c.terms.Layout.P
	for len(c.vectors) < n {
		x := &fedopt.Round[float32]{}
		if deltas {
			x.Delta = make([]float32, size)
		}
		if _, ok := c.o.Extra(); ok {
			x.Extra = make([]float32, size)
		}
		if c.o.Keeps() {
			x.State, x.Next = make([]float32, size), make([]float32, size)
		}
		c.vectors = append(c.vectors, x)
	}
}

// begin discards the results of earlier attempts.
func (c *cohort) begin(attempt *ledger.Round) {
	c.attempt = attempt
	c.trained = map[int]*result{}
	if c.sums != nil {
		c.sums.Reset()
	}
}

// forgetGiven deletes the entries of c.given that are older than the earliest invitation of any client in round r,
// because no client can still be training on those parameters.
func (c *cohort) forgetGiven(r *ledger.Round) {
	oldest := r.Step
	for _, step := range r.Asked {
		oldest = min(oldest, step)
	}
	maps.DeleteFunc(c.given, func(step uint64, _ []float32) bool { return step < oldest })
}

// keep writes to c.states the new state of each client whose update was aggregated in round r.
func (c *cohort) keep(r *watch.Round) (err error) {
	for place, x := range r.Clients {
		switch {
		case c.states == nil || x.Outcome != watch.Counted:
		case c.sums != nil:
			err = c.states.storeStaged(x.Client, place)
		default:
			err = c.states.store(x.Client, c.trained[place].kept.Next)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// train trains the clients whose updates count in round d, each on the version of the parameters that it received, and
// adds their outcomes to d. No client trains twice in one attempt at a round, unless its update is needed again.
func (f *federation) train(ctx context.Context, d *decided) error {
	if f.attempt != d.open {
		f.begin(d.open)
		f.given[d.open.Step] = handedOut(f.terms, f.params)
	}
	if f.custom != nil {
		f.custom.open = d.open
	}
	places := slices.DeleteFunc(d.counted(), func(place int) bool { return f.trained[place] != nil })
	err := f.trainPlaces(ctx, d, places)
	if err == nil && f.sums != nil {
		err = f.sums.Check()
	}
	if errors.Is(err, aggregate.ErrScale) {
		err = f.trainAgain(ctx, d)
	}
	for _, place := range slices.Sorted(maps.Keys(f.trained)) {
		x := f.trained[place]
		d.Clients[place] = x.report
		f.rounded = cmp.Or(f.rounded, x.warning)
		if x.report.Outcome == watch.TooLarge && f.limited {
			f.warnOnce("limit", fmt.Sprintf("client %d in round %d: %s", x.report.Client, d.Round.Round, plan.RunningSumsWarning()))
		}
	}
	return err
}

// trainAgain gives up the running sums, whose scale does not fit round d, and trains the clients of the valid updates
// again. The rest of the run keeps its updates, because the next rounds are likely to need that too.
func (f *federation) trainAgain(ctx context.Context, d *decided) error {
	if !f.memory.canKeep() {
		return fmt.Errorf("round %d: the clients' weights exceed what federated.max_examples leaves room for, and %w",
			d.Round.Round, f.memory.overBudget())
	}
	f.sums = nil
	f.vectors = nil
	var places []int
	for _, place := range slices.Sorted(maps.Keys(f.trained)) {
		if f.trained[place].report.Outcome == watch.Counted {
			delete(f.trained, place)
			places = append(places, place)
		}
	}
	return f.trainPlaces(ctx, d, places)
}

// trainPlaces fills f.trained for the given places of round d.
func (f *federation) trainPlaces(ctx context.Context, d *decided, places []int) error {
	cores := min(f.population.cores(), max(len(places), 1))
	if f.sums != nil {
		f.reserve(cores, !f.population.lends())
	} else {
		f.reserve(len(f.trained)+len(places), true)
	}
	var clients []int
	for _, place := range places {
		clients = append(clients, d.Clients[place].Client)
		x := &result{report: d.Clients[place]}
		if f.sums == nil {
			x.kept = f.vectors[len(f.trained)]
		}
		f.trained[place] = x
	}
	var beside []float32
	if f.pipe.Rule.Spec().Beside != "" {
		beside = f.run.Point(optim.Beside)
	}
	return f.deadline.callAll(ctx, fmt.Sprint("round ", d.Round.Round), cores, clients, func(ctx context.Context, core, i int) (bool, error) {
		u := update{cohort: f.cohort, result: f.trained[places[i]], d: d, place: places[i], core: core}
		err := u.make(ctx, f.population, beside)
		return u.report.Outcome == watch.Counted, err
	})
}

// combine aggregates the clients' updates of a round, as shards do.
func (f *federation) combine(d *decided) (in optim.Input[float32], err error) {
	if err := f.checkRejected(d); err != nil {
		f.saveCustom()
		return in, errors.Join(err, f.journal.writes.wait())
	}
	if f.sums != nil {
		in, err = f.sums.Step()
	} else {
		in, err = f.agg.Step(f.keptUpdates(d))
	}
	d.Loss = in.Loss
	d.SetPrivacy(d.Privacy)
	return in, err
}

// keptUpdates returns the valid updates of round d, in the order of their places.
func (c *cohort) keptUpdates(d *decided) (all []aggregate.Contribution[float32]) {
	for _, place := range slices.Sorted(maps.Keys(c.trained)) {
		if x := c.trained[place]; x.report.Outcome == watch.Counted {
			u := update{cohort: c, result: x, d: d, place: place}
			all = append(all, u.contribution(x.kept))
		}
	}
	return all
}

// checkRejected returns an error if an update of round d was rejected, and the job halts for that.
func (f *federation) checkRejected(d *decided) error {
	for _, place := range slices.Sorted(maps.Keys(f.trained)) {
		c := &f.trained[place].report
		if c.Outcome == watch.Counted || c.Outcome == watch.TooLate || f.pipe.NullBad {
			continue
		}
		why := ErrNotFinite
		if c.Outcome == watch.TooLarge && f.limited {
			return fmt.Errorf("round %d: the delta of client %d is too large: %s", d.Round.Round, c.Client, plan.RunningSumsWarning())
		}
		if c.Outcome == watch.TooLarge {
			why = fmt.Errorf("beyond federated.max_delta, %v", f.terms.MaxDelta)
		}
		return fmt.Errorf("round %d: the delta of client %d is %w: want a smaller federated.local.lr, or on_bad: null to leave such clients out", d.Round.Round, c.Client, why)
	}
	return nil
}
