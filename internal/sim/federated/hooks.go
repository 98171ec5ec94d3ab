package federated

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"tributary/fedopt"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/job"
	"tributary/optim"
)

// Hooks let the user's code replace parts of the server's federated strategy. Each hook may be nil, and an error ends
// the run. A resumed run calls the hooks again for the rounds after its last save.
type Hooks struct {
	// Configure chooses which of q.Clients train in round q.Round. It is called again if the round is retried.
	Configure func(ctx context.Context, q *round.Question) (round.Choice, error)
	// Aggregate replaces the built-in aggregation. params holds the model at the start of the round. The hook may
	// overwrite params with the aggregate of the given clients' trained models, and reports whether it did. The job's
	// optimizer then takes the change of params as the round's update. If it only adds each update, as in FedAvg, the
	// model is exactly the hook's.
	Aggregate func(ctx context.Context, round uint64, params []float32, clients []int) (bool, error)
	// AfterRound receives a copy of the model after round q.Round and the clients' metrics in q. It returns true to end
	// the run.
	AfterRound func(ctx context.Context, q *round.Question, params []float32) (stop bool, err error)
}

// Check returns an error if the job's settings rule out one of the hooks that are set.
func (h *Hooks) Check(s *job.Spec) error {
	switch err := round.CheckChoosing(s.StragglerPolicy(), s.IsPrivate()); {
	case s.IsDecentralized() && (h.Configure != nil || h.Aggregate != nil || h.AfterRound != nil):
		return errors.New("hooks: they replace parts of a server, and nodes have none: leave them out; evaluate= receives the mean model")
	case h.Configure != nil && err != nil:
		return err
	case h.Configure != nil && s.HasSecureSum():
		return protocol.ErrConfigureSecure
	case h.Aggregate != nil && s.HasSecureSum():
		return errors.New("aggregate does not go with secure_sum, because it needs each update: leave it out")
	case h.Aggregate != nil && s.IsPrivate():
		return errors.New("aggregate does not go with privacy, because it would bypass the clipping and the noise: leave it out")
	case h.Aggregate != nil && s.Encoding.Push != job.F32:
		return errors.New("aggregate receives the clients' arrays as they return them: leave out encoding.push")
	}
	return nil
}

// hooks returns the user's hooks. A job with a built-in model has none.
func (s *simulation) hooks() Hooks {
	if s.custom == nil {
		return Hooks{}
	}
	return s.custom.Hooks
}

// chooser returns a function that calls the hook Configure and validates the clients it chose, or nil without the hook.
func (f *federation) chooser(ctx context.Context) func(step, try uint64) (round.Choice, error) {
	configure, spec := f.hooks().Configure, f.inVirtualTime(f.pipe.Spec)
	if configure == nil {
		return nil
	}
	clients := f.journal.periods.last().clients()
	return func(step, _ uint64) (round.Choice, error) {
		choice, err := configure(ctx, &round.Question{Round: step + 1, Clients: clients})
		if err == nil && !choice.Among(clients) {
			err = fmt.Errorf("configure chose a client that does not exist or is absent: want numbers from 0 to %d that it was given", spec.Federated.Clients-1)
		} else if err == nil {
			err = choice.Check(spec.Places(), spec.StragglerPolicy(), spec.IsPrivate())
		}
		if err != nil {
			return nil, fmt.Errorf("round %d: %w", step+1, err)
		}
		return choice, nil
	}
}

// aggregateByHook calls the hook Aggregate for round d. If the hook returns an aggregate, that replaces the built-in
// aggregate in *in. The result is the hook's model, or nil.
func (f *federation) aggregateByHook(ctx context.Context, d *decided, in *optim.Input[float32]) ([]float32, error) {
	hook := f.hooks().Aggregate
	if hook == nil || in.Null {
		return nil, nil
	}
	var clients []int
	for _, place := range d.counted() {
		clients = append(clients, d.Clients[place].Client)
	}
	model := f.given[d.open.Step]
	returned := slices.Clone(model)
	if replaced, err := hook(ctx, d.Round.Round, returned, clients); !replaced || err != nil {
		return nil, err
	}
	x := fedopt.Round[float32]{X: model, Delta: in.G[optim.Delta], Buffers: f.custom.buffers}
	setDelta(&x, returned)
	in.Buffers = x.Delta
	return returned, nil
}

// onlyAdds reports whether a step of the optimizer with the rate lr adds the round's update, and does nothing else.
func onlyAdds(o *job.Optimizer, lr float64) bool {
	for name, value := range o.Hyper {
		if text := fmt.Sprint(value); name != "lr" && text != "0" && text != "false" {
			return false
		}
	}
	return o.Rule == "sgd" && lr == 1 && o.Clip == optim.ClipSpec{} && o.Project == "" && len(o.Groups) == 0
}

// afterRound calls the hook AfterRound for the round that has just been recorded.
func (f *federation) afterRound(ctx context.Context) (stop bool, err error) {
	hook := f.hooks().AfterRound
	if hook == nil {
		return false, nil
	}
	q := f.custom.report
	if f.pipe.Spec.IsPrivate() { // The clients' answers carry no privacy noise, so the hook must not see them.
		q.Fit, q.Evaluation = nil, nil
	}
	return hook(ctx, &q, slices.Clone(f.served))
}
