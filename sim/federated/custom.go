package federated

import (
	"context"
	"fmt"
	"slices"

	"tributary/fedopt"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/ledger"
	"tributary/measure"
	"tributary/round"
	"tributary/watch"
	"tributary/worker"
)

// Custom is a federated job whose clients have their own code and data.
type Custom struct {
	Record  *job.Record
	Initial []float32 // Initial holds the initial parameters.
	// Site runs the training and evaluation code of every client, one client at a time. Unlike on a cluster, any error
	// from Site ends the run.
	Site worker.Site
	// Evaluate, if set, evaluates the model centrally after a round. It returns the main metric first.
	Evaluate func(ctx context.Context, round uint64, params []float32) ([]measure.Value, error)
	// Hooks let the user's code choose the clients, aggregate their updates and stop the run.
	Hooks Hooks
}

// RunCustom is like [Run] for a job whose clients have their own code and data. o.Cores affects only the aggregation.
func RunCustom(ctx context.Context, c Custom, o Options, each func(*watch.Round) error) (*layout.Layout, []float32, error) {
	pipe, err := plan.CompileAlone(c.Record)
	if err != nil {
		return nil, nil, err
	}
	if s := pipe.Spec; !s.OwnWorkers() || !s.HasRegisteredClients() {
		return nil, nil, fmt.Errorf("job %q has no custom clients: want model.kind: tensors and data.name: local", s.Name)
	}
	if len(c.Initial) != pipe.Layout.P {
		return nil, nil, fmt.Errorf("got %d initial parameters, and the model has %d", len(c.Initial), pipe.Layout.P)
	}
	if err := c.Hooks.Check(pipe.Spec); err != nil {
		return nil, nil, err
	}
	sites := &customClients{Custom: c, spec: pipe.Spec, buffers: layout.Parts(pipe.Layout.Tensors, true), answers: map[int]measure.Answer{}}
	return (&simulation{pipe: pipe, first: c.Initial, population: sites, custom: sites}).run(ctx, c.Record, o, each)
}

// customClients is the population of a [Custom] job.
type customClients struct {
	Custom
	spec    *job.Spec
	buffers []layout.Range
	answers map[int]measure.Answer // answers holds the training results of the open round, by client.
	open    *ledger.Round          // open is the round in progress.
	report  round.Question         // report holds the latest round's training and evaluation results, for AfterRound.
}

func (*customClients) cores() int { return 1 }

func (s *customClients) train(ctx context.Context, _ int, round uint64, c *watch.Drawn, x *fedopt.Round[float32]) error {
	call, err := worker.NewSiteCall(s.spec, c.Client, round, s.open.Config(slices.Index(s.open.Clients, c.Client)))
	if err != nil {
		return err
	}
	x.Buffers = s.buffers
	answer, err := s.Site.Fit(ctx, call, x)
	if err == nil {
		err = answer.Check()
	}
	if err != nil {
		return fmt.Errorf("client %d in round %d: %w", c.Client, round, err)
	}
	c.Examples, c.Loss, x.Loss, s.answers[c.Client] = int(answer.Examples), answer.Loss, answer.Loss, answer
	return nil
}

func (s *customClients) summarize(r *watch.Round) {
	var counted []measure.Answer
	s.report = round.Question{Round: r.Round, Fit: map[int]measure.Answer{}, Evaluation: map[int]measure.Answer{}}
	for _, c := range r.Clients {
		if c.Outcome == watch.Counted {
			counted, s.report.Fit[c.Client] = append(counted, s.answers[c.Client]), s.answers[c.Client]
		}
	}
	r.SetFit(counted)
	clear(s.answers)
}

func (s *customClients) evaluate(ctx context.Context, params []float32, r *watch.Round) (err error) {
	var answers []measure.Answer
	for _, client := range round.Evaluators(s.spec.Seed, r.Round, s.spec.Federated.Clients, s.spec.Evaluators()) {
		call, err := worker.NewSiteCall(s.spec, client, r.Round, "")
		if err != nil {
			return err
		}
		answer, err := s.Site.Evaluate(ctx, call, params)
		if err != nil {
			return fmt.Errorf("client %d in round %d: %w", client, r.Round, err)
		}
		if answers = append(answers, answer); answer.Check() == nil {
			s.report.Evaluation[client] = answer
		}
	}
	if r.SetEvaluation(answers); s.Evaluate == nil {
		return nil
	}
	r.Measures, err = s.Evaluate(ctx, r.Round, params)
	r.Accuracy, _ = measure.Find(r.Measures, measure.Accuracy.Name)
	r.TestLoss, _ = measure.Find(r.Measures, measure.TestLoss.Name)
	return err
}
