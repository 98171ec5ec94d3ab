package federated

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"tributary/aggregate"
	"tributary/fedopt"
	"tributary/job"
	"tributary/ledger"
	"tributary/optim"
	"tributary/watch"
	"tributary/worker"
)

// cohort holds the inputs and results of a round's clients. Its memory is reused from round to round.
type cohort struct {
	o fedopt.LocalWork
	n int // the number of parameters
	// given holds the parameters that were sent to clients, by the step for which the clients were invited. An entry is
	// kept as long as a late update that was computed from it may still be aggregated.
	given   map[uint64][]float32
	attempt *ledger.Round   // the attempt at a round to which trained belongs
	trained map[int]*result // by place, which is an index into the round's list of clients
	results []*result       // the memory of trained, followed by spare entries
	states  *states         // nil if clients keep no state
}

// result is the outcome of one client's training.
type result struct {
	fedopt.Round[float32]
	report watch.Drawn
}

func newCohort(spec *job.Spec, n int, dir string) (*cohort, error) {
	o, err := spec.LocalWork()
	if err != nil {
		return nil, err
	}
	c := &cohort{o: o, n: n, given: map[uint64][]float32{}}
	if need := job.Bytes(4 * spec.Federated.Trained() * n * vectors(&o)); need > spec.MemoryBudget {
		return nil, fmt.Errorf("the deltas of the %d clients of a round take %v, and memory_budget is %v: want a smaller federated.fraction_train or a larger budget", spec.Federated.Trained(), need, spec.MemoryBudget)
	}
	if o.Keeps() {
		c.states, err = newStates(dir, spec.Federated.Clients, n)
	}
	return c, err
}

// room allocates the buffers for one client's local training in a round.
func (c *cohort) room() fedopt.Round[float32] {
	r := fedopt.Round[float32]{Delta: make([]float32, c.n)}
	if _, ok := c.o.Extra(); ok {
		r.Extra = make([]float32, c.n)
	}
	if c.o.Keeps() {
		r.State, r.Next = make([]float32, c.n), make([]float32, c.n)
	}
	return r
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
func (c *cohort) keep(r *watch.Round) error {
	for place, x := range r.Clients {
		if c.states != nil && x.Outcome == watch.Counted {
			if err := c.states.store(x.Client, c.trained[place].Next); err != nil {
				return err
			}
		}
	}
	return nil
}

// train trains the clients whose updates count in round d, each on the version of the parameters that it received, and
// adds their outcomes to d. No client trains twice in one attempt at a round.
func (f *federation) train(ctx context.Context, d *decided) error {
	if f.attempt != d.open {
		f.attempt, f.trained = d.open, map[int]*result{}
		f.given[d.open.Step] = handedOut(f.pipe.Worker(), f.run.Params())
	}
	if f.custom != nil {
		f.custom.open = d.open
	}
	places := slices.DeleteFunc(d.counted(), func(place int) bool { return f.trained[place] != nil })
	for _, place := range places {
		if len(f.results) == len(f.trained) {
			f.results = append(f.results, &result{Round: f.room()})
		}
		next := f.results[len(f.trained)]
		next.report = d.Clients[place]
		f.trained[place] = next
	}
	err := f.trainPlaces(ctx, d, places)
	for place, x := range f.trained {
		d.Clients[place] = x.report
	}
	return err
}

// trainPlaces fills f.trained for the given places of round d.
func (f *federation) trainPlaces(ctx context.Context, d *decided, places []int) error {
	var beside []float32
	if f.pipe.Rule.Spec().Beside != "" {
		beside = f.run.Point(optim.Beside)
	}
	p := f.pipe.Worker()
	extra, more := f.o.Extra()
	return parallel(ctx, f.population.cores(), len(places), func(core, i int) error {
		made := f.trained[places[i]]
		c, x, step := &made.report, &made.Round, d.on(places[i])
		if f.states != nil {
			if err := f.states.load(c.Client, x.State); err != nil {
				return err
			}
		}
		x.X, x.Beside = f.given[step], beside
		if err := f.population.train(ctx, core, step+1, c, x); err != nil {
			return err
		}
		why := worker.Refused(p, x)
		if why == watch.TooLarge && p.SecureSum != nil {
			return fmt.Errorf("round %d: the update of client %d is too large, and secure_sum needs every site: %s",
				step+1, c.Client, p.MaxDeltaAdvice(x.Delta, float64(c.Examples)))
		}
		if why != "" && p.SecureSum != nil {
			return fmt.Errorf("round %d: the update of client %d is %s, and secure_sum needs every site", step+1, c.Client, why)
		}
		if err := p.CheckSummand(x.Delta, float64(c.Examples)); err != nil {
			return fmt.Errorf("client %d in round %d: %w", c.Client, step+1, err)
		}
		if why != "" {
			c.Outcome, c.Loss = why, 0
			return nil
		}
		travel(p, x.Delta, c.Client, step, optim.Delta)
		if more {
			travel(p, x.Extra, c.Client, step, extra)
		}
		return nil
	})
}

// combine aggregates the clients' updates of a round, as shards do.
func (f *federation) combine(d *decided) (optim.Input[float32], error) {
	sent := make([]aggregate.Contribution[float32], len(f.trained))
	extra, more := f.o.Extra()
	var bad error
	for i, place := range slices.Sorted(maps.Keys(f.trained)) {
		c, x, step := &d.Clients[place], f.trained[place], d.on(place)
		sent[i].Meta = aggregate.Meta{Rank: c.Client, Examples: float64(c.Examples), Loss: c.Loss, Steps: uint64(x.Steps), Staleness: d.open.Step - step}
		if sent[i].G[optim.Delta] = x.Delta; more {
			sent[i].G[extra] = x.Extra
		}
		if c.Outcome == watch.Counted {
			f.rounding.Check(c.Client, float64(c.Examples), &x.Round)
		}
		if sent[i].Null = c.Outcome != watch.Counted; sent[i].Null && !f.pipe.NullBad && bad == nil {
			why := ErrNotFinite
			if c.Outcome == watch.TooLarge {
				why = fmt.Errorf("beyond federated.max_delta, %v", f.pipe.Worker().MaxDelta)
			}
			bad = fmt.Errorf("round %d: the delta of client %d is %w: want a smaller federated.local.lr, or on_bad: null to leave such clients out", d.Round.Round, c.Client, why)
		}
	}
	if bad != nil {
		return optim.Input[float32]{}, bad
	}
	in, err := f.agg.Step(sent)
	d.Loss = in.Loss
	d.SetPrivacy(d.Privacy)
	return in, err
}
