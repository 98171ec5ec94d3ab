package training

import (
	"context"
	"iter"
	"math"
	"slices"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/base/rng"
	"tributary/internal/builtin/train"
	"tributary/layout"
	"tributary/optim"
)

// hvp is the [query] for the product of the Hessian with the vector in region 0. Other queries are role names.
const hvp = "hvp"

// query asks the parent for one derivative of the loss of a rank's batch.
type query struct {
	What   string `json:"what"`
	Params int    `json:"params"`          // the memory region with the parameters at which to differentiate
	Moved  bool   `json:"moved,omitempty"` // Those parameters differ from the pulled ones, as after a perturbation.
	Out    int    `json:"out"`             // the memory region into which the parent writes the result
	Seed   uint32 `json:"seed,omitempty"`  // seeds the labels that the query hess_grad samples from the model's output
}

// derivation computes all vectors that the update rule needs from one rank in one step. It runs as a coroutine, which
// pauses at each derivative that it needs from the parent.
type derivation struct {
	s       *ruleState
	rank    int
	next    func() (*query, bool)
	stop    func()
	yield   func(*query) bool
	err     error
	done    bool
	vectors map[optim.Role][]float32
}

// needs returns the sorted names of the queries that the parent must answer to compute the vectors listed in roles.
func needs(rule *optim.Spec, roles []optim.Role) []string {
	var names []string
	for _, role := range roles {
		switch role {
		case optim.HessDiag:
			names = append(names, hvp)
		case optim.GradPrev:
			names = append(names, optim.Grad.String())
		default:
			names = append(names, role.String())
		}
	}
	if rule.Compete != (optim.Competition{}) {
		names = append(names, hvp)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// derives reports whether the rule needs more from a worker than the plain gradient at the pulled parameters.
func derives(rule *optim.Spec) bool {
	return rule.Perturb != nil || rule.Compete != (optim.Competition{}) || !slices.Equal(rule.AllRoles(), []optim.Role{optim.Grad})
}

// dropDerivation cancels the current derivation, if there is one.
func (s *ruleState) dropDerivation() {
	if s.derivation != nil {
		s.derivation.stop()
		s.derivation = nil
	}
}

type deriveRequest struct {
	Rank int `json:"rank"`
}

type deriveReply struct {
	Query *query `json:"query,omitempty"`
}

// beginDerivation starts a [derivation] for q.Rank, and replies with the first derivative that the parent must compute.
func (s *ruleState) beginDerivation(ctx context.Context, q *deriveRequest) (deriveReply, error) {
	rank := q.Rank
	s.dropDerivation()
	if !slices.Contains(s.now.Ranks, rank) {
		return deriveReply{}, attach.ErrUsage.Errorf("rank %d is not in the work that was pulled last", rank)
	}
	d := &derivation{s: s, rank: rank, vectors: map[optim.Role][]float32{}}
	d.next, d.stop = iter.Pull(func(yield func(*query) bool) {
		d.yield = yield
		d.run()
	})
	s.derivation = d
	return s.nextQuery(ctx, nil)
}

// nextQuery resumes the derivation after the parent has answered a query. It returns the next query, or an empty reply.
func (s *ruleState) nextQuery(context.Context, *attach.None) (deriveReply, error) {
	d := s.derivation
	if d == nil || d.done {
		return deriveReply{}, attach.ErrUsage.Errorf("got a derivative, but no query is waiting for one")
	}
	q, more := d.next()
	if d.err != nil {
		s.dropDerivation()
		return deriveReply{}, d.err
	}
	d.done = !more
	return deriveReply{Query: q}, nil
}

// run fills d.vectors with what the update rule needs. It asks for the gradient at the pulled parameters first and for
// gradients at other points last, so that the parent can answer the queries in between from one forward pass.
func (d *derivation) run() {
	now, p := &d.s.now, d.s.worker.Plan()
	has := func(role optim.Role) bool { return slices.Contains(now.Roles, role) }
	var grad []float32
	if has(optim.Grad) {
		grad = d.gradient(optim.Grad, now.Params)
	}
	if has(optim.GradKD) {
		d.vectors[optim.GradKD] = d.ask(query{What: optim.GradKD.String()}, optim.GradKD, now.Params)
	}
	if has(optim.HessGrad) {
		seed := uint32(rng.New(p.Seed, "labels").With(now.Update).With(uint64(d.rank)).Uint64(0))
		d.vectors[optim.HessGrad] = d.ask(query{What: optim.HessGrad.String(), Seed: seed}, optim.HessGrad, now.Params)
	}
	if p.Rule.Compete != (optim.Competition{}) {
		d.compete(grad)
	}
	if has(optim.HessDiag) {
		d.hessianDiagonal()
	}
	if has(optim.FullGrad) {
		d.vectors[optim.FullGrad] = d.ask(query{What: optim.FullGrad.String()}, optim.FullGrad, now.Params)
	}
	if p.Rule.Perturb != nil {
		d.perturb(grad)
	}
	if has(optim.GradPrev) {
		d.gradient(optim.GradPrev, now.Prev)
	}
	for role, x := range d.vectors {
		if role != optim.Grad {
			for _, r := range d.s.buffers {
				clear(x[r.Lo:r.Hi])
			}
		}
	}
}

// ask has the parent compute the derivative q, with the model's parameters set to point. It returns the rank's buffer
// for role, which then holds the result. If the derivation has failed or was canceled, ask returns without asking.
func (d *derivation) ask(q query, role optim.Role, point []float32) []float32 {
	s := d.s
	out, region, err := s.bufferFor(d.rank, role)
	q.Out, q.Moved = region, &point[0] != &s.now.Params[0]
	if err == nil && len(s.now.Prev) > 0 && &point[0] == &s.now.Prev[0] {
		q.Params, err = s.mapParams(point)
	} else if err == nil {
		q.Params, err = s.share(point)
	}
	if d.fail(err); d.err == nil {
		d.yield(&q)
	}
	return out
}

func (d *derivation) fail(err error) {
	if d.err == nil {
		d.err = err
	}
}

// gradient asks the parent for the gradient at point, stores it as the vector of role, and returns it.
func (d *derivation) gradient(role optim.Role, point []float32) []float32 {
	d.vectors[role] = d.ask(query{What: optim.Grad.String()}, role, point)
	negate(d.vectors[role], d.s.rivals)
	return d.vectors[role]
}

// times returns the product of the Hessian and v. The result is valid until the next call.
func (d *derivation) times(v []float32) []float32 {
	_, err := d.s.share(v)
	d.fail(err)
	return d.ask(query{What: hvp}, optim.HessDiag, d.s.now.Params)
}

// hessianDiagonal estimates the Hessian's diagonal by Hutchinson's method. Built-in workers use the same random signs.
func (d *derivation) hessianDiagonal() {
	p := d.s.worker.Plan()
	z := d.s.scratch()
	train.Rademacher(p.Seed, d.s.now.Update, 0, z)
	out := d.times(z)
	d.vectors[optim.HessDiag] = out
	if p.Rule.AbsHessian {
		train.AbsHessian(p.Layout.Tensors, out, out)
		train.AverageBlocks(p.Layout.Tensors, p.Rule.HessianBlock, out)
		return
	}
	for i := range out {
		out[i] *= z[i]
	}
}

// perturb replaces grad with the gradient at the point that [optim.Perturbation] describes. The entries for the model's
// buffers (untrained tensors) keep their values from the first forward pass.
func (d *derivation) perturb(grad []float32) {
	now, p := &d.s.now, d.s.worker.Plan()
	trained, rho := layout.Parts(p.Layout.Tensors, false), p.Rule.Perturb.Rho(now.Update)
	if !p.Rule.Perturb.Raw {
		sum := 0.0
		for _, r := range trained {
			for _, g := range grad[r.Lo:r.Hi] {
				sum += float64(float64(g) * float64(g))
			}
		}
		if sum == 0 {
			return
		}
		rho /= math.Sqrt(sum)
	}
	moved := d.s.scratch()
	copy(moved, now.Params)
	for _, r := range trained {
		for i := r.Lo; i < r.Hi; i++ {
			moved[i] += float32(float32(rho) * grad[i])
		}
	}
	values := gather(nil, grad, d.s.buffers)
	d.gradient(optim.Grad, moved)
	scatter(grad, values, d.s.buffers)
}

// compete replaces the gradients of a two-player game in grad with the direction that [optim.Compete] computes. That
// function needs the minimizing player's parameters first, and the mixed second derivatives negated.
func (d *derivation) compete(grad []float32) {
	p := d.s.worker.Plan()
	var order []layout.Range
	nx := 0
	for _, t := range p.Layout.Tensors {
		if r := (layout.Range{Lo: t.Offset, Hi: t.Offset + t.Len}); !t.Buffer && !slices.Contains(d.s.rivals, r) {
			order, nx = append(order, r), nx+t.Len
		}
	}
	order = append(order, d.s.rivals...)
	field, spread := gather(nil, grad, order), d.s.scratch()
	optim.Compete(p.Rule.Compete, field, nx, func(v, out []float32) {
		scatter(spread, v, order)
		negate(gather(out[:0], d.times(spread), order), []layout.Range{{Hi: len(out)}})
	})
	scatter(grad, field, order)
}

// scratch returns a vector that is as long as the model. Every call returns the same memory.
func (s *ruleState) scratch() []float32 {
	if s.spare == nil {
		s.spare = make([]float32, s.pipe.Layout.P)
	}
	return s.spare
}

func gather(dst, x []float32, parts []layout.Range) []float32 {
	for _, r := range parts {
		dst = append(dst, x[r.Lo:r.Hi]...)
	}
	return dst
}

// scatter is the inverse of [gather]: it writes values into the given parts of x.
func scatter(x, values []float32, parts []layout.Range) {
	for _, r := range parts {
		values = values[copy(x[r.Lo:r.Hi], values):]
	}
}

func negate(x []float32, parts []layout.Range) {
	for _, r := range parts {
		for i := r.Lo; i < r.Hi; i++ {
			x[i] = -x[i]
		}
	}
}
