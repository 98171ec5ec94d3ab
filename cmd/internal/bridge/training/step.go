package training

import (
	"cmp"
	"context"
	"errors"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/base/packed"
	"tributary/internal/client"
	"tributary/optim"
)

// loop is the part of [Session] that pulls the parent's work, and assembles its pushes from the other parts.
type loop struct {
	*member
	membership *membership
	tables     *tableState
	states     *rankStates
	rules      *ruleState
	estimates  *estimateState

	rankLoad load
	grads    map[int]gradientBuffer // the gradient buffers of the current work, by rank
	pushed   []packed.Vector        // those of them that the parent has pushed
	hasEnded bool                   // The latest pull has reported that the job has finished or stopped.
}

// close drops all that refers to the worker's memory, which the worker frees when it leaves.
func (l *loop) close() {
	l.pushed = nil
	l.hasEnded = false
	l.dropWidened()
	l.estimates.dropEstimate()
	l.rules.dropDerivation()
}

// pull waits for the next step, and maps its parameters and a gradient buffer for each rank into the parent.
func (l *loop) pull(ctx context.Context, _ *attach.None) (_ *work, err error) {
	l.estimates.dropEstimate()
	l.rules.dropDerivation()
	l.now, err = l.rankLoad.pull(ctx, l.steps)
	l.hasEnded = errors.Is(err, client.ErrDone) || errors.Is(err, client.ErrStopped)
	if len(l.now.Gained) > 0 || errors.Is(err, client.ErrDone) {
		err = cmp.Or(l.membership.checkDisplaced(ctx), err)
	}
	if err != nil {
		return nil, err
	}
	if err = l.rules.loadStates(ctx); err != nil {
		return nil, err
	}
	w := &work{Step: l.now.Step, Version: l.now.Version, Ranks: l.now.Ranks, Gained: l.now.Gained, Needs: needs(l.worker.Plan().Rule, l.now.Roles)}
	w.Leads = l.steps.First(ctx)
	l.membership.noteLead(ctx, w)
	l.states.dropShares()
	l.rules.requestCopies(w)
	w.Unmap = l.dropWidened()
	if w.Params, err = l.mapWork(); err != nil {
		return nil, err
	}
	l.grads = map[int]gradientBuffer{}
	l.pushed = nil
	for _, rank := range w.Ranks {
		if err := l.holdGradient(rank); err != nil {
			return nil, err
		}
		w.Buffers = append(w.Buffers, l.grads[rank].region)
	}
	w.Unmap = append(w.Unmap, l.freeBuffers()...)
	w.LR, err = l.pipe.Spec.Optimizer.Rates(l.pipe.LR(l.now.Update))
	return w, err
}

// gradient holds the fields that "push" and "prefix" share. The values are in the buffer that the latest pull named.
type gradient struct {
	Rank     int    `json:"rank"`
	Examples number `json:"examples"`
	State    []byte `json:"state"`
	// Rates replace the learning rates, and Overrides other settings of the update, for this step.
	Rates     []float64        `json:"rates"`
	Overrides []optim.Override `json:"overrides"`
}

type pushRequest struct {
	gradient
	tableParts
	Loss   number `json:"loss"`
	NoLoss bool   `json:"no_loss"` // The user's code has given no loss, so Loss is 0.
	Null   bool   `json:"null"`
	Unused []int  `json:"unused"` // the tensors without a gradient; see [client.Contribution]
	Pull   bool   `json:"pull"`   // Pull the next step after this push, and reply with the pull's result.
	// HeadBytes and BodyBytes are the lengths of the parts of a state that the parent has written to their regions.
	HeadBytes int `json:"head_bytes"`
	BodyBytes int `json:"body_bytes"`
}

// push sends a rank's gradient, and then pulls if the request asks for that.
func (l *loop) push(ctx context.Context, q *pushRequest) (*work, error) {
	err := l.pushGradient(ctx, q)
	if q.Pull && (err == nil || errors.Is(err, client.ErrNotMine)) {
		return l.pull(ctx, nil)
	}
	return nil, err
}

func (l *loop) pushGradient(ctx context.Context, q *pushRequest) error {
	if q.Rank < 0 || q.Rank >= l.worker.Plan().Ranks {
		return attach.ErrUsage.Errorf("rank %d of %d", q.Rank, l.worker.Plan().Ranks)
	}
	c := client.Contribution{Rank: q.Rank, Step: l.now.Step, Version: l.now.Version, Loss: float64(q.Loss), Examples: float64(q.Examples),
		Null: q.Null, State: q.State}
	if err := l.states.takeSharedState(&c, q); err != nil {
		return err
	}
	if !q.Null {
		grad := l.takeGradient(q.Rank)
		c.Grad, c.Packed = grad.Float32s(), grad
		l.pushed = append(l.pushed, grad)
		c.Rates, c.Overrides, c.Unused = q.Rates, q.Overrides, q.Unused
		l.estimates.estimated(&c)
		if q.NoLoss && c.Weights == nil { // An estimate brings its own loss.
			l.WarnOfMissingLoss(l.pipe.Spec, q.Rank, "pass it as opt.step(loss=loss), as record(loss=loss) before the step, or as session.push(…, loss=loss)")
		}
		var err error
		if c.Embeddings, err = l.tables.readParts(&q.tableParts, true); err != nil {
			return err
		}
	}
	if err := l.rules.followRule(&c, l.grads[q.Rank].values.Float32s()); err != nil {
		return err
	}
	return l.steps.Push(ctx, c)
}

// reportRequest says that the metric Name has Value at Step.
type reportRequest struct {
	Name  string `json:"name"`
	Value number `json:"value"`
	Step  uint64 `json:"step"`
}

func (l *loop) report(ctx context.Context, q *reportRequest) error {
	return l.steps.Report(ctx, q.Step, q.Name, float64(q.Value))
}

// flush waits until every push is acknowledged at the job's durability level.
func (l *loop) flush(ctx context.Context, _ *attach.None) error {
	return l.steps.Flush(ctx)
}
