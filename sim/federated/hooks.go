package federated

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"tributary/fedopt"
	"tributary/job"
	"tributary/ledger"
	"tributary/optim"
	"tributary/round"
)

// Hooks are the parts of a strategy that run the user's code. Each may be nil, and an error ends the run. A resumed run
// calls them again for the rounds since it was saved.
type Hooks struct {
	// Configure chooses who trains in q.Round among q.Clients. It is called again if the round is repeated.
	Configure func(ctx context.Context, q *round.Question) (round.Choice, error)
	// Aggregate may replace params, the model that the given clients have trained in a round, by their aggregate, and
	// reports whether it did. The job's optimizer applies the difference.
	Aggregate func(ctx context.Context, round uint64, params []float32, clients []int) (bool, error)
	// AfterRound sees the model after q.Round and the clients' answers, and reports whether the run ends there.
	AfterRound func(ctx context.Context, q *round.Question, params []float32) (stop bool, err error)
}

// Check returns an error if the job cannot follow the hooks.
func (h *Hooks) Check(s *job.Spec) error {
	switch err := round.CheckChoosing(s.StragglerPolicy(), s.IsPrivate()); {
	case h.Configure != nil && err != nil:
		return err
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

// chooser returns the function that asks Configure who trains in the round at a step, or nil without that hook.
func (f *federation) chooser(ctx context.Context) func(step, try uint64) (round.Choice, error) {
	configure, spec := f.hooks().Configure, f.pipe.Spec
	if configure == nil {
		return nil
	}
	clients := make([]int, spec.Federated.Clients)
	for i := range clients {
		clients[i] = i
	}
	return func(step, _ uint64) (round.Choice, error) {
		choice, err := configure(ctx, &round.Question{Round: step + 1, Clients: clients})
		if err == nil && !choice.Among(clients) {
			err = fmt.Errorf("configure chose a client that does not exist: want numbers from 0 to %d", len(clients)-1)
		} else if err == nil {
			err = choice.Check(spec.Places(), spec.StragglerPolicy(), spec.IsPrivate())
		}
		if err != nil {
			return nil, fmt.Errorf("round %d: %w", step+1, err)
		}
		return choice, nil
	}
}

// earlierChoices returns a function that repeats what Configure chose before the run was resumed.
func (j *journal) earlierChoices() (func(step, try uint64) (round.Choice, error), error) {
	choices := map[[2]uint64]round.Choice{}
	lines := bufio.NewScanner(io.NewSectionReader(j.decisions, 0, j.from.Decisions))
	for lines.Buffer(nil, math.MaxInt); lines.Scan(); {
		var d ledger.Decision // Decode would refuse a round that is too large for a cluster.
		if err := json.Unmarshal(lines.Bytes(), &d); err != nil {
			return nil, fmt.Errorf("%s: %w", j.decisions.Name(), err)
		}
		if r := d.Round; r != nil && r.Configs != nil {
			choice := round.Choice{}
			for rank, client := range r.Clients {
				choice[client] = []byte(r.Config(rank))
			}
			choices[[2]uint64{r.Step, r.Try}] = choice
		}
	}
	return func(step, try uint64) (round.Choice, error) { return choices[[2]uint64{step, try}], nil }, lines.Err()
}

// aggregateByHook lets the hook Aggregate replace the built-in aggregate in of round d.
func (f *federation) aggregateByHook(ctx context.Context, d *decided, in *optim.Input[float32]) error {
	hook := f.hooks().Aggregate
	if hook == nil || in.Null {
		return nil
	}
	var clients []int
	for _, place := range d.counted() {
		clients = append(clients, d.Clients[place].Client)
	}
	model := f.given[d.open.Step]
	x := fedopt.Round[float32]{X: model, Delta: slices.Clone(model), Buffers: f.custom.buffers}
	replaced, err := hook(ctx, d.Round.Round, x.Delta, clients)
	if replaced && err == nil {
		x.ToDelta()
		in.G[optim.Delta], in.Buffers = x.Delta, x.Delta
	}
	return err
}

// afterRound calls the hook AfterRound for the round that has just been recorded.
func (f *federation) afterRound(ctx context.Context) (stop bool, err error) {
	hook := f.hooks().AfterRound
	if hook == nil {
		return false, nil
	}
	q := f.custom.report
	if f.pipe.Spec.IsPrivate() { // The clients' answers have no noise.
		q.Fit, q.Evaluation = nil, nil
	}
	return hook(ctx, &q, f.served)
}
