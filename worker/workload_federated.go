package worker

import (
	"context"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/fedopt"
	"tributary/internal/client"
	"tributary/internal/core/watch"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/optim"
)

// federatedWorkload trains clients locally and pushes the change in their parameters. A client is a rank, and a round
// is an update.
type federatedWorkload struct {
	clients   *Clients
	evaluator batch // evaluator has its own model, so that evaluation does not disturb the clients' state.
	buffer    bufferFunc
	o         fedopt.LocalWork
	reference []float32 // reference is the extra vector that the server keeps for clients, such as a control variate.
	plan      *plan.Worker
	rounding  *RoundingCheck
	states    states // states holds the state of each stateful client before its next round.
}

func newFederatedWorkload(task *Task, p *plan.Worker, buffer bufferFunc, log *slog.Logger) (*federatedWorkload, error) {
	evaluator, err := newBatch(task)
	if err != nil {
		return nil, err
	}
	clients, err := task.NewClients()
	if err != nil {
		return nil, err
	}
	o, err := task.Spec.LocalWork()
	rounding := NewRoundingCheck(task.Spec, p.Layout, func(text string) { log.Warn(text) })
	return &federatedWorkload{clients: clients, evaluator: evaluator, buffer: buffer, o: o, plan: p, rounding: rounding,
		states: states{}}, err
}

// Prepare implements [workload]. It fetches the server's extra vector, and the states of clients that another worker
// served before.
func (r *federatedWorkload) Prepare(ctx context.Context, w *client.Worker, work *client.Work) (err error) {
	if r.reference, err = w.Reference(ctx, work); err != nil || !r.o.Keeps() {
		return err
	}
	r.forget(work)
	return r.states.load(ctx, w, work, len(work.Params))
}

// forget drops the states of the clients that this worker does not serve in work, if rounds sample their clients. The
// worker that serves them next fetches them.
func (r *federatedWorkload) forget(work *client.Work) {
	if r.plan.Clients > 0 {
		maps.DeleteFunc(r.states, func(client int, _ []float32) bool { return !slices.Contains(work.Clients, client) })
	}
}

// Contribute implements [workload]. It trains one client for a round. The client's new state travels with its update,
// so the next worker sees that state if and only if the update was applied.
func (r *federatedWorkload) Contribute(_ context.Context, work *client.Work, rank int) (client.Contribution, error) {
	who := work.Client(rank)
	x := fedopt.Round[float32]{X: work.Params, Beside: r.reference, State: r.states[who], Delta: r.buffer(rank, optim.Delta)}
	task := r.clients.task
	extra, more := r.o.Extra()
	if more {
		x.Extra = r.buffer(rank, extra)
	}
	if r.o.Keeps() {
		x.Next = make([]float32, len(x.X))
	}
	r.clients.Train(who, work.Update, &x)
	con := client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Extra: map[optim.Role][]float32{optim.Delta: x.Delta},
		Examples: float64(len(task.Parts[who])), Loss: x.Loss, LocalSteps: uint64(x.Steps)}
	r.rounding.Check(who, con.Examples, &x)
	if more {
		con.Extra[extra] = x.Extra
	}
	if r.o.Keeps() {
		if Refused(r.plan, &x) == "" {
			r.states[who] = x.Next
		}
		con.State = wire.Bytes32(r.states[who])
	}
	return con, r.clients.Err()
}

// Evaluate implements [workload]. It adds the metrics on the examples of the clients that evaluate this round.
func (r *federatedWorkload) Evaluate(updates uint64, params []float32) []measure.Value {
	values := r.evaluator.measure(params)
	var results []ClientEval
	for _, c := range r.clients.task.Evaluators(updates) {
		results = append(results, r.clients.EvalClient(params, c))
	}
	var sum watch.Round
	r.clients.task.SetClientEvals(&sum, results)
	if sum.Judged != nil && sum.ClientAccuracy != nil {
		values = append(values, measure.ClientAccuracy.Of(*sum.ClientAccuracy))
	}
	return append(values, sum.ClientValues()...)
}

// Pace marks the workload's steps as slow, with the default patience.
func (r *federatedWorkload) Pace() pace { return pace{slow: true, patience: defaultPatience} }

// Refused returns the reason why the servers will reject a client's update (it is not finite or too large), or "" if
// they will accept it. A rejected client keeps its state from before the round.
func Refused(p *plan.Worker, r *fedopt.Round[float32]) string {
	if math.IsNaN(r.Loss) || math.IsInf(r.Loss, 0) {
		return watch.NotFinite
	}
	for _, x := range [][]float32{r.Delta, r.Extra} {
		if x == nil {
			continue
		}
		if i := client.FirstBad(p, x, nil); i >= 0 && p.Push.FirstNonFinite(x[i:i+1]) < 0 {
			return watch.TooLarge
		} else if i >= 0 {
			return watch.NotFinite
		}
	}
	return ""
}

// wait is the pause before a worker pulls again when the servers no longer have what it needs for a step. By then it
// has usually learned that the job was rewound or its ranks were reassigned.
const wait = 20 * time.Millisecond
