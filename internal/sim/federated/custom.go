package federated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"tributary/fedopt"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/measure"
	"tributary/worker"
)

// Custom is a federated or decentralized job whose clients or nodes have their own code and data.
type Custom struct {
	Record  *job.Record
	Initial []float32 // Initial holds the initial parameters.
	// Site runs the training and evaluation code of every client, one client at a time. Unlike on a cluster, any error
	// from Site ends the run, except [LeftOut].
	Site worker.Site
	// Lanes, if set, replace Site and are used concurrently. Any of them can serve any client, with the same result.
	// A strategy that changes the local steps ([job.Spec.ChangesLocalSteps]) needs lanes. They must then follow
	// [fedopt.LocalWork.Shift] and [fedopt.LocalWork.Finish], and set r.Steps.
	Lanes []Lane
	// Repeatable says that a client gives the same result if a call is repeated, and is not changed by that.
	Repeatable bool
	// Evaluate, if set, evaluates the model centrally after a round. It returns the main metric first.
	Evaluate func(ctx context.Context, round uint64, params []float32) ([]measure.Value, error)
	// Hooks let the user's code choose the clients, aggregate their updates and stop the run.
	Hooks Hooks
	// States, if set, keeps what the clients store between rounds consistent with the run's saves.
	States SiteStates
	// Sites, if set, names the clients, by number. A resumed run may have further names at the end. Rounds and
	// evaluations then wait for all that they invite, unless the job has closing.deadline and closing.quorum. These
	// apply in real time, and need a lane for each site; see [ErrLate].
	Sites []string
	// Reachable, if set, reports whether a site could answer a call now. A site that has missed a deadline costs no
	// further one while it is unreachable.
	Reachable func(site int) bool
	// Absent lists the sites that neither train nor evaluate in the rounds from now on.
	Absent []string
}

// A Lane is a site that shows the parameters that it has trained, which saves a copy.
type Lane interface {
	worker.Site
	// Train is like Fit, but computes no r.Delta, which may be nil. The trained parameters may be in its memory. The
	// caller may read and overwrite them until the lane's next call.
	Train(ctx context.Context, call worker.SiteCall, r *fedopt.Round[float32]) (trained []float32, _ measure.Answer, _ error)
}

// LeftOut is an error of a client's training that leaves the client out of the round if the job has on_bad: null. The
// round's record then has Reason. In other jobs, and with a secure sum, it ends the run.
type LeftOut struct {
	Reason string
	Err    error
}

// Error returns the text of Err.
func (e *LeftOut) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *LeftOut) Unwrap() error { return e.Err }

// SiteStates holds the states that the clients of a [Custom] job store after they have trained.
type SiteStates interface {
	// Rewind discards the states of the rounds after the given one, from which the run starts or resumes.
	Rewind(round uint64) error
	// Save makes the states after a round durable, and then calls saveRun. Once that has succeeded, the run never
	// returns to an earlier round.
	Save(round uint64, saveRun func() error) error
}

// Check returns an error if the job cannot be simulated with these initial parameters and hooks.
func (c *Custom) Check() error {
	_, err := c.compile()
	return err
}

func (c *Custom) compile() (*plan.Pipeline, error) {
	if c.Record == nil {
		return nil, errors.New("there is no job to simulate: set Custom.Record, for example to what job.NewRecord returns")
	}
	pipe, err := plan.CompileAlone(c.Record)
	if err != nil {
		return nil, err
	}
	s := pipe.Spec
	if !s.CallsClients() {
		return nil, fmt.Errorf("job %q has no custom clients: want model.kind: tensors and data.name: local", s.Name)
	}
	if len(c.Initial) != pipe.Layout.P {
		return nil, fmt.Errorf("got %d initial parameters, and the model has %d", len(c.Initial), pipe.Layout.P)
	}
	if s.IsDecentralized() {
		if err := checkNodesMemory(s, pipe.Layout.P); err != nil {
			return nil, err
		}
	}
	return pipe, cmp.Or(c.Hooks.Check(s), c.checkSites(s))
}

// RunCustom is like [Run] for a job whose clients have their own code and data. o.Cores affects only the aggregation.
// A run saves its final state, and may resume with the changes that [Custom.Amend] accepts, such as more rounds.
func RunCustom(ctx context.Context, c Custom, o Options, each func(*watch.Round) error) (*layout.Layout, []float32, error) {
	pipe, err := c.compile()
	if err != nil {
		return nil, nil, err
	}
	if len(c.Lanes) == 0 && c.Site == nil {
		return nil, nil, fmt.Errorf("job %q has no code for its clients: set Custom.Site or Custom.Lanes", pipe.Spec.Name)
	}
	if len(c.Lanes) == 0 && pipe.Spec.ChangesLocalSteps() {
		return nil, nil, fmt.Errorf("the strategy of job %q changes the local steps, which a Site does not follow: "+
			"want Lanes, or a strategy such as FedAvg", pipe.Spec.Name)
	}
	deadline := newSiteDeadline(&c, o.Warn)
	if deadline != nil && len(c.Lanes) < len(c.Sites) {
		return nil, nil, fmt.Errorf("job %q has a deadline, so its %d sites work at the same time: want as many Lanes", pipe.Spec.Name, len(c.Sites))
	}
	sites := &customClients{Custom: c, deadline: deadline, spec: pipe.Spec, buffers: layout.Parts(pipe.Layout.Tensors, true), answers: map[int]measure.Answer{}}
	return (&simulation{pipe: pipe, first: c.Initial, population: sites, custom: sites, deadline: deadline}).run(ctx, c.Record, o, each)
}

