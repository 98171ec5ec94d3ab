package faults

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/round"
	"tributary/job"
	"tributary/optim"
)

// External is a flag bit of a seed. If it is set, the workers compute the update wherever the job allows that.
const External = 1 << 45

// In a job with the rule external, a rank's state has a head of a fixed length. After the second phase, the rank's
// share of the optimizer's state follows.
const (
	externalHead  = 40
	externalShare = 24
)

// drawExternal gives some synchronous plans the rule external, and removes the settings that this rule refuses. The
// shares of the optimizer's state travel in several pieces.
func (p *Plan) drawExternal(d *dice) {
	plain := p.Clients == 0 && p.Stride == 0 && p.DiLoCo.Fragments == 0 && !p.hasTables() && !p.isPrivate()
	if !plain || p.Closing.Who == round.Each || p.Skips() || p.Seed&External == 0 && !d.chance(0.1) {
		return
	}
	p.Steps, p.CutEvery = 2*min(p.Steps/p.Phases, 10), 2*(p.CutEvery/p.Phases)
	p.Rule, p.Hyper, p.Phases, p.EvalEvery = optim.External, nil, 2, 0
	p.Closing.Sums, p.Staleness, p.Pinned = false, 0, false
	p.Push, p.Pull, p.Sparse, p.Clipped = job.F32, job.F32, false, 0
	p.Overrides = false
	if p.Bundle == 0 {
		p.Aggregate = aggregate.Config{}
	}
	p.RankState, p.StateHead = true, externalHead
	p.Piece = []int{externalShare / 2, externalShare / 3, externalShare / 4}[d.pick(0, 2)]
}

// optimizer stands in for the optimizer of a worker's script. Its state hashes all updates so far. A worker keeps it
// from step to step, and otherwise assembles it from the shares of all ranks, as the Python package does.
type optimizer struct {
	updates uint64   // the updates that state has seen
	state   []byte   // nil before the first update
	shares  [][]byte // of the ranks from 0 on, while the state is being loaded
	heads   [][]byte // those that the ranks from 0 on have pushed in the first phase of the current work

	// The result of the current work.
	params []float32
	next   []byte
}

// catchUp gives the optimizer the state before the current work, and then continues with that work.
func (x *worker) catchUp() {
	o, update := &x.optimizer, x.todo.Step/2
	if o.next != nil && o.updates+1 == update {
		o.updates, o.state = update, o.next
	}
	o.shares, o.heads, o.params, o.next = nil, nil, nil, nil
	// After a rollback that this worker has missed, the job may have reached the same step with other gradients.
	missed := !x.w.plan.Recompute && len(x.todo.Gained) == len(x.todo.Ranks)
	if o.updates != update || missed || x.w.bad(0.2) { // The servers must have the state at any time.
		o.updates, o.state = update, nil
	}
	clear(x.heads)
	x.loadShares()
}

func (x *worker) loadShares() {
	o := &x.optimizer
	if o.updates > 0 && o.state == nil {
		if !x.loadAll(&o.shares, 2*o.updates, x.loadShares) {
			return
		}
		for _, state := range o.shares {
			o.state = append(o.state, state[min(len(state), externalHead):]...)
		}
		x.w.counts.OptimizersLoaded++
	}
	if x.todo.Phase == 0 {
		x.checkOptimizer(x.todo.Params)
		x.computeLater()
	} else if x.loadAll(&o.heads, x.todo.Step, x.loadShares) {
		x.checkOptimizer(x.todo.Prev)
		x.stepOptimizer()
		x.computeLater()
	}
}

// loadAll appends the states that all ranks have at a step to states, and reports whether that is complete. Otherwise it
// has scheduled again, or has dropped the work because the job has gone on without it, or back.
func (x *worker) loadAll(states *[][]byte, step uint64, again func()) bool {
	for rank := len(*states); rank < x.w.plan.Ranks; rank++ {
		if x.session.Err() != nil { // The job has ended meanwhile, or the worker was replaced.
			x.busy = false
			return false
		}
		state, ok, err := x.loadedState(rank, step)
		if !ok {
			x.after(evalRetry, again)
			return false
		}
		delete(x.heads, rank)
		if err != nil {
			if led := &x.w.auth.led; led.Timeline == x.begun.timeline && led.View == x.begun.view {
				x.w.fail("%s cannot compute step %d: %v", x.name, x.todo.Step, err)
			}
			x.busy = false
			return false
		}
		*states = append(*states, state)
	}
	return true
}

