package federated

import (
	"context"
	"errors"
	"fmt"
	"math"

	"tributary/comm/wire"
	"tributary/fedopt"
	"tributary/internal/base/vec"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/watch"
	"tributary/job/plan"
	"tributary/optim"
	"tributary/worker"
)

// update takes one client's update from its training to the cohort. The updates of different cores run concurrently.
type update struct {
	*cohort
	*result
	d     *decided
	place int
	core  int
}

// make trains the client, checks its update, and adds it to the running sums if there are any. The argument beside is
// the vector that the server keeps for clients, or nil.
func (u *update) make(ctx context.Context, clients population, beside []float32) error {
	x, step := u.kept, u.d.on(u.place)
	if x == nil {
		own := *u.vectors[u.core]
		x = &own
	}
	if u.states != nil {
		if err := u.states.load(u.report.Client, x.State); err != nil {
			return err
		}
	}
	x.X, x.Beside = u.given[step], beside
	trained, err := clients.train(ctx, u.core, step+1, &u.report, x)
	if errors.Is(err, ErrLate) {
		u.report.Outcome = watch.TooLate
	}
	if out := (*LeftOut)(nil); errors.As(err, &out) && u.terms.NullBad && u.terms.SecureSum == nil {
		u.report.Outcome = watch.Failed
		u.report.Reason = out.Reason
		return nil
	}
	if err != nil {
		return err
	}
	u.steps = x.Steps
	if trained != nil && u.addInOnePass(x, trained) {
		return u.stageState(x)
	}
	if trained != nil {
		setDelta(x, trained)
	}
	if err := u.check(x); err != nil || u.report.Outcome != watch.Counted {
		return err
	}
	sent := u.contribution(x)
	for _, role := range rolesOf(&u.o) {
		travel(u.terms, sent.G[role], u.report.Client, step, role)
	}
	u.warning = u.rounding[u.core].warning(&u.report, x)
	if u.sums == nil {
		return nil
	}
	if err := u.sums.Add(u.place, &sent); err != nil {
		return err
	}
	return u.stageState(x)
}

// addInOnePass adds trained − x.X to the running sums, if nothing else needs that delta and it is plainly valid. It
// reports whether it has done so.
func (u *update) addInOnePass(x *fedopt.Round[float32], trained []float32) bool {
	if u.sums == nil || u.terms.Push != wire.F32 || u.rounding[u.core].Active() || math.IsNaN(x.Loss) || math.IsInf(x.Loss, 0) {
		return false
	}
	return u.sums.AddDifference(u.place, u.meta(), trained, x.X)
}

// setDelta fills x.Delta from the trained parameters, as [fedopt.Round.ToDelta] does. If x has no Delta, it uses the
// memory of trained.
func setDelta(x *fedopt.Round[float32], trained []float32) {
	if x.Delta == nil {
		x.Delta = trained
	}
	lo := 0
	for _, b := range x.Buffers {
		vec.Sub(x.Delta[lo:b.Lo], trained[lo:b.Lo], x.X[lo:b.Lo])
		copy(x.Delta[b.Lo:b.Hi], trained[b.Lo:b.Hi])
		lo = b.Hi
	}
	vec.Sub(x.Delta[lo:], trained[lo:], x.X[lo:])
}

// check sets the client's outcome if servers would reject its update x. It returns an error if a secure sum would fail.
func (u *update) check(x *fedopt.Round[float32]) error {
	p, c, round := u.terms, &u.report, u.d.on(u.place)+1
	why := worker.Refused(p, x)
	if why == watch.TooLarge && p.SecureSum != nil {
		return fmt.Errorf("round %d: the update of client %d is too large, and secure_sum needs every site: %s",
			round, c.Client, p.MaxDeltaAdvice(x.Delta, float64(c.Examples)))
	}
	if why != "" && p.SecureSum != nil {
		return fmt.Errorf("round %d: the update of client %d is %s, and secure_sum needs every site", round, c.Client, why)
	}
	if err := p.CheckSummand(x.Delta, float64(c.Examples)); err != nil {
		return fmt.Errorf("client %d in round %d: %w", c.Client, round, err)
	}
	if why != "" {
		c.Outcome, c.Loss = why, 0
	}
	return nil
}

// stageState moves the client's new state out of the core's memory, until the round has decided whether it counts.
func (u *update) stageState(x *fedopt.Round[float32]) error {
	if u.states == nil {
		return nil
	}
	return u.states.stage(u.place, x.Next)
}

func (u *update) meta() aggregate.Meta {
	c := &u.report
	return aggregate.Meta{Rank: c.Client, Examples: float64(c.Examples), Loss: c.Loss, Steps: uint64(u.steps), Staleness: u.d.open.Step - u.d.on(u.place)}
}

// contribution returns what the client sends, with the vectors of x.
func (u *update) contribution(x *fedopt.Round[float32]) aggregate.Contribution[float32] {
	sent := aggregate.Contribution[float32]{Meta: u.meta()}
	sent.G[optim.Delta] = x.Delta
	if extra, ok := u.o.Extra(); ok {
		sent.G[extra] = x.Extra
	}
	return sent
}

// roundingCheck is a [worker.RoundingCheck] that returns its warning, so that any goroutine may own it.
type roundingCheck struct {
	*worker.RoundingCheck
	text string
}

func newRoundingCheck(p *plan.Pipeline) *roundingCheck {
	c := &roundingCheck{}
	c.RoundingCheck = worker.NewRoundingCheck(p.Spec, p.Layout, func(text string) { c.text = text })
	return c
}

// warning returns the warning about the update x of a client, or "".
func (c *roundingCheck) warning(client *watch.Drawn, x *fedopt.Round[float32]) string {
	c.text = ""
	c.Check(client.Client, float64(client.Examples), x)
	return c.text
}