// customClients is the population of a [Custom] job.
type customClients struct {
	Custom
	spec     *job.Spec
	deadline *siteDeadline
	buffers  []layout.Range
	mu       sync.Mutex             // mu guards answers while clients train.
	answers  map[int]measure.Answer // answers holds the training results of the open round, by client.
	open     *ledger.Round          // open is the round in progress.
	report   round.Question         // report holds the latest round's training and evaluation results, for AfterRound.
}

func (s *customClients) cores() int { return max(len(s.Lanes), 1) }

// site returns the site that serves a lane.
func (s *customClients) site(lane int) worker.Site {
	if len(s.Lanes) == 0 {
		return s.Site
	}
	return s.Lanes[lane]
}

// noteAnswer keeps a client's training result until the round is summarized.
func (s *customClients) noteAnswer(client int, answer measure.Answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answers[client] = answer
}

func (s *customClients) lends() bool { return len(s.Lanes) > 0 }

func (s *customClients) train(ctx context.Context, lane int, round uint64, c *watch.Drawn, x *fedopt.Round[float32]) (trained []float32, err error) {
	call, err := worker.NewSiteCall(s.spec, c.Client, round, s.open.Config(slices.Index(s.open.Clients, c.Client)))
	if err != nil {
		return nil, err
	}
	x.Buffers = s.buffers
	var answer measure.Answer
	if s.lends() {
		trained, answer, err = s.Lanes[lane].Train(ctx, call, x)
	} else {
		answer, err = s.Site.Fit(ctx, call, x)
	}
	if err == nil {
		err = answer.Check()
	}
	if err != nil {
		return nil, fmt.Errorf("client %d in round %d: %w", c.Client, round, err)
	}
	c.Examples, c.Loss, x.Loss = int(answer.Examples), answer.Loss, answer.Loss
	s.noteAnswer(c.Client, answer)
	return trained, nil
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
	s.nameSites(r)
	clear(s.answers)
}

func (s *customClients) gradients(ctx context.Context, x, g [][]float32, r *watch.Round) error {
	err := parallel(ctx, s.cores(), len(x), func(lane, i int) error {
		own := worker.OwnNodes{Spec: s.spec, Site: s.site(lane), Buffers: s.buffers}
		answer, err := own.Gradient(ctx, x[i], i, r.Round, g[i])
		s.noteAnswer(i, answer)
		r.Clients[i] = watch.Drawn{Client: i, Examples: int(answer.Examples), Loss: answer.Loss, Outcome: watch.Counted}
		return err
	})
	if err == nil {
		s.summarize(r)
	}
	return err
}

func (s *customClients) evaluate(ctx context.Context, params []float32, r *watch.Round) error {
	now := period{Spec: s.spec, Absent: s.absent()}
	size := now.present().Evaluators()
	clients := round.EvaluatorsWithout(s.deadline.passedOver(now.Absent, size), s.spec.Seed, r.Round, s.spec.Federated.Clients, size)
	if err := s.evaluateEach(ctx, "client", clients, func(int) []float32 { return params }, r); err != nil {
		return err
	}
	return s.evaluateCentrally(ctx, params, r)
}

func (s *customClients) evaluateNodes(ctx context.Context, x [][]float32, mean []float32, r *watch.Round) error {
	all := make([]int, len(x))
	for i := range all {
		all[i] = i
	}
	if err := s.evaluateEach(ctx, "node", all, func(node int) []float32 { return x[node] }, r); err != nil {
		return err
	}
	var accuracies []float64
	for _, answer := range s.report.Evaluation {
		if accuracy, ok := answer.Metrics[measure.Accuracy.Name]; ok {
			accuracies = append(accuracies, accuracy)
		}
	}
	if len(accuracies) > 0 {
		r.Worst = slices.Min(accuracies)
	}
	return s.evaluateCentrally(ctx, mean, r)
}

// evaluateEach lets each of the clients evaluate model(client), and adds the results to r. Errors call a client noun.
func (s *customClients) evaluateEach(ctx context.Context, noun string, clients []int, model func(client int) []float32, r *watch.Round) error {
	answers := make([]measure.Answer, len(clients))
	subject := fmt.Sprint("the evaluation of round ", r.Round)
	err := s.deadline.callAll(ctx, subject, s.cores(), clients, func(ctx context.Context, lane, i int) (bool, error) {
		call, err := worker.NewSiteCall(s.spec, clients[i], r.Round, "")
		if err != nil {
			return false, err
		}
		answer, err := s.site(lane).Evaluate(ctx, call, model(clients[i]))
		if err != nil {
			return false, fmt.Errorf("%s %d in round %d: %w", noun, clients[i], r.Round, err)
		}
		answers[i] = answer
		return answer.Check() == nil, nil
	})
	if err != nil {
		return err
	}
	s.report.Evaluation = map[int]measure.Answer{}
	for i, answer := range answers {
		if answer.Check() != nil {
			continue
		}
		s.report.Evaluation[clients[i]] = answer
		var site string
		if len(s.Sites) > 0 {
			site = s.Sites[clients[i]]
			r.EvaluatedBy = append(r.EvaluatedBy, site)
		}
		r.AddClientEvaluation(clients[i], site, answer)
	}
	r.SetEvaluation(answers)
	return nil
}

func (s *customClients) evaluateCentrally(ctx context.Context, params []float32, r *watch.Round) (err error) {
	if s.Evaluate == nil {
		return nil
	}
	r.Measures, err = s.Evaluate(ctx, r.Round, slices.Clone(params))
	r.Accuracy, _ = measure.Find(r.Measures, measure.Accuracy.Name)
	r.TestLoss, _ = measure.Find(r.Measures, measure.TestLoss.Name)
	return err
}