// checkOptimizer checks that the optimizer's state is whole, and that its last update gave exactly params. This also
// holds in plans that have no undisturbed run to compare with.
func (x *worker) checkOptimizer(params []float32) {
	o, led := &x.optimizer, &x.w.auth.led
	if o.updates == 0 || led.Timeline != x.begun.timeline || led.View != x.begun.view {
		return
	}
	x.look(params)
	if want := x.w.plan.optimizerState(o.state[:min(len(o.state), 16)], params); !bytes.Equal(o.state, want) {
		x.w.fail("%s has the optimizer state %q after %d updates, and the parameters belong to %q", x.name, o.state, o.updates, want)
	}
}

// optimizerState returns the state for a hash of the history, and for the parameters that this history has given.
func (p *Plan) optimizerState(history []byte, params []float32) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%s%08x", history, wire.Checksum(wire.Bytes32(params))), p.Ranks)
}

// stepOptimizer computes the new parameters and state from the mean gradient and from all that the worker has loaded.
func (x *worker) stepOptimizer() {
	o, p := &x.optimizer, &x.w.plan
	x.look(x.todo.Params)
	x.look(x.todo.Prev)
	k := rng.New(p.Seed, "optimizer").WithString(string(o.state)).WithString(string(slices.Concat(o.heads...)))
	k = k.With(uint64(wire.Checksum(wire.Bytes32(x.todo.Params))))
	o.params = p.tensor(k, x.todo.Params)
	for i, w := range x.todo.Prev {
		o.params[i] = w - float32(0.125*o.params[i])
	}
	p.roundBFloat16(o.params)
	o.next = p.optimizerState(fmt.Appendf(nil, "%016x", k.Uint64(1<<40)), o.params)
}

// followExternal turns a rank's contribution into that of a job whose workers compute the update.
func (x *worker) followExternal(c *client.Contribution) {
	if x.w.plan.Rule != optim.External {
		return
	}
	c.State = fmt.Appendf(nil, "%-*s", externalHead, c.State)
	if x.todo.Phase == 0 {
		return
	}
	o := &x.optimizer
	c.State = append(c.State, o.next[c.Rank*externalShare:][:externalShare]...)
	c.Null, c.Grad, c.Examples, c.Loss = true, nil, 0, 0
	if c.Rank == 0 {
		c.Null, c.Grad, c.Examples = false, slices.Clone(o.params), 1
	}
	if c.Rank == x.todo.Ranks[0] {
		x.addCopies(c)
	}
}

// addCopies adds the worker's own result and its copies of other ranks' shares, if the work asks for them. Some differ from
// the bytes that count, as those of an optimizer with its own generator do, and must reach neither the servers' model
// nor the worker's. A few processes ignore the request, which the API allows.
func (x *worker) addCopies(c *client.Contribution) {
	w, o := x.w, &x.optimizer
	if (x.node.id+x.node.starts+int(w.plan.Seed))%5 == 0 {
		return
	}
	if c.Result = x.todo.Result; c.Result && c.Rank > 0 {
		c.Grad = slices.Clone(o.params)
		for w.chance(0.5) {
			c.Grad[w.intn(len(c.Grad))] += []float32{1, 2, 3, float32(math.NaN())}[w.intn(4)]
			w.counts.WrongCopies++
		}
	}
	for _, rank := range x.todo.Shares {
		share := slices.Clone(o.next[rank*externalShare:][:externalShare])
		if w.chance(0.3) {
			share[w.intn(len(share))]++
			w.counts.WrongCopies++
		}
		c.Shares = append(c.Shares, share)
	}
}

// countClaims counts the messages that only claims cause.
func (w *world) countClaims(h *wire.Header) {
	switch h.Kind {
	case wire.Matched:
		w.counts.Matched++
	case wire.AskValues:
		w.counts.ValuesAsked++
	}
}

// hasFloat32s reports whether a message with header h and a payload carries plain float32 values. The payload of a null
// push is a copy of rank 0's values.
func hasFloat32s(h *wire.Header) bool { return h.Encoding == wire.F32 || h.Encoding == wire.Null }
